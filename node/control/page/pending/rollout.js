// Rollouts in the place Pending: the panel that follows them, and all that the page of one says about it.

import { pendingMark, rowsOf, rowsPanel } from "../activity-rows.js";
import { failure, h, moment, oneAtATime, redraw } from "../html.js";
import { showRollouts } from "../rollout-card.js";
import { person } from "../words.js";
import { stopNotices } from "./steps.js";

/** @import {Environment} from "../flags/environment.js" */
/** @import {Activity, ProjectVisit, Rollout} from "../types.js" */

/** @type {Record<string, string>} */
const ENDINGS = {
  "finish-rollout": "finished",
  "abort-rollout": "was aborted",
  "revert-rollout": "was reverted by a guard",
  "supersede-rollout": "was superseded",
};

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
  // Apart from the panel, so that a failure here takes no Abort away.
  const [notes, past] = [h("div", { class: "stack" }), h("div")];
  let drawn = "";
  const show = oneAtATime(async () => {
    try {
      const pending = project.pendingIn(environment.name);
      const rollout = await environment.rollout(version);
      const state = JSON.stringify([pendingMark(pending), rollout?.state, rollout?.stage]);
      if (state === drawn) return;
      const rows = await rowsOf(environment, { rollout: version });
      const pins = pending?.newest_stop ? (await environment.list({ limit: 1 })).pins : [];
      // A flag that is stopped in both versions is no longer among those that the rollout carries.
      const ids = [...rows.flatMap(({ release }) => release?.objects.map(({ id }) => id) ?? []), ...(rollout?.carries ?? [])];
      redraw(notes, !rollout && ending(environment, version, rows), stopNotices(pins, ids));
      redraw(past, rowsPanel(session, environment, rows));
      drawn = state;
    } catch (error) {
      redraw(notes, failure(error));
      drawn = "";
    }
  });
  project.addEventListener("answer", show, { signal });
  await show();
  return [notes, rolloutPanel(visit, async () => [await environment.rollout(version)]), past];
}

/** The node keeps the stages of only the last rollout.
 * @type {(environment: Environment, version: number, rows: Activity[]) => HTMLElement} */
function ending(environment, version, rows) {
  const end = rows.find(({ action }) => action in ENDINGS);
  if (!end) {
    const text = `The audit log has no end of a rollout of version ${version} in ${environment.path}.`;
    return h("p", { class: "notice" }, text);
  }
  const by = end.action === "abort-rollout" ? ` by ${person(end.actor)}` : "";
  const why = end.reason || end.what;
  return h(
    "p",
    { class: end.action === "finish-rollout" ? "notice" : "refusal" },
    h("b", {}, `This rollout ${ENDINGS[end.action]}${by}`),
    ` on ${moment(end.time_ms)}`,
    why ? [": ", h("q", {}, why)] : ".",
  );
}
