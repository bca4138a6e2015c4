// ESLint's recommended rules, for code that runs in a browser, in a worker or in Node.
import js from "@eslint/js";
import globals from "globals";

export default [
  js.configs.recommended,
  { languageOptions: { globals: { ...globals.browser, ...globals.worker, ...globals.node } } },
];
