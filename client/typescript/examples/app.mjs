// An Express app with API keys and plans. Set TOLLGATE_URL, TOLLGATE_TOKEN and PORT.

import express from "express";
import { Tollgate } from "tollgate-client";
import { protect } from "tollgate-client/express";

const tollgate = new Tollgate();
const app = express();

app.get("/hello", protect(tollgate, "api"), (req, res) => {
  const { client, tier } = req.tollgate.identity;
  res.json({ client, tier });
});

app.listen(Number(process.env.PORT ?? 3000), "127.0.0.1");
