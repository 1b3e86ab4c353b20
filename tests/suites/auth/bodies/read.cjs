// Prints how Node reads each body of a file: see `parsers.rs`.

const { readFileSync } = require("node:fs");

const other = (value) => (value == null ? "none" : "other");
const text = (value) =>
  typeof value === "string"
    ? "s" + Buffer.from(value).toString("hex").replace(/../g, "%$&")
    : other(value);
const number = (value) => (typeof value === "number" ? String(value) : other(value));

// A list that stands for an object may be a batch, or have parameters by position.
const member = (value, name) => (Array.isArray(value) && value.length ? value : value?.[name]);

function read(line) {
  try {
    const body = JSON.parse(new TextDecoder().decode(Buffer.from(line, "hex")));
    const name = member(member(body, "params"), "name");
    return [text(member(body, "task")), text(name), number(member(body, "max_tokens"))].join(" ");
  } catch {
    return "refused";
  }
}

console.log(readFileSync(process.argv[2], "utf8").split("\n").slice(0, -1).map(read).join("\n"));
