// ESLint's recommended rules. `cargo xtask lint` installs the packages, and names them in NODE_PATH.

const { configs } = require("@eslint/js");
const globals = require("globals");

module.exports = [
  configs.recommended,
  { files: ["**/*.js"], languageOptions: { globals: globals.browser } },
];
