// Applies a person's edits to a colleague's newer version of the same object. Nothing here needs a browser.

import { changedLines } from "./lines.js";

/** @import {Model, Rule} from "../types.js" */

/**
 * `base` is what the person began with. `prefer` decides the fields that both have changed.
 * @template T
 * @typedef {{base: T, mine: T, theirs: T, prefer: "mine" | "theirs"}} Sides
 */

/** The node derives these, and a rule's id can be its position. */
const DERIVED = ["id", "sentence", "is_list", "group_share"];

/** Equal for values that mean the same, whether the form or the node has made them.
 * @type {(value: unknown) => string} */
function canonical(value) {
  const isSet = (/** @type {[string, any]} */ [key, it]) =>
    !DERIVED.includes(key) && ![null, undefined, false].includes(it) && it.length !== 0;
  const sorted = (/** @type {object} */ it) =>
    Object.fromEntries(
      Object.entries(it)
        .filter(isSet)
        .sort(([a], [b]) => a.localeCompare(b)),
    );
  return JSON.stringify(value ?? "", (_, it) => (it?.constructor === Object ? sorted(it) : it));
}

/** @type {(a: unknown, b: unknown) => boolean} */
export const isSame = (a, b) => canonical(a) === canonical(b);

class Merge {
  /** The fields that both have changed, in words.
   * @type {string[]} */
  conflicts = [];

  /** @param {"mine" | "theirs"} prefer */
  constructor(prefer) {
    this.prefer = prefer;
  }

  /** @type {<T>(name: string, mine: T, theirs: T) => T} */
  conflict(name, mine, theirs) {
    this.conflicts.push(name);
    return this.prefer === "mine" ? mine : theirs;
  }

  /** @type {<T>(name: string, base: T, mine: T, theirs: T) => T} */
  field(name, base, mine, theirs) {
    if (isSame(mine, base) || isSame(mine, theirs)) return theirs;
    return isSame(theirs, base) ? mine : this.conflict(name, mine, theirs);
  }

  /** @type {(...sides: Model["variants"][]) => Model["variants"]} */
  variants(base, mine, theirs) {
    const names = [...new Set([...theirs, ...mine].map(({ name }) => name))];
    return names.flatMap((name) => {
      const [was, own, other] = [base, mine, theirs].map((all) => all.find((it) => it.name === name));
      return this.field(`the value ${name}`, was, own, other) ?? [];
    });
  }

  /** Absent if the rule is removed. The result has the colleague's id, because that finds the stored rule.
   * @type {(name: string, base: Rule, mine?: Rule, theirs?: Rule) => Rule | undefined} */
  rule(name, base, mine, theirs) {
    if (!mine || !theirs) return this.field(name, base, mine && { ...mine, id: "" }, theirs);
    // The parts of a split have to add up, so they are one field.
    const split = (/** @type {Rule} */ { share, gives, also }) => ({ share, gives, also });
    const parts = [base, mine, theirs].some(({ also }) => also?.length)
      ? this.field(`the split of ${name}`, split(base), split(mine), split(theirs))
      : {
          share: this.field(`the percentage of ${name}`, base.share, mine.share, theirs.share),
          gives: this.field(`the value of ${name}`, base.gives, mine.gives, theirs.gives),
        };
    return {
      ...theirs,
      ...parts,
      variants: this.field(`the variants of ${name}`, base.variants, mine.variants, theirs.variants),
      conditions: this.field(`the conditions of ${name}`, base.conditions, mine.conditions, theirs.conditions),
    };
  }

  /** @type {(...sides: Rule[][]) => Rule[]} */
  rules(base, mine, theirs) {
    const counterparts = align(base, theirs);
    /** Each rule stands for itself by its object in `base`, or by its own if it is new. */
    const mineOrder = mine.map((rule) => base.find(({ id }) => id && id === rule.id) ?? rule);
    const theirOrder = theirs.map((rule) => base.find((it) => counterparts.get(it) === rule) ?? rule);
    const shared = (/** @type {Rule[]} */ order) => order.filter((rule) => mineOrder.includes(rule) && theirOrder.includes(rule));
    const positions = (/** @type {Rule[]} */ order) => shared(order).map((rule) => base.indexOf(rule));
    const order = this.field("the order of the rules", positions(base), positions(mineOrder), positions(theirOrder));
    const [first, second] = isSame(order, positions(theirOrder)) ? [theirOrder, mineOrder] : [mineOrder, theirOrder];
    const all = [...first];
    second.forEach((rule, index) => {
      const isNew = (/** @type {Rule} */ it) => !base.includes(it);
      if (all.includes(rule) || (isNew(rule) && first.some((it) => isNew(it) && isSame(it, rule)))) return;
      // It stays before the rule that follows it on its own side.
      const next = second.slice(index + 1).find((it) => all.includes(it));
      all.splice(next ? all.indexOf(next) : all.length, 0, rule);
    });
    return all.flatMap((rule) => {
      if (!base.includes(rule)) return rule;
      return this.rule(`rule ${base.indexOf(rule) + 1}`, rule, mine[mineOrder.indexOf(rule)], counterparts.get(rule)) ?? [];
    });
  }
}

/** Finds what each rule has become, by the surest sign first.
 * @type {(base: Rule[], later: Rule[]) => Map<Rule, Rule>} */
function align(base, later) {
  /** @type {((old: Rule, now: Rule) => boolean)[]} */
  const signs = [
    (old, now) => old.id === now.id && !old.id?.startsWith("#"),
    (old, now) => old.id === now.id && isSame(old, now),
    isSame,
    (old, now) => isSame(old.conditions, now.conditions),
    (old, now) => old.id === now.id && base.length === later.length,
  ];
  const found = new Map();
  const left = new Set(later);
  for (const fits of signs) {
    for (const old of base.filter((rule) => !found.has(rule))) {
      const now = [...left].find((rule) => fits(old, rule));
      if (now && left.delete(now)) found.set(old, now);
    }
  }
  return found;
}

/** @type {(model: Model, rename: (name: string) => string) => Model} */
function withNames(model, rename) {
  /** @type {<T extends {gives: string}>(part: T) => T} */
  const renamed = (part) => ({ ...part, gives: rename(part.gives) });
  return {
    ...model,
    variants: model.variants.map(({ name, value }) => ({ name: rename(name), value })),
    rules: model.rules.map((rule) => ({ ...renamed(rule), also: rule.also?.map(renamed) })),
    otherwise: model.otherwise && rename(model.otherwise),
  };
}

/** @type {(sides: Sides<Model>) => {merged: Model, conflicts: string[]}} */
function mergeNamed({ base, mine, theirs, prefer }) {
  const merge = new Merge(prefer);
  const merged = {
    ...theirs,
    variants: merge.variants(base.variants, mine.variants, theirs.variants),
    rules: merge.rules(base.rules, mine.rules, theirs.rules),
    otherwise: merge.field("what everybody else gets", base.otherwise, mine.otherwise, theirs.otherwise),
    description: merge.field("the description", base.description, mine.description, theirs.description),
    targets: merge.field("the applications", base.targets, mine.targets, theirs.targets),
    safe_value: merge.field("the safe value", base.safe_value, mine.safe_value, theirs.safe_value),
  };
  return { merged, conflicts: merge.conflicts };
}

/** Without `hasNames`, the node numbers the values, so one name can mean another value on each side. Each then stands for itself.
 * @type {(sides: Sides<Model>, hasNames: boolean) => {merged: Model, conflicts: string[]}} */
export function mergeModels(sides, hasNames) {
  if (hasNames || sides.theirs.value_type === "boolean") return mergeNamed(sides);
  const byValue = (/** @type {Model} */ model) => withNames(model, (name) => model.variants.find((it) => it.name === name)?.value ?? name);
  const [base, mine, theirs] = [sides.base, sides.mine, sides.theirs].map(byValue);
  const { merged, conflicts } = mergeNamed({ ...sides, base, mine, theirs });
  const given = [merged.otherwise, ...merged.rules.flatMap((rule) => [rule, ...(rule.also ?? [])].map(({ gives }) => gives))];
  const names = new Map(sides.theirs.variants.map(({ name, value }) => [value, name]));
  const variants = [...new Set([...theirs.variants, ...mine.variants, ...base.variants].map(({ value }) => value))]
    .filter((value) => given.includes(value))
    .map((value) => ({ name: value, value }));
  const rename = (/** @type {string} */ value) => names.get(value) ?? `new-${variants.findIndex((it) => it.value === value) + 1}`;
  return { merged: withNames({ ...merged, variants }, (value) => value && rename(value)), conflicts };
}

/** @typedef {{start: number, end: number, lines: string[]}} Hunk Replaces these lines of the base. */

/** @type {(base: string, later: string) => Hunk[]} */
function hunks(base, later) {
  /** @type {Hunk[]} */
  const all = [];
  let at = 0;
  for (const line of changedLines(base, later)) {
    if (line[0] !== " " && all.at(-1)?.end !== at) all.push({ start: at, end: at, lines: [] });
    if (line[0] === "+") all[all.length - 1].lines.push(line.slice(1));
    else at += 1;
    if (line[0] === "-") all[all.length - 1].end = at;
  }
  // Each line of a JSON text is a field, so neighbours that were edited in place stay apart.
  return all.flatMap(({ start, end, lines }) =>
    lines.length === end - start
      ? lines.map((line, index) => ({ start: start + index, end: start + index + 1, lines: [line] }))
      : { start, end, lines },
  );
}

/** @type {(sides: Sides<string>) => {merged: string, conflicts: string[]}} */
export function mergeTexts({ base, mine, theirs, prefer }) {
  const lines = base.split("\n");
  const [preferred, others] = (prefer === "mine" ? [mine, theirs] : [theirs, mine]).map((text) => hunks(base, text));
  /** @type {string[]} */
  const conflicts = [];
  const fitting = others.filter((hunk) => {
    const rival = preferred.find(({ start, end }) => (start < hunk.end && hunk.start < end) || (start === hunk.start && end === hunk.end));
    if (rival && !isSame(rival, hunk)) conflicts.push(`the line ${lines[hunk.start]?.trim()}`);
    return !rival;
  });
  for (const { start, end, lines: replacement } of [...preferred, ...fitting].sort((a, b) => b.start - a.start || b.end - a.end))
    lines.splice(start, end - start, ...replacement);
  return { merged: lines.join("\n"), conflicts };
}
