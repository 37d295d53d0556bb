// All tests against a standalone node that allows writes. Those that change it come last.

import "./standalone/pages.js";
import "./standalone/records.js";
import "./standalone/keyboard.js";
import "./standalone/changes.js";
