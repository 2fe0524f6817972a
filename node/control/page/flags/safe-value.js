// Asks which value a stop gives, for a flag that has more values than on and off.

import { h, select } from "./html.js";

/** @import {Change} from "./changes.js" */
/** @import {Form} from "./rules.js" */
/** @import {Abilities, Model} from "./types.js" */

/** A longer value would widen the dialog. */
const MAX_LABEL_CHARS = 60;

/** The name of the value that a new flag gets as its safe one. */
const NAME = "safe";

/** @type {(variant: Model["variants"][0], hasNames: boolean) => string} */
function label({ name, value }, hasNames) {
  const text = hasNames ? `${name}: ${value}` : value;
  return text.length > MAX_LABEL_CHARS ? `${text.slice(0, MAX_LABEL_CHARS)}…` : text;
}

/**
 * The field of a review. The browser refuses to submit the form while the node would guess.
 * @param {{model: Model, abilities: Abilities, change: Change, isGuess: boolean}} stop
 * @param {(value: string) => void} choose
 */
export function stopChoice({ model, abilities, change, isGuess }, choose) {
  const hasNames = abilities.names_variants;
  const options = model.variants.map((variant) => ({ value: hasNames ? variant.name : variant.value, label: label(variant, hasNames) }));
  if (!isGuess && change.value === undefined) options.unshift({ value: "", label: "Its safe value" });
  const control = select(options, change.value ?? "", choose, { required: isGuess, form: "decision", "data-key": `value ${change.id}` });
  const hint =
    isGuess && h("small", { class: "odd" }, "This flag has no safe value. Its default may be the value that causes the incident.");
  return h("div", {}, h("label", { class: "field" }, "All users get", control), hint);
}

/** The field of the rules form.
 * @param {Form} form */
export function safeValueField({ model, abilities, save }) {
  const keep = (/** @type {string} */ json) => save(model, { safe_value: json });
  const names = model.variants.map((variant) => ({ value: JSON.stringify(variant.name), label: variant.name }));
  /** @type {HTMLElement} */
  const control = abilities.names_variants
    ? select([{ value: "", label: "None" }, ...names], model.safe_value ?? "", keep, { "data-key": "safe_value" })
    : h("textarea", {
        value: model.safe_value ?? "",
        spellcheck: "false",
        "data-key": "safe_value",
        oninput: (event) => keep(event.target.value),
      });
  return h("div", { class: "holder" }, h("label", { class: "field" }, "Safe value, served while stopped", control));
}

/** A new flag that starts with its safe value.
 * @type {(model: Model, typed: string, abilities: Abilities) => Model} */
export function withSafeValue(model, typed, abilities) {
  if (model.value_type === "boolean" || typed.trim() === "") return model;
  const value = model.value_type === "text" ? JSON.stringify(typed) : typed.trim();
  const name = abilities.names_variants ? NAME : model.variants[0].name;
  return { ...model, variants: [{ name, value }], otherwise: name, safe_value: abilities.names_variants ? JSON.stringify(name) : value };
}
