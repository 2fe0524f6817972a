// The dialog for a new flag or segment. The node checks the name, and gives the rules with which the form begins.

import { isNumbered, UNNUMBERED } from "./changes.js";
import { blankCondition } from "./condition.js";
import { openDialog } from "../dialog.js";
import { button, byKey, checkbox, failure, h, redraw, select, showProblems } from "../html.js";
import { withSafeValue } from "./safe-value.js";

/** @import {Change} from "./changes.js" */
/** @import {Environment} from "./environment.js" */
/** @import {Abilities, Model, Page, Refusal, Rule} from "../types.js" */

/** @type {Record<string, string>} */
export const TYPES = { boolean: "On or off", text: "Text", number: "Number", json: "JSON" };

/**
 * @typedef {{name: string, description: string, targets: string, value_type: string, safe_value?: string, format: string, also: string[]}} Typed
 */

/**
 * @param {Page} page
 * @param {string} kind `flag` or `segment`.
 */
export function openCreate(page, kind) {
  const { environment, session, siblings, watch } = page;
  const given = watch.news.format ?? [...environment.draft.values()].find(({ format }) => format)?.format;
  /** @type {Typed} */
  const typed = environment.recall(`new ${kind}`) ?? {
    name: "",
    description: "",
    targets: "",
    value_type: "boolean",
    format: "",
    also: [],
  };
  typed.format = given ?? typed.format;
  /** @type {(fields: Partial<Typed>) => void} */
  const keep = (fields) => void environment.remember(`new ${kind}`, Object.assign(typed, fields));

  const types = h("fieldset", { class: "choices holder" });
  const abilities = () => session.abilities(typed.format) ?? session.facts.formats[0].form;
  function showTypes() {
    const names = abilities().value_types;
    if (!names.includes(typed.value_type)) keep({ value_type: names[0] });
    const radios = names.map((name) => {
      const radio = h("input", {
        type: "radio",
        name: "type",
        checked: name === typed.value_type,
        onchange: () => {
          keep({ value_type: name });
          safeValue.hidden = name === "boolean";
        },
      });
      return h("label", {}, radio, TYPES[name] ?? name);
    });
    redraw(types, h("legend", {}, "Type"), radios);
    safeValue.hidden = typed.value_type === "boolean";
  }

  /** @type {(key: "name" | "description" | "targets" | "safe_value", label: string, placeholder: string) => HTMLElement} */
  const field = (key, label, placeholder) => {
    const input = h("input", {
      value: typed[key] ?? "",
      placeholder,
      autocomplete: "off",
      spellcheck: String(key === "description"),
      "data-key": key,
      oninput: () => keep({ [key]: input.value }),
    });
    return h("div", { class: "holder" }, h("label", { class: "field" }, label, input));
  };
  const safeValue = field("safe_value", "Safe value", "Optional: what all users get when it is stopped");
  const formats = session.facts.formats.map(({ name }) => ({ value: name, label: name }));
  const refusal = h("div");
  const chooseFormat = (/** @type {string} */ format) => {
    keep({ format });
    showTypes();
  };
  const others = siblings.map(({ name }) => {
    const onchange = (/** @type {{target: HTMLInputElement}} */ { target }) =>
      keep({ also: [...typed.also.filter((it) => it !== name), ...(target.checked ? [name] : [])] });
    return checkbox(name, { checked: typed.also.includes(name), onchange });
  });

  async function submit(/** @type {Event} */ event) {
    event.preventDefault();
    const chosen = [environment, ...siblings.filter(({ name }) => typed.also.includes(name))];
    const changes = [];
    try {
      for (const place of chosen) changes.push(await checked(place, kind, typed, abilities()));
    } catch (error) {
      const { message, findings = [] } = /** @type {Refusal} */ (error);
      const where = changes.length > 0 ? `in ${chosen[changes.length].name}: ` : "";
      const left = showProblems(
        form,
        findings.map((finding) => ({ ...finding, message: where + finding.message })),
      );
      redraw(refusal, (findings.length > 0 ? left : [{ message: where + message }]).map(failure));
      return /** @type {HTMLElement | null} */ (form.querySelector("[aria-invalid]"))?.focus();
    }
    changes.forEach((change, index) => chosen[index].setChange(change.id, change));
    environment.remember(`new ${kind}`, null);
    dialog.close();
    page.go(environment.address({ id: changes[0].id }));
  }

  const form = h(
    "form",
    { id: "create", "aria-label": `New ${kind}`, onsubmit: submit },
    field("name", "Name", kind === "flag" ? "Like checkout_new_flow" : "Like beta_testers"),
    (kind === "flag" || abilities().describes_segments) &&
      field("description", "Description", kind === "flag" ? "What it changes for users" : "Which users it holds"),
    !given &&
      h("label", { class: "field" }, "Your applications use the SDKs of", select(formats, typed.format, chooseFormat, { required: true })),
    kind === "flag" && types,
    kind === "flag" && safeValue,
    kind === "flag" && field("targets", "Applications", "All applications"),
    kind === "flag" && others.length > 0 && h("fieldset", { class: "choices" }, h("legend", {}, "Also add it to your changes in"), others),
    refusal,
    h(
      "div",
      { class: "buttons end" },
      h("small", {}, "It starts with no users."),
      button("Cancel", () => dialog.close()),
      h("button", { class: "main" }, `Create ${kind}`),
    ),
  );
  const dialog = openDialog(page, `New ${kind}`, form);
  dialog.classList.add("slim");
  byKey(form, "name")?.focus();
  showTypes();
}

/**
 * @param {Environment} environment
 * @param {string} kind
 * @param {Typed} typed
 * @param {Abilities} abilities
 * @returns {Promise<Change>}
 */
async function checked(environment, kind, typed, abilities) {
  const name = typed.name.trim();
  const { release } = await environment.list({ limit: 1 });
  const targets = typed.targets
    .split(",")
    .map((target) => target.trim())
    .filter(Boolean);
  const description = typed.description.trim();
  const asked = /** @type {Model} */ ({ kind, value_type: typed.value_type, description, targets, rules: /** @type {Rule[]} */ ([]) });
  const change = { id: name, name, role: kind, version: release?.version ?? 0, format: release ? undefined : typed.format };
  const { changed } = await environment.dryRun([{ ...change, edit: { kind: "create", model: asked } }], {
    queue: true,
    again: true,
    reason: "a preview",
  });
  const { id: stored, rules: model } = changed.find(({ rules }) => rules) ?? changed[0];
  const isUnnumbered = /^segment\/\d+$/.test(stored);
  const id = isUnnumbered ? UNNUMBERED + name : stored;
  // The node would give two new segments of one request the same number.
  const takesNumber = (/** @type {Change} */ other) => other.id.startsWith(UNNUMBERED) || isNumbered(other);
  const drafted = isUnnumbered ? [...environment.draft.values()].find(takesNumber) : environment.draft.get(id);
  if (drafted) {
    throw Object.assign(new Error(), {
      findings: [{ field: "name", message: `publish or discard ${drafted.name} first, which is among your changes` }],
    });
  }
  // The form of a segment begins with a list of ids to fill in.
  const rules = kind === "segment" ? [{ conditions: [blankCondition(abilities, abilities.attributes[0])], share: 100, gives: "on" }] : [];
  return {
    ...change,
    id,
    edit: { kind: "create", model: withSafeValue({ ...(model ?? asked), rules }, typed.safe_value ?? "", abilities) },
  };
}
