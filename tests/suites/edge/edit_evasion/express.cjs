// An Express upstream that reports what it reads of a request.
const express = require("express");

const app = express();
app.set("query parser", "extended");
app.use(express.json({ strict: false }), express.urlencoded());
app.use((request, response) => {
  let body = request.body ?? {};
  if (typeof body === "string") body = JSON.parse(body);
  const item = Object.assign({}, [body].flat()[0]);
  response.json({
    is_admin: Boolean(item.is_admin || item.profile?.kind || request.query.debug),
    id: item.id,
    owner: request.query.owner,
  });
});
const server = app.listen(0, "127.0.0.1", () => console.log(server.address().port));
