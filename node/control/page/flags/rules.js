// The form for the rules of a flag or a segment. Each key goes into the draft, and the node answers with its sentences.

import { action, shareOf, UNNUMBERED } from "./changes.js";
import { blankCondition, conditionLine, customPart } from "./condition.js";
import { detailsPanel, variantOptions } from "./details.js";
import { button, byKey, failure, h, icon, iconButton, redraw, select, showProblems, write } from "../html.js";
import { variantsLine } from "./variants.js";

/** @import {Subject} from "./subject.js" */
/** @import {Abilities, Model, Page, Part, Rule} from "../types.js" */

/**
 * @typedef {object} Form
 * @property {Model} model The controls change it in place.
 * @property {Rule[]} storedRules
 * @property {Abilities} abilities
 * @property {{value: string, label: string}[]} segments
 * @property {<T extends object>(part: T, fields: Partial<T>) => void} save Changes a part of the model, and leaves the controls alone.
 * @property {(focus?: string) => void} rebuild Saves the model, draws the controls anew, and focuses the one with this key.
 */

/** The most that the node lists at once. */
const MAX_SEGMENTS = 1_000;

/** @type {(page: Page, subject: Subject) => Promise<HTMLElement>} */
export async function rulesForm({ environment, session, watch }, subject) {
  const listed = await environment.list({ role: "segment", limit: MAX_SEGMENTS });
  const abilities = session.abilities(watch.news.format ?? subject.change?.format);
  const drafted = [...environment.draft.values()].filter(
    ({ id, role }) => role === "segment" && !listed.objects.some((it) => it.id === id),
  );
  const segments = [...listed.objects, ...drafted]
    .filter(({ id }) => id !== subject.id)
    .map(({ id, name }) => ({ value: id.startsWith(UNNUMBERED) ? name : id, label: name }));
  const fields = h("fieldset", { id: "rules", class: "stack", "aria-label": "Rules" });
  const others = h("div", { class: "stack" });

  function begin() {
    const edit = subject.change?.edit;
    // The form would replace an edit that it cannot express.
    const isLocked = Boolean(edit && !("model" in edit));
    const source = edit && "model" in edit ? edit.model : (isLocked && subject.preview?.rules) || subject.object?.rules;
    fields.disabled = isLocked;
    if (!source || !abilities) return redraw(fields);
    const model = structuredClone(source);
    const keep = () => {
      const kind = subject.change?.edit?.kind === "create" ? "create" : "rules";
      const isSame = kind === "rules" && JSON.stringify(model) === JSON.stringify(subject.object?.rules);
      subject.setEdit(isSame ? undefined : { kind, model: structuredClone(model) });
    };
    const note =
      isLocked &&
      subject.change &&
      h("p", { class: "notice" }, `${action(subject.change)}, and not published. Publish or discard that before you edit the rules.`);
    const showHints = () => fields.querySelectorAll(".rule > .hides").forEach((place, index) => write(place, hidesLaterRules(form, index)));
    const show = () => {
      redraw(fields, note, controls(form));
      showHints();
    };
    /** @type {Form} */
    const form = {
      model,
      storedRules: subject.object?.rules?.rules ?? [],
      abilities,
      segments,
      save: (part, values) => {
        Object.assign(part, values);
        keep();
        showHints();
      },
      rebuild: (focus) => {
        keep();
        show();
        if (focus) byKey(fields, focus)?.focus();
      },
    };
    show();
    showChecked();
  }

  function showChecked() {
    const said = subject.change?.edit ? subject.preview?.rules : subject.object?.rules;
    const sentences = [...(said?.rules.map(({ sentence }) => sentence) ?? []), said?.otherwise_sentence];
    const places = fields.querySelectorAll(".rule .said");
    // A merge or a daily edit may give other rules than the form has.
    const edit = subject.change?.edit;
    const isAdjusted = edit?.kind === "rules" && edit.adjustment;
    const isMoved = isAdjusted && edit.model.rules.some(({ gives }, index) => gives !== said?.rules[index]?.gives);
    const fits = said?.rules.length === places.length && !subject.isMerged && !subject.isBehind && !isMoved;
    places.forEach((place, index) => write(place, (fits && sentences[index]) || ""));
    redraw(
      others,
      showProblems(
        fields,
        subject.problems.map((problem) => atValue(problem, subject.change)),
      ).map(failure),
    );
  }

  subject.addEventListener("replaced", begin);
  subject.addEventListener("checked", showChecked);
  begin();
  return h("div", { class: "stack" }, others, fields);
}

/** A schema's error names a variant, or the place that gives a value. The form has the field of that value.
 * @type {(problem: Subject["problems"][0], change: Subject["change"]) => Subject["problems"][0]} */
function atValue(problem, change) {
  const { rule, field = "" } = problem;
  if (rule !== "schema/mismatch" || !change?.edit || !("model" in change.edit)) return problem;
  const { variants, rules, otherwise } = change.edit.model;
  const given = field === "otherwise" ? otherwise : rules.find((_, index) => field === `rules[${index}]`)?.gives;
  const index = variants.findIndex(({ name }) => name === given || field === `variants.${name}`);
  return index < 0 ? problem : { ...problem, field: `variants[${index}].value` };
}

/** @param {Form} form */
function controls(form) {
  const { model, abilities, rebuild } = form;
  const isSegment = model.kind === "segment";
  const add = () => {
    const { variants, otherwise } = model;
    const gives = variants.find(({ value }) => value === "true") ?? variants.find(({ name }) => name !== otherwise) ?? variants[0];
    model.rules.push({ conditions: [blankCondition(abilities)], share: 100, gives: gives?.name ?? "" });
    rebuild(`rules[${model.rules.length - 1}].conditions[0].kind`);
  };
  const isFull = isSegment && model.rules.length >= (abilities.max_segment_rules ?? Infinity);
  const order = abilities.falls_through
    ? "A user outside of a rule's percentage continues to the next rule."
    : "The first rule whose conditions hold decides.";
  const hint = model.rules.length > 1 && h("small", {}, isSegment ? "A user who meets any rule is a member." : order);
  return [
    h(
      "ol",
      { class: "rules" },
      model.rules.map((rule, index) => ruleCard(form, rule, index)),
    ),
    h("div", { class: "buttons holder" }, !isFull && button([icon("add"), "Add a rule"], add, { "data-key": "rules" }), hint),
    !isSegment && otherwiseCard(form),
    detailsPanel(form),
  ];
}

/** For example, “10 % in DE” before a rule for the staff leaves out 90 % of the staff in Germany.
 * @type {(form: Form, index: number) => string} */
function hidesLaterRules({ model, abilities }, index) {
  const rule = model.rules[index];
  if (abilities.falls_through || model.kind === "segment" || rule.custom || index === model.rules.length - 1) return "";
  // Parts such as 33.3, 33.3 and 33.4 do not add up exactly.
  const rest = Number([rule, ...(rule.also ?? [])].reduce((rest, { share }) => rest - Number(share), 100).toFixed(3));
  return rest > 0 ? `The other ${rest} % of these users skip the rules below. Move a rule above this one if it must reach them.` : "";
}

/** @type {(form: Form, rule: Rule, index: number) => HTMLElement} */
function ruleCard(form, rule, index) {
  const { model, abilities, rebuild } = form;
  const path = `rules[${index}]`;
  /** @type {(to: number, way: "up" | "down") => HTMLElement | false} */
  const move = (to, way) => {
    const onclick = () => {
      model.rules.splice(to, 0, ...model.rules.splice(index, 1));
      rebuild(`rules[${to}]`);
    };
    // The order of an experiment's groups decides their shares.
    const isGroup = [rule, model.rules[to]].some((it) => it?.group_share !== undefined);
    return (
      model.rules.length > 1 &&
      iconButton(way, `Move rule ${index + 1} ${way}`, onclick, { disabled: isGroup || to < 0 || to >= model.rules.length })
    );
  };
  const remove = () => {
    model.rules.splice(index, 1);
    rebuild("rules");
  };
  const addCondition = () => {
    rule.conditions.push(blankCondition(abilities));
    rebuild(`${path}.conditions[${rule.conditions.length - 1}].kind`);
  };
  const addPart = () => {
    const parts = (rule.also ??= []);
    const unused = model.variants.find(({ name }) => ![rule, ...parts].some(({ gives }) => gives === name));
    parts.push({ share: 0, gives: unused?.name ?? rule.gives });
    rebuild(`${path}.also[${parts.length - 1}].gives`);
  };
  const custom = h("div", { class: "line" }, h("span", { class: "word" }, "give"), customPart("what a custom rule decides", rule.custom));
  const gives = rule.custom
    ? [custom]
    : [
        partLine(form, rule, path),
        ...(rule.also ?? []).map((part, at) => partLine(form, part, `${path}.also[${at}]`, () => rule.also?.splice(at, 1))),
        variantsLine(form, rule, path),
      ];
  const canSplit = abilities.splits && !rule.custom && model.variants.length > 2;
  return h(
    "li",
    {},
    h(
      "div",
      { class: "rule panel holder", role: "group", "aria-label": `Rule ${index + 1}`, tabindex: "-1", "data-key": path },
      h(
        "div",
        { class: "head" },
        h("b", {}, String(index + 1)),
        h("p", { class: "said" }),
        move(index - 1, "up"),
        move(index + 1, "down"),
        iconButton("close", `Remove rule ${index + 1}`, remove),
      ),
      rule.conditions.length === 0 && h("div", { class: "line" }, h("span", { class: "word" }, "For"), h("p", {}, "every user")),
      rule.conditions.map((_, at) => conditionLine(form, rule.conditions, at, path)),
      h(
        "div",
        { class: "line more" },
        button([icon("add"), "Add a condition"], addCondition, { class: "bare", "data-key": `${path}.add` }),
      ),
      model.kind !== "segment" && gives,
      h("small", { class: "hides odd" }),
      canSplit && h("div", { class: "line more" }, button([icon("add"), "Split further"], addPart, { class: "bare" })),
    ),
  );
}

/** @type {(form: Form, part: Part, path: string, remove?: () => unknown) => HTMLElement} */
function partLine(form, part, path, remove) {
  const { abilities, save, rebuild } = form;
  const share = h("input", {
    class: "share",
    inputmode: "decimal",
    autocomplete: "off",
    value: String(part.share),
    "aria-label": "Percentage of users",
    "data-key": `${path}.share`,
    oninput: () => {
      save(part, { share: shareOf(share.value) });
      showShare();
    },
  });
  const slider = h("input", {
    type: "range",
    "aria-label": "Share",
    oninput: () => {
      share.value = slider.value;
      save(part, { share: slider.valueAsNumber });
      showShare();
    },
  });
  const showShare = () => {
    slider.value = String(Number(part.share) || 0);
    slider.style.setProperty("--share", `${slider.value}%`);
  };
  showShare();
  const gives = abilities.sets_otherwise
    ? select(variantOptions(form), part.gives, (name) => save(part, { gives: name }), {
        "aria-label": "Gives",
        "data-key": `${path}.gives`,
      })
    : h("b", {}, part.gives);
  const removePart = () => {
    remove?.();
    rebuild(path.replace(/\.also.*/, ".gives"));
  };
  const group = /** @type {Rule} */ (part).group_share;
  const whom =
    group === undefined || part.share !== 100
      ? [h("span", { class: "word" }, "to"), share, h("span", { class: "word" }, "%"), slider]
      : h("span", {}, `to this group, which has ${group} % of the experiment's users`);
  return h(
    "div",
    { class: "line holder" },
    h("span", { class: "word" }, remove ? "and" : "give"),
    h("div", { class: "controls" }, gives, whom),
    remove && iconButton("close", "Remove this part of the split", removePart),
  );
}

/** @param {Form} form */
function otherwiseCard(form) {
  const { model, abilities, save } = form;
  const options = [...(model.otherwise === null ? [{ value: "", label: "the default in the code" }] : []), ...variantOptions(form)];
  const choice = select(options, model.otherwise ?? "", (name) => save(model, { otherwise: name || null }), { "data-key": "otherwise" });
  const words = model.rules.length > 0 ? "Everybody else gets" : "Everybody gets";
  return h(
    "div",
    { class: "otherwise panel holder" },
    abilities.sets_otherwise ? h("label", {}, words, choice) : h("p", {}, `${words} `, h("b", {}, model.otherwise)),
  );
}
