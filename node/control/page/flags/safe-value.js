// Shows and asks which value a stop gives, for a flag that is not an ordinary boolean.

import { h, select } from "../html.js";

/** @import {Change} from "./changes.js" */
/** @import {Form} from "./rules.js" */
/** @import {Abilities, Model} from "../types.js" */

/** A longer value would widen the dialog. */
const MAX_LABEL_CHARS = 60;

/** The name of the value that a new flag gets as its safe one. */
const NAME = "safe";

/** @type {(text: string) => string} */
const cut = (text) => (text.length > MAX_LABEL_CHARS ? `${text.slice(0, MAX_LABEL_CHARS)}…` : text);

/** @type {(variant: Model["variants"][0], hasNames: boolean) => string} */
const label = ({ name, value }, hasNames) => cut(hasNames ? `${name}: ${value}` : value);

/** Shows the safe value that a flag declares, so that people notice one that is out of date.
 * @type {(flag: {safe_value: string | null}) => HTMLElement | false} */
export const safeValueNote = ({ safe_value }) =>
  Boolean(safe_value) && h("small", { title: safe_value }, "Safe value: ", h("bdi", {}, cut(safe_value ?? "")));

/**
 * The field of a review. `isNeeded` says that the flag has no known safe value.
 * @param {{model: Model, abilities: Abilities, change: Change, isNeeded: boolean}} stop
 * @param {(value: string) => void} choose
 */
export function stopChoice({ model, abilities, change, isNeeded }, choose) {
  const hasNames = abilities.names_variants;
  const options =
    model.value_type === "boolean"
      ? ["true", "false"].map((value) => ({ value, label: value }))
      : model.variants.map((variant) => ({ value: hasNames ? variant.name : variant.value, label: label(variant, hasNames) }));
  if (!isNeeded && change.value === undefined) options.unshift({ value: "", label: "Its safe value" });
  const control = select(options, change.value ?? "", choose, { required: isNeeded, form: "decision", "data-key": `value ${change.id}` });
  const hint =
    isNeeded && h("small", { class: "odd" }, "This flag has no safe value. Its default may be the value that causes the incident.");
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

/** A new flag that starts with its safe value. It has none unless one is typed, whatever values it gets later.
 * @type {(model: Model, typed: string, abilities: Abilities) => Model} */
export function withSafeValue(model, typed, abilities) {
  if (model.value_type === "boolean" || typed.trim() === "") return { ...model, safe_value: "" };
  const value = model.value_type === "text" ? JSON.stringify(typed) : typed.trim();
  const name = abilities.names_variants ? NAME : model.variants[0].name;
  return { ...model, variants: [{ name, value }], otherwise: name, safe_value: abilities.names_variants ? JSON.stringify(name) : value };
}
