// lint.sh installs the packages, and names their folder in NODE_PATH.
const { configs } = require("@eslint/js");

const MARKUP = ["innerHTML", "outerHTML", "insertAdjacentHTML"];

module.exports = [
  configs.recommended,
  {
    rules: {
      // tsc knows the browser's names.
      "no-undef": "off",
      "no-restricted-properties": ["error", ...MARKUP.map((property) => ({ property, message: "Text stays text: use h()." }))],
      "no-var": "error",
      "prefer-const": "error",
      eqeqeq: "error",
    },
  },
];
