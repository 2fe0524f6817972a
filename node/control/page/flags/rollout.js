// The running rollout beside the flags: where it is, why it waits, and the abort that stands for an undo.

import { summary, underWay } from "../rollout-state.js";
import { showSteps } from "../rollout-steps.js";
import { count, list, sentence } from "../words.js";
import { find, h, mark, nameOf, write, writeWithCode } from "../html.js";

/** @import {Page, Rollout} from "../types.js" */

/** More names would hide the button. */
const MAX_NAMED = 8;

/** @type {(rollout: Rollout | null, id: string) => HTMLElement | false} */
export function underWayNote(rollout, id) {
  const text = underWay(rollout, id);
  return text !== "" && h("small", { class: "under-way odd" }, text);
}

/** Shows above each view why the rollout does not move.
 * @param {Page} page */
export function showWait({ environment, watch: { news, rollout, rolloutError } }) {
  const unknown = rolloutError && { text: "state unknown", why: sentence(rolloutError.message), tone: "bad" };
  const state = news.rollout && (unknown ?? (rollout && summary(rollout)));
  const place = find("rollout");
  place.hidden = !state?.why;
  if (!state?.why) return;
  mark(place, "tone", state.tone);
  write(place.querySelector("b"), `Rollout of version ${news.rollout?.version}: ${state.text}.`);
  writeWithCode(place.querySelector("span"), state.why);
  if (rollout) showSteps(place.querySelector(".buttons"), rollout, state.tone === "bad" ? undefined : environment.rights);
}

/** What an abort takes back besides these objects.
 * @type {(rollout: Rollout, ids: string[]) => string} */
export function alsoTakenBack({ carries = [], carries_total = 0 }, ids) {
  const others = carries.filter((id) => !ids.includes(id));
  const named = others.slice(0, MAX_NAMED).map(nameOf);
  const more = others.length - named.length + carries_total - carries.length;
  if (more > 0) named.push(`${count(more)} more`);
  return named.length > 0 ? `It also undoes the changes of ${list(named)}.` : "The rollout changes nothing else.";
}
