// One condition of a rule, as a line of controls.

import { h, iconButton, nameOf, select } from "../html.js";
import { attributeLabel, chips, COUNTRY } from "./values.js";

/** @import {Form} from "./rules.js" */
/** @import {Abilities, Condition} from "../types.js" */

/** Values of the first menu that are no attributes. An attribute's value has a prefix, so none can be mistaken for them. */
const SEGMENT = "segment";
const OTHER = "other";

/** @type {Record<string, string>} */
const EXAMPLES = { text: "A text", number: "A number", version: "Like 2.4.0", time: "Like 2027-01-31T09:00:00Z" };

/** It has no values, so the node refuses it until the person has said which users they mean.
 * @type {(abilities: Abilities, attribute?: string) => Condition} */
export function blankCondition({ attributes, operators }, attribute = attributes.includes(COUNTRY) ? COUNTRY : attributes[0]) {
  return { kind: "attribute", attribute, operator: operators[0].name, values: [] };
}

/** What the form cannot edit, and keeps as it is.
 * @type {(words: string, json?: string | null) => HTMLElement} */
export const customPart = (words, json) =>
  h("details", {}, h("summary", {}, words), h("pre", {}, json), h("small", {}, "You can edit this in the tab JSON."));

/**
 * @param {Form} form
 * @param {Condition[]} conditions
 * @param {number} index
 * @param {string} rule The path of the rule.
 */
export function conditionLine(form, conditions, index, rule) {
  const condition = conditions[index];
  const path = `${rule}.conditions[${index}]`;
  const remove = () => {
    conditions.splice(index, 1);
    form.rebuild(`${rule}.add`);
  };
  const replace = (/** @type {Condition} */ next) => {
    conditions[index] = next;
    form.rebuild();
  };
  const controls =
    condition.kind === "custom"
      ? [customPart(condition.sentence ?? "a custom condition holds", condition.json)]
      : [
          subjectMenu(form, condition, path, replace),
          ...(condition.kind === "segment" ? segmentControls : attributeControls)(form, condition, path),
        ];
  return h(
    "div",
    { class: "line holder", role: "group", "aria-label": `Condition ${index + 1}`, "data-key": path },
    h("span", { class: "word" }, index === 0 ? "If" : "and"),
    h("div", { class: "controls" }, controls),
    iconButton("close", "Remove the condition", remove),
  );
}

/** @type {(form: Form, condition: Condition, path: string, replace: (next: Condition) => void) => HTMLElement} */
function subjectMenu({ abilities, segments }, condition, path, replace) {
  const { attributes } = abilities;
  const options = [
    // The node's sentences use the format's name for the id.
    ...attributes.map((name, index) => ({ value: `=${name}`, label: index === 0 ? `User id (${name})` : attributeLabel(name) })),
    ...(segments.length > 0 || condition.kind === "segment" ? [{ value: SEGMENT, label: "Segment" }] : []),
    { value: OTHER, label: "Other attribute" },
  ];
  const { kind, attribute = "" } = condition;
  const choose = (/** @type {string} */ value) => {
    if (value === SEGMENT) return replace({ kind: "segment", segment: "", negated: false });
    const next = value === OTHER ? "" : value.slice(1);
    replace(kind === "attribute" ? { ...condition, attribute: next } : blankCondition(abilities, next));
  };
  const value = kind === "segment" ? SEGMENT : attributes.includes(attribute) ? `=${attribute}` : OTHER;
  return select(options, value, choose, { "aria-label": "Attribute", "data-key": `${path}.kind` });
}

/** @type {(form: Form, condition: Condition, path: string) => HTMLElement[]} */
function segmentControls({ abilities, segments, save }, condition, path) {
  const { segment: id } = condition;
  // A stored rule can name another flag.
  const options = id && !segments.some(({ value }) => value === id) ? [{ value: id, label: nameOf(id) }, ...segments] : segments;
  const ways = [{ value: "in", label: "is" }, ...(abilities.negates_segments ? [{ value: "out", label: "is not" }] : [])];
  return [
    select(ways, condition.negated ? "out" : "in", (way) => save(condition, { negated: way === "out" }), {
      "aria-label": "Operator",
      "data-key": `${path}.negated`,
    }),
    select(options, condition.segment ?? "", (segment) => save(condition, { segment }), {
      class: "grow",
      "aria-label": "Segment",
      "data-key": `${path}.segment`,
    }),
  ];
}

/** @type {(form: Form, condition: Condition, path: string) => (HTMLElement | false)[]} */
function attributeControls({ abilities, save, rebuild }, condition, path) {
  const { attribute = "", operator = "", values = [] } = condition;
  const takesOf = (/** @type {string} */ name) => abilities.operators.find((it) => it.name === name)?.takes ?? "texts";
  const takes = takesOf(operator);
  const choose = (/** @type {string} */ name) => {
    const kept = { texts: Infinity, nothing: 0 }[takesOf(name)] ?? 1;
    Object.assign(condition, { operator: name, values: condition.values?.slice(0, kept) });
    rebuild();
  };
  const operators = abilities.operators.map(({ name, words }) => ({ value: name, label: words }));
  const isCountry = attribute === COUNTRY;
  const field = { "aria-label": takes === "texts" ? "Values" : "Value", "data-key": `${path}.values` };
  const name = h("input", {
    value: attribute,
    placeholder: "Its name",
    size: "10",
    spellcheck: "false",
    "aria-label": "Name of the attribute",
    "data-key": `${path}.attribute`,
    oninput: () => save(condition, { attribute: name.value.trim() }),
  });
  const single = h("input", {
    class: "grow",
    value: values[0],
    placeholder: EXAMPLES[takes],
    ...field,
    oninput: () => save(condition, { values: single.value ? [single.value] : [] }),
  });
  return [
    !abilities.attributes.includes(attribute) && name,
    select(operators, operator, choose, { "aria-label": "Operator", "data-key": `${path}.operator` }),
    takes === "texts"
      ? chips(values, (next) => save(condition, { values: next }), isCountry, {
          placeholder: isCountry ? "Add a country" : "Add a value",
          ...field,
        })
      : takes !== "nothing" && single,
  ];
}
