// Chooses which of an Unleash feature's variants a rule gives together with on.

import { h, select } from "../html.js";

/** @import {Form} from "./rules.js" */
/** @import {Rule, WeightedVariant} from "../types.js" */

/** What Unleash lets the weights of a strategy add up to. */
const TOTAL_WEIGHT = 1_000;

/** @type {(variants: WeightedVariant[]) => string} */
function label(variants) {
  const total = variants.reduce((sum, { weight }) => sum + weight, 0);
  const parts = variants.map(({ name, weight, payload }) => {
    const text = payload ? `${name}: ${payload.value.slice(0, 40)}` : name;
    return variants.length > 1 ? `${text} (${Math.round((100 * weight) / total)} %)` : text;
  });
  return parts.join(", ") || "no variant";
}

/** Offers what each stored rule gives, and each of those variants alone. A feature without variants gets no line.
 * @type {(form: Form, rule: Rule, path: string) => HTMLElement | false} */
export function variantsLine({ storedRules, save }, rule, path) {
  const splits = [...storedRules, rule].flatMap(({ variants }) => (variants ? [variants] : []));
  const singles = splits.filter(({ length }) => length > 1).flatMap((split) => split.map((it) => [{ ...it, weight: TOTAL_WEIGHT }]));
  const choices = new Map([...splits, ...singles].map((variants) => [JSON.stringify(variants), label(variants)]));
  const options = [...choices].map(([value, text]) => ({ value, label: text }));
  if (options.length === 0) return false;
  if (!rule.variants) options.unshift({ value: "", label: "what the other rules give" });
  const choose = (/** @type {string} */ json) => save(rule, { variants: json ? JSON.parse(json) : undefined });
  const chosen = rule.variants ? JSON.stringify(rule.variants) : "";
  const control = select(options, chosen, choose, { "aria-label": "Variants", "data-key": `${path}.variants` });
  return h("div", { class: "line holder" }, h("span", { class: "word" }, "with"), h("div", { class: "controls" }, control));
}
