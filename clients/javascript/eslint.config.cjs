// CommonJS, because `require` finds the tools of `clients/check` through NODE_PATH.
const js = require("@eslint/js");
const globals = require("globals");

module.exports = [
  js.configs.recommended,
  { rules: { eqeqeq: "error", "no-var": "error", "prefer-const": "error" } },
  { files: ["**/leaderboard.js", "**/javascript/src/*.js"], languageOptions: { globals: globals["shared-node-browser"] } },
  { files: ["**/game/{game,guest}.js", "**/{browser,device,game,players,visits}.test.js", "**/test/engines.js", "**/{page,reference}/*.js"], languageOptions: { globals: globals.browser } },
  { files: ["**/test/*.js"], languageOptions: { globals: globals.nodeBuiltin } },
];
