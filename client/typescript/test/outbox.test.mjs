import assert from "node:assert/strict";
import { test } from "node:test";
import { RejectedError, UnavailableError } from "tollgate-client";
import { Outbox } from "../dist/outbox.js";
import { FROZEN } from "./mock.mjs";

test("overflow is dropped and reported", (t) => {
  const errors = [];
  const outbox = new Outbox(1000, (error) => errors.push(error.code));
  const onEnd = t.mock.fn();
  for (let count = 0; count <= 10_000; count++) outbox.enqueue({ send: FROZEN, onEnd });
  assert.deepEqual([errors, onEnd.mock.callCount()], [["reports_dropped"], 1]);
});

test("a 400 is final, outages not", async () => {
  const outbox = new Outbox(1000, () => {});
  await outbox.send({ send: () => Promise.reject(new RejectedError("bad_request", "", 400)) });
  assert.equal(await outbox.flush(0), true);
  await outbox.send({ send: () => Promise.reject(new UnavailableError("timeout", "")) });
  assert.equal(await outbox.flush(0), false);
});

test("a dropped attempt is taken over", async () => {
  const outbox = new Outbox(1, () => {});
  const results = [FROZEN(), FROZEN(), Promise.resolve()];
  outbox.send({ send: () => results.shift() });
  await outbox.settled();
  assert.ok(await outbox.flush(20_000));
});
