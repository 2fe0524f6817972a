// Recognises a form that only adds users to a list or takes them out. It is sent as `flag allow` and `flag deny` send it,
// because the leader makes such an edit on the newest rules, whatever colleagues have done to them.

/** @import {Abilities, Condition, Model, Rule} from "../types.js" */

/** One of the daily edits of the HTTP API.
 * @typedef {Partial<Record<"allow" | "deny" | "remove_allowed" | "remove_denied", {users: string[], value?: {text: string}}>>} Adjustment
 */

/**
 * @param {Model} base
 * @param {Model} edited
 * @param {Abilities} abilities
 * @returns {Adjustment | undefined} Absent if the form changes anything else, because a request has one edit for each flag.
 */
export function namedUsersEdit(base, edited, abilities) {
  const [before, after] = [base, edited].map((model) => namedUsers(model, abilities));
  // The command would choose the variants of an Unleash list by itself.
  const variants = new Set([...base.rules, ...edited.rules].flatMap((rule) => (rule.variants ? JSON.stringify(rule.variants) : [])));
  if (!before || !after || before.rest !== after.rest || variants.size > 1) return undefined;
  const added = [...after.users].filter(([user, gives]) => before.users.get(user) !== gives);
  const removed = [...before.users].filter(([user]) => !after.users.has(user));
  const changed = [...added, ...removed];
  if (new Set(changed.map(([, gives]) => gives)).size !== 1 || (added.length > 0 && removed.length > 0)) return undefined;
  const users = changed.map(([user]) => user);
  const variant = edited.variants.find(({ name }) => name === changed[0][1]);
  if (edited.value_type === "boolean" && edited.variants.length === 2) {
    const isAllowed = variant?.value === "true";
    return { [added.length > 0 ? (isAllowed ? "allow" : "deny") : isAllowed ? "remove_allowed" : "remove_denied"]: { users } };
  }
  // Only the node knows which other value is that of the denied users.
  if (removed.length > 0 || !variant) return undefined;
  return { allow: { users, value: { text: abilities.names_variants ? variant.name : variant.value } } };
}

/**
 * Divides a model into the variant of each named user, and the JSON of all else. Null if a user has two variants.
 * @type {(model: Model, abilities: Abilities) => {users: Map<string, string>, rest: string} | null}
 */
function namedUsers(model, { attributes, falls_through }) {
  /** @type {(condition: Condition, operator: string) => string[]} */
  const ids = (it, operator) => (it.kind === "attribute" && it.attribute === attributes[0] && it.operator === operator && it.values) || [];
  /** @type {(rule: Rule) => string[]} */
  const listed = ({ conditions, share, also, custom }) =>
    conditions.length === 1 && share === 100 && !also?.length && !custom ? ids(conditions[0], "is_one_of") : [];
  // Where the first matching rule decides, a list behind another rule is an ordinary rule.
  const firstOther = model.rules.findIndex((rule) => listed(rule).length === 0);
  const isList = (/** @type {Rule} */ rule, /** @type {number} */ index) =>
    listed(rule).length > 0 && (falls_through || firstOther < 0 || index < firstOther);
  const others = model.rules.filter((rule, index) => !isList(rule, index));

  // Where any rule can let a user in, each of them names the denied users.
  const guards = others.map(({ conditions }) => new Set(conditions.flatMap((it) => ids(it, "is_none_of"))));
  const hasGuards = falls_through && model.kind === "flag";
  const denied = new Set(hasGuards ? [...(guards[0] ?? [])].filter((user) => guards.every((guard) => guard.has(user))) : []);
  /** @type {(condition: Condition) => Condition[]} */
  const withoutDenied = (condition) => {
    const all = ids(condition, "is_none_of");
    const values = all.filter((user) => !denied.has(user));
    return all.length === 0 ? [condition] : values.length > 0 ? [{ ...condition, values }] : [];
  };

  const named = [
    ...model.rules.filter(isList).flatMap((rule) => listed(rule).map((user) => [user, rule.gives])),
    ...[...denied].map((user) => [user, "off"]),
  ];
  const users = new Map(/** @type {[string, string][]} */ (named));
  if (named.some(([user, gives]) => users.get(user) !== gives)) return null;
  const rules = others.map((rule) => ({ ...rule, conditions: rule.conditions.flatMap(withoutDenied) }));
  return { users, rest: JSON.stringify({ ...model, rules }) };
}
