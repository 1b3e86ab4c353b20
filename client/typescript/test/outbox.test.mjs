import assert from "node:assert/strict";
import { test } from "node:test";
import { RejectedError, UnavailableError } from "tollgate-client";
import { Outbox } from "../dist/outbox.js";
import { FROZEN } from "./mock.mjs";

test("overflow is dropped and reported", (t) => {
  const errors = [];
  const outbox = new Outbox({ post: FROZEN }, (error) => errors.push(error.code));
  const onEnd = t.mock.fn();
  for (let count = 0; count <= 10_000; count++) outbox.enqueue({ onEnd });
  assert.deepEqual([errors, onEnd.mock.callCount()], [["reports_dropped"], 1]);
});

test("a 400 is final, outages not", async () => {
  const outbox = new Outbox({ post: async (_, error) => error }, () => {});
  await outbox.send({ body: new RejectedError("bad_request", "", 400) });
  assert.equal(outbox.size, 0);
  await outbox.send({ body: new UnavailableError("timeout", "") });
  assert.equal(outbox.size, 1);
});
