// Tells the person where their changes arrive, as far as the node has said it.

import { allObjects } from "../api.js";
import { toast } from "../dialog.js";
import { h, write } from "../html.js";
import { list, sentence, several, stoppedBy } from "../words.js";
import { isStop, stopOf } from "./changes.js";
import { isPartial, timing } from "./report.js";

/** @import {Arrival, Listing, Outcome, Page} from "../types.js" */
/** @import {Change} from "./changes.js" */

/** Names the nodes and edges that a stop may not reach. It fills itself, because the node waits for those that do not answer.
 * @type {(environment: Page["environment"], newest: Listing) => HTMLElement} */
export function unreachedNotice(environment, { release, rollout }) {
  const notice = h("p", { class: "notice", role: "status" });
  // The node would leave out the regions that a rollout has not reached.
  const version = rollout ? rollout.version - 1 : (release?.version ?? 0);
  const show = (/** @type {Arrival} */ { unconfirmed }) => unconfirmed && write(notice, sentence(unconfirmed));
  environment.lookAtArrival(version, true).then(show, () => {});
  return notice;
}

/** @type {(changes: Change[], outcome: Outcome) => string} */
function withoutRelease(changes, { stops = [], warnings }) {
  if (stops.length > 0) return "The flag is stopped. Users get the same as before.";
  if (warnings.some(({ rule }) => rule === "stop/waits"))
    return "The flag stays stopped in each region until the running rollout reaches it.";
  if (changes.some(({ resume }) => resume)) return "The flag is resumed. Users get the same as before.";
  return "All of this is so already. Nothing was published.";
}

/** @type {(page: Page, changes: Change[], outcome: Outcome) => Promise<void>} */
export async function tellResult({ project, environment }, changes, outcome) {
  const { release, queued, blocks_for_ms, stops = [] } = outcome;
  if (queued) {
    const number = queued.change?.number;
    return toast(`Queued. ${timing(outcome)} `, h("a", { href: environment.addressIn("pending.html", { change: number }) }, "Open it"));
  }
  if (!release) return toast(withoutRelease(changes, outcome));
  const published = `Version ${release.version} is published to ${environment.name}.`;
  const isAtOnce = blocks_for_ms === 0 && !isPartial(outcome);
  const isStopped = isAtOnce && changes.every(isStop) && stops.length === changes.length;
  toast(isAtOnce ? published : `${published} ${timing(outcome)}`);
  if (isAtOnce && !isStopped) project.follow(environment.name, release.version);
  const stopped = `${list(changes.map(({ name }) => name))} ${changes.length > 1 ? "are" : "is"} stopped`;
  const arrived = async () => {
    const { verdict, unconfirmed, clients } = await environment.arrival(release.version, isStopped);
    const gap = unconfirmed ?? (verdict === "rejected" && "clients reject it");
    return `${isStopped ? stopped : "It is served"}${gap ? `, but ${gap}` : " in all regions"}${clients ? `; ${clients}` : ""}.`;
  };
  const news = await Promise.all([
    stillStopped(environment, changes, outcome).catch(() => "The node does not report whether a colleague has stopped a flag meanwhile."),
    isAtOnce ? arrived().catch(() => "This node cannot determine which regions have it.") : timing(outcome),
  ]);
  toast([published, ...news].filter(Boolean).join(" "));
}

/** An edit keeps a stop, also one from after the review, so users may not get what the review has promised.
 * @type {(environment: Page["environment"], changes: Change[], outcome: Outcome) => Promise<string>} */
async function stillStopped(environment, changes, { changed, newest_version }) {
  const isEdit = (/** @type {Change} */ { id, edit, active }) =>
    edit &&
    active === undefined &&
    !["create", "delete"].includes(edit.kind) &&
    changed.some((it) => it.id === id && !it.switch && (it.before || edit.kind !== "copy"));
  const edited = new Set(changes.filter(isEdit).map(({ id }) => id));
  if (edited.size === 0) return "";
  const off = await allObjects(environment.route("objects"), { version: newest_version, enabled: "false" });
  const [first, ...others] = off.filter(({ id }) => edited.has(id));
  if (!first) return "";
  const which = others.length > 0 ? `${first.name} and ${several(others.length, "other flag")} are` : `${first.name} is`;
  const [state, way] = stopOf(first.pins) ? ["stopped", "resume it"] : ["off", "switch it on"];
  return `${which} still ${state}${others.length > 0 ? "" : stoppedBy(first)}. Your change reaches no user until you ${way}.`;
}
