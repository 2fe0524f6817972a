// Unpublished changes, and the requests that they become. Nothing here needs a browser.

/** @import {Model, Pin} from "../types.js" */
/** @import {Adjustment} from "./named-users.js" */

/** Whose form of the conflicting fields is kept.
 * @typedef {"mine" | "theirs"} Side */

/**
 * An `adjustment` is sent instead of its `model`.
 * @typedef {{kind: "rules" | "create", model: Model, adjustment?: Adjustment}
 *   | {kind: "text", text: string}
 *   | {kind: "copy", text: string, note: string}
 *   | {kind: "restore", version: number}
 *   | {kind: "delete"}} Edit
 */

/**
 * @typedef {object} Change
 * @property {string} id
 * @property {string} name
 * @property {string} role
 * @property {number} version The version in which the person saw the object. The leader merges the change with those since.
 * @property {Edit} [edit]
 * @property {{rules: Model | null, text: string}} [base] The object in that version, which tells the fields that the person has edited.
 * @property {boolean} [isSent] Its outcome is not known yet, so it can be neither edited nor discarded.
 * @property {boolean} [active] The new state of the switch.
 * @property {string} [value] The variant or the JSON that a stop gives.
 * @property {boolean} [resume] Ends the flag's stop.
 * @property {Ramp} [ramp] The node plans its steps.
 * @property {boolean} [isNew] A copy of an object that the destination lacks.
 * @property {string} [format] For the first release of an environment.
 */

/** @typedef {{steps: number[], bake_ms: number, check: string, users: "of_rule" | "everyone_else"}} Ramp */

/** Begins the id of a new Unleash segment. The node numbers those when it stores them, so until then rules refer to it by name. */
export const UNNUMBERED = "new/";

/** Whether the change copies an Unleash segment under a number that was free when the person copied it.
 * @type {(change: Change) => boolean} */
export const isNumbered = ({ id, edit, isNew }) => edit?.kind === "copy" && Boolean(isNew) && /^segment\/\d+$/.test(id);

/** @type {(change: Change) => boolean} */
export const isStop = ({ edit, active }) => !edit && active === false;

/** The pin of a protected stop, if the object has one.
 * @type {(pins?: Pin[]) => Pin | undefined} */
export const stopOf = (pins) => pins?.findLast(({ gives }) => gives !== undefined);

/** What a change does, in a word or two.
 * @type {(change: Change) => string} */
export function action({ edit, active, resume, ramp, isSent }) {
  if (isSent) return "Sent";
  if (ramp) return "To ramp";
  if (resume) return "To resume";
  if (!edit) return active ? "To switch on" : "To stop";
  const words = { rules: "Edited", text: "Edited", create: "New", copy: "Copied", restore: "Restored", delete: "To delete" };
  return words[edit.kind];
}

/**
 * What the page cannot send. The node finds all other faults.
 * @param {Change} change
 * @returns {{id: string, field: string, message: string}[]}
 */
export function unsendable({ id, edit }) {
  if (edit?.kind === "text") {
    try {
      if (JSON.parse(edit.text) !== null) return [];
      return [{ id, field: "text", message: "null is not a definition: use “Delete” to remove the object" }];
    } catch (error) {
      const message = `this is not valid JSON: check its commas, brackets and straight quotes (${/** @type {Error} */ (error).message})`;
      return [{ id, field: "text", message }];
    }
  }
  if (!edit || !("model" in edit)) return [];
  const shares = edit.model.rules.flatMap((rule, index) => [
    { field: `rules[${index}].share`, share: rule.share },
    ...(rule.also ?? []).map(({ share }, part) => ({ field: `rules[${index}].also[${part}].share`, share })),
  ]);
  const noNumbers = shares
    .filter(({ share }) => typeof share !== "number")
    .map(({ field }) => ({ id, field, message: "a percentage is a number from 0 to 100" }));
  // The node would call the value an empty file.
  const blanks = (edit.model.value_type === "json" ? (edit.model.variants ?? []) : []).flatMap(({ value }, index) =>
    value.trim() ? [] : { id, field: `variants[${index}].value`, message: 'the value is empty: write a JSON object such as {"size": 2}' },
  );
  return [...noNumbers, ...blanks];
}

/**
 * Reads `12.5`, `12,5` and `12.5 %`. Other text stays as it is, and so does `1,000`, which has two meanings.
 * @param {string} typed
 * @returns {number | string}
 */
export function shareOf(typed) {
  const [, digits] = /^\s*(\d{1,9}(?:\.\d*|,\d{0,2})?|\.\d+)\s*%?\s*$/.exec(typed) ?? [];
  return digits ? Number(digits.replace(",", ".")) : typed;
}

/**
 * The fields of a request with which the leader merges its changes. No change of a colleague holds up a stop.
 * @param {Change[]} changes
 * @param {(id: string) => Side | undefined} choice
 */
export function readings(changes, choice) {
  const read = changes.filter((change) => !isStop(change) && !change.ramp && change.edit?.kind !== "create");
  return {
    read_in_version: Object.fromEntries(read.map(({ id, version }) => [id, version])),
    keep: Object.fromEntries(read.map(({ id }) => [id, choice(id)])),
  };
}

/**
 * The body of `POST /objects`. JSON texts go in as they are, because parsing would round large numbers and sort members.
 * @param {Change[]} changes None may be `unsendable`.
 * @param {object} [fields]
 */
export function requestBody(changes, fields = {}) {
  /** @type {Record<string, string[]>} */
  const maps = {};
  /** @type {(map: string, key: string, json: string) => void} */
  const add = (map, key, json) => void (maps[map] ??= []).push(`${JSON.stringify(key)}:${json}`);
  for (const { id, name, edit, active, value, resume } of changes) {
    const key = edit?.kind === "create" ? name : id;
    if (edit && "model" in edit) add(edit.adjustment ? "adjust" : edit.kind, key, JSON.stringify(edit.adjustment ?? edit.model));
    if (edit && "text" in edit) add("text", key, edit.text);
    if (edit?.kind === "restore") add("as_in_version", key, String(edit.version));
    if (edit?.kind === "delete") add("put", key, "null");
    if (resume) add("resume", key, "true");
    if (value !== undefined) add("stop_with", key, JSON.stringify(value));
    else if (active !== undefined) add("active", key, String(active));
  }
  const [ramp] = changes.flatMap(({ id, ramp }) => (ramp ? { id, ...ramp } : []));
  const plain = JSON.stringify({ format: changes.find(({ format }) => format)?.format, ramp, ...fields }).slice(1, -1);
  const members = Object.entries(maps).map(([map, entries]) => `"${map}":{${entries.join()}}`);
  return `{${[...members, plain].filter(Boolean).join()}}`;
}
