// ESLint's recommended rules. `cargo xtask lint` installs the packages, and names them in NODE_PATH.

const { configs } = require("@eslint/js");
const globals = require("globals");

// The functions that a scenario passes to `page.evaluate` run in the browser.
module.exports = [
  configs.recommended,
  { languageOptions: { globals: { ...globals.node, ...globals.browser } } },
];
