// An Express upstream that names the handler which it runs.
const express = require("express");
const methodOverride = require("method-override");

const handler = (name) => (request, response) => response.set("x-handler", name).end();
const app = express();
app.use(express.urlencoded());
for (const source of ["X-HTTP-Method-Override", "_method", (request) => request.body?._method]) {
  app.use(methodOverride(source));
}
app.use("/api/admin", handler("admin"));
app.get("/api/reports{.:format}", handler("admin"));
app.delete("/api/orders/:id", handler("admin"));
app.get("/api/jobs", (request, response) => {
  const isPurge = [request.query.action].flat().includes("purge");
  handler(isPurge ? "admin" : "user")(request, response);
});
app.use(handler("user"));
const server = app.listen(0, "127.0.0.1", () => console.log(server.address().port));
