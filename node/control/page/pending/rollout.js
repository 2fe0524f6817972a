// Rollouts in the place Pending: the panel that follows them, and all that the page of one says about it.

import { activityItem, searchActivity } from "../activity.js";
import { ask, withQuery } from "../api.js";
import { failure, h, moment, oneAtATime, redraw } from "../html.js";
import { showRollouts } from "../rollout-card.js";
import { person } from "../words.js";
import { stopNotices } from "./steps.js";

/** @import {Environment} from "../flags/environment.js" */
/** @import {History, ProjectVisit, Rollout} from "../types.js" */

/** An abort is looked for in so many later versions. Only switches of flags can come between a rollout and its end. */
const MAX_LATER_VERSIONS = 50;

/** A panel that follows the rollouts that `load` gives.
 * @type {(visit: ProjectVisit, load: () => Promise<(Rollout | null)[]>) => HTMLElement} */
export function rolloutPanel({ session, project, signal }, load) {
  const [problem, cards] = [h("div"), h("div")];
  const panel = h(
    "section",
    { class: "panel", "aria-labelledby": "rollouts-title", hidden: true },
    h("h2", { id: "rollouts-title" }, "Rollouts"),
    problem,
    cards,
  );
  const show = oneAtATime(async () => {
    try {
      const rollouts = (await load()).filter((rollout) => rollout !== null);
      showRollouts(cards, rollouts, session);
      redraw(problem);
      panel.hidden = rollouts.length === 0;
    } catch (error) {
      redraw(problem, failure(error));
      panel.hidden = false;
    }
  });
  project.addEventListener("answer", show, { signal });
  show();
  return panel;
}

/** @type {(visit: ProjectVisit, environment: Environment, version: number) => Promise<HTMLElement[]>} */
export async function rolloutParts(visit, environment, version) {
  const { session, project, signal } = visit;
  const [row] = (await searchActivity(environment.project, { environment: environment.name, version })).rows;
  const panel = rolloutPanel(visit, async () => [await environment.rollout(version)]);
  if (!row) return [panel, h("p", { class: "panel blank" }, `${environment.path} has no version ${version}, or no longer keeps it.`)];

  // Apart from the panel, so that a failure here takes no Abort away.
  const notes = h("div", { class: "stack" });
  let drawn = "";
  const showNotes = oneAtATime(async () => {
    const pending = project.pendingIn(environment.name);
    const state = JSON.stringify([pending?.version, pending?.rollout, pending?.newest_stop]);
    if (state === drawn) return;
    try {
      const rollout = await environment.rollout(version);
      const pins = pending?.newest_stop ? (await environment.list({ limit: 1 })).pins : [];
      // A flag that is stopped in both versions is no longer among those that the rollout carries.
      const ids = [...row.objects.map(({ id }) => id), ...(row.changed ?? []), ...(rollout?.carries ?? [])];
      redraw(notes, !rollout && row.is_staged && (await ending(environment, version)), stopNotices(pins, ids));
      drawn = state;
    } catch (error) {
      redraw(notes, failure(error));
    }
  });
  project.addEventListener("answer", showNotes, { signal });
  await showNotes();
  const changes = h("ol", { class: "history" }, activityItem(session, environment.project, row));
  return [notes, panel, h("section", { class: "panel flush", "aria-label": "Changes" }, changes)];
}

/** The node keeps only the last rollout, but an abort or a revert leaves a version, which comes before the next rollout's.
 * @type {(environment: Environment, version: number) => Promise<HTMLElement>} */
async function ending(environment, version) {
  /** @type {History} */
  const { entries } = await ask(
    withQuery(environment.route("history"), { before: version + 1 + MAX_LATER_VERSIONS, limit: MAX_LATER_VERSIONS }),
  );
  const end = entries.findLast((it) => it.version > version && (it.is_staged || it.origin === "abort" || it.origin === "revert"));
  if (!end || end.is_staged) {
    const link = h("a", { href: environment.addressIn("activity.html") }, "Activity");
    return h("p", { class: "notice" }, "This rollout is over, and its stages are no longer kept. ", link, " has the versions after it.");
  }
  const how = end.origin === "abort" ? `aborted by ${person(end.author)}` : "reverted by a guard";
  const why = end.reason || end.operator_message;
  return h(
    "p",
    { class: "refusal" },
    h("b", {}, `This rollout was ${how}`),
    ` on ${moment(end.time_ms)}, in version ${end.version}`,
    why ? [": ", h("q", {}, why)] : ".",
  );
}
