// The rules for the console's scripts and its browser tests.

import js from "@eslint/js";

/** Everything that parses a string as markup. */
const MARKUP_SINKS = [
  "innerHTML",
  "outerHTML",
  "insertAdjacentHTML",
  "setHTMLUnsafe",
  "createContextualFragment",
  "parseFromString",
  "srcdoc",
  "writeln",
];

export default [
  { ignores: ["server/console/assets/vendor"] },
  js.configs.recommended,
  {
    linterOptions: { reportUnusedDisableDirectives: "error" },
    rules: {
      // The type checker knows the globals.
      "no-undef": "off",
      eqeqeq: "error",
      "max-lines": ["error", 500],
      "max-lines-per-function": ["error", 90],
      "no-eval": "error",
      "no-implied-eval": "error",
      "no-new-func": "error",
      "no-script-url": "error",
      "no-var": "error",
      "prefer-const": ["error", { destructuring: "all" }],
      "no-restricted-properties": [
        "error",
        ...MARKUP_SINKS.map((property) => ({ property, message: "Describe elements with h()." })),
        { object: "document", property: "write", message: "Describe elements with h()." },
        { property: "waitForTimeout", message: "Wait for a state." },
      ],
    },
  },
];
