// The part of the rules form below the rules: the values that a flag can give, its description and its applications.

import { button, h, icon, iconButton } from "../html.js";
import { safeValueField } from "./safe-value.js";
import { chips } from "./values.js";

/** @import {Form} from "./rules.js" */
/** @import {Model} from "../types.js" */

/** @type {(form: Form) => {value: string, label: string}[]} */
export const variantOptions = ({ model }) => model.variants.map(({ name }) => ({ value: name, label: name }));

/** @type {(model: Model) => {gives: string}[]} */
const partsOf = ({ rules }) => rules.flatMap((rule) => [rule, ...(rule.also ?? [])]);

/** @param {Form} form */
export function detailsPanel(form) {
  const { model, abilities, save } = form;
  const description = h("input", {
    value: model.description,
    "data-key": "description",
    oninput: () => save(model, { description: description.value }),
  });
  const targets = chips(model.targets, (values) => save(model, { targets: values }), false, {
    id: "targets",
    placeholder: "Add an application",
    "data-key": "targets",
  });
  if (model.kind === "segment" && !abilities.describes_segments) return null;
  return h(
    "div",
    { class: "panel details" },
    model.value_type !== "boolean" && variantsGroup(form),
    model.value_type !== "boolean" && safeValueField(form),
    h("div", { class: "holder" }, h("label", { class: "field" }, "Description", description)),
    model.kind === "flag" && h("div", { class: "holder field" }, h("label", { for: "targets" }, "Applications"), targets),
  );
}

/** @param {Form} form */
function variantsGroup(form) {
  const { model, rebuild } = form;
  const add = () => {
    let number = model.variants.length + 1;
    while (model.variants.some(({ name }) => name === `value-${number}`)) number += 1;
    model.variants.push({ name: `value-${number}`, value: { text: '""', number: "0" }[model.value_type] ?? "{}" });
    rebuild(`variants[${model.variants.length - 1}].value`);
  };
  const lines = model.variants.map((_, index) => variantLine(form, index));
  return h(
    "fieldset",
    { class: "variants holder" },
    h("legend", {}, "Values"),
    lines,
    !form.abilities.names_variants &&
      h("p", {}, h("small", {}, "This format keeps only the values that a rule gives, or that everybody else gets.")),
    button([icon("add"), "Add a value"], add, { class: "bare", "data-key": "variants" }),
  );
}

/** @type {(form: Form, index: number) => HTMLElement} */
function variantLine({ model, abilities, save, rebuild }, index) {
  const variant = model.variants[index];
  const path = `variants[${index}]`;
  const isText = model.value_type === "text" && variant.value.startsWith('"');
  const text = isText ? JSON.parse(variant.value) : variant.value;
  const value = h(model.value_type === "json" || text.includes("\n") ? "textarea" : "input", {
    value: text,
    spellcheck: "false",
    "aria-label": `Value of ${variant.name}`,
    "data-key": `${path}.value`,
    oninput: () => save(variant, { value: isText ? JSON.stringify(value.value) : value.value }),
  });
  const rename = () => {
    const next = name.value.trim();
    // The rules could no longer tell two values of one name apart.
    name.setCustomValidity(
      next && !model.variants.some((other) => other !== variant && other.name === next) ? "" : "Each value needs a name of its own.",
    );
    if (!name.reportValidity()) return;
    for (const part of partsOf(model)) if (part.gives === variant.name) part.gives = next;
    if (model.otherwise === variant.name) model.otherwise = next;
    if (model.safe_value === JSON.stringify(variant.name)) model.safe_value = JSON.stringify(next);
    variant.name = next;
    // By then the focus has reached the next control, which keeps it.
    setTimeout(rebuild);
  };
  const name = h("input", {
    value: variant.name,
    readonly: !abilities.names_variants,
    "aria-label": `Name of value ${index + 1}`,
    "data-key": `${path}.name`,
    onchange: rename,
  });
  const remove = () => {
    model.variants.splice(index, 1);
    rebuild("variants");
  };
  return h(
    "div",
    { class: "variant holder", "data-key": path },
    name,
    value,
    iconButton("close", `Remove the value ${variant.name}`, remove),
  );
}
