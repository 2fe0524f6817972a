// Compares the person's changes with the newest version: which of them conflict, and which flip a switch.

import { textWith } from "./draft.js";
import { objectAt } from "./environment.js";
import { switchOf, withSwitch } from "./text.js";

/**
 * Has one of `enabled`, `put` and `as_in_version`. The person saw the object in `version`.
 * @typedef {{id: string, version: number, enabled?: boolean, put?: string, as_in_version?: number}} Change
 */

/**
 * @typedef {object} Conflict
 * @property {Change} change
 * @property {Change} onTop The change, based on the newest version.
 * @property {string} [theirs] The newest text. Absent if the object is deleted.
 * @property {string} [mine] The text that `onTop` gives.
 * @property {boolean | null} keptSwitch Their switch, if `onTop` has it instead of the person's.
 */

/**
 * @param {Change[]} changes
 * @param {number} base The newest version.
 * @returns {Promise<Conflict | undefined>}
 */
export async function firstConflict(changes, base) {
  for (const change of changes.filter(({ version }) => version !== base)) {
    const { id } = change;
    const [seen, theirs] = await Promise.all([objectAt(id, change.version), objectAt(id, base)]);
    if (seen?.text === theirs?.text) continue;
    const mine = await textAfter(change, theirs ?? seen);
    if (mine === theirs?.text) continue;
    const keptSwitch = "enabled" in change ? null : switchToKeep(id, seen?.text, mine, theirs?.text);
    if (keptSwitch === null) return { change, onTop: { ...change, version: base }, theirs: theirs?.text, mine, keptSwitch };
    const put = withSwitch(id, mine, keptSwitch);
    return { change, onTop: { id, version: base, put }, theirs: theirs.text, mine: put, keptSwitch };
  }
}

/**
 * The new state of each switch that the changes flip, by id. An edit of the text can flip one too.
 * @param {Change[]} changes
 * @param {number} base
 * @returns {Promise<Map<string, boolean>>}
 */
export async function flips(changes, base) {
  const states = new Map();
  for (const change of changes) {
    if ("enabled" in change) {
      states.set(change.id, change.enabled);
      continue;
    }
    const old = await objectAt(change.id, base);
    const state = switchOf(change.id, await textAfter(change, old));
    if (state !== null && state !== old?.enabled) states.set(change.id, state);
  }
  return states;
}

/**
 * @param {Change} change
 * @param {{id: string, text: string} | null} object
 * @returns {Promise<string | undefined>}
 */
async function textAfter(change, object) {
  if (change.as_in_version) return (await objectAt(change.id, change.as_in_version))?.text;
  return change.put ?? textWith(change, object);
}

/**
 * Their switch, if it differs from that of an edit which did not touch it.
 * @param {string} id
 * @param {...(string | undefined)} texts The object as the person saw it, as they edited it, and as it is now.
 * @returns {boolean | null}
 */
function switchToKeep(id, ...texts) {
  const [seen, mine, theirs] = texts.map((text) => switchOf(id, text));
  if (mine === null || mine === theirs) return null;
  // The history may have lost the version that the person saw. Off then wins.
  const isUntouched = seen === null ? theirs === false : seen === mine;
  return isUntouched ? theirs : null;
}
