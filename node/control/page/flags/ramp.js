// The form that starts a ramp. The node plans its steps, and the review shows them.

import { openDialog } from "../dialog.js";
import { h, select } from "../html.js";
import { shareOf } from "./changes.js";
import { openReview } from "./review.js";

/** @import {Model, Page} from "../types.js" */
/** @import {Change, Ramp} from "./changes.js" */

const UNITS = [
  { value: "60000", label: "minutes" },
  { value: "3600000", label: "hours" },
  { value: "86400000", label: "days" },
];

/** Null unless the text has rising percentages, such as `1, 12.5 %, 100`.
 * @type {(text: string) => number[] | null} */
function stepsOf(text) {
  const steps = text.split(/[,;]/).map((step) => Number(shareOf(step)));
  return steps.every((step, index) => step > (steps[index - 1] ?? 0) && step <= 100) ? steps : null;
}

/** @type {(page: Page, model: Model, change: Change) => void} */
export function openRampForm(page, model, change) {
  const plain = { required: true, autocomplete: "off", spellcheck: "false", autocapitalize: "off" };
  const checkSteps = () =>
    steps.setCustomValidity(stepsOf(steps.value) ? "" : "Write rising percentages up to 100, such as 1, 10, 50, 100.");
  const steps = h("input", { ...plain, value: "1, 10, 50, 100", oninput: checkSteps });
  const bake = h("input", { type: "number", required: true, min: "0.1", step: "any", value: "1" });
  const unit = select(UNITS, UNITS[1].value, () => {}, {});
  const check = h("input", { ...plain, maxlength: "64", placeholder: "errors" });
  const onUnchecked = () => (check.disabled = unchecked.checked);
  const unchecked = h("input", { type: "checkbox", onchange: onUnchecked });

  // After a rule for all users, or without rules, both choices mean the same.
  const last = model.rules.at(-1);
  const whom = [
    { value: "everyone_else", label: "Everyone whom the rules do not cover" },
    { value: "of_rule", label: "The users of its rule" },
  ];
  const users = last?.conditions.length ? select(whom, whom[0].value, () => {}, {}) : null;

  const onsubmit = (/** @type {Event} */ event) => {
    event.preventDefault();
    /** @type {Ramp} */
    const ramp = {
      steps: stepsOf(steps.value) ?? [],
      bake_ms: Math.round(Number(bake.value) * Number(unit.value)),
      check: unchecked.checked ? "" : check.value.trim(),
      users: users?.value === "everyone_else" ? "everyone_else" : "of_rule",
    };
    dialog.close();
    openReview(page, { title: `Ramp ${change.name}`, changes: [{ ...change, ramp }] });
  };
  const form = h(
    "form",
    { class: "stack", "aria-label": "Ramp", onsubmit },
    h("label", { class: "field" }, "Percentages", steps),
    users && h("label", { class: "field" }, "Of whom", users),
    h("div", { class: "times" }, h("label", { class: "field" }, "Each step bakes for", bake), h("label", { class: "field" }, "Unit", unit)),
    h("label", { class: "field" }, "Check", check),
    h(
      "small",
      {},
      "Each step waits until your script or alert reports that this check has passed. ",
      h("a", { href: "../runbooks/ramps.md#the-check" }, "How to report a check"),
    ),
    h("label", { class: "box" }, unchecked, "Make each step after its bake time, without a check"),
    h("div", { class: "buttons" }, h("button", { class: "main" }, "Review the ramp")),
  );
  const dialog = openDialog(page, `Start a ramp of ${change.name}`, form);
}
