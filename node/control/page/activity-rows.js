// The rows of the audit log, for Activity and for the pages of a change and of a rollout.

import { ask, withQuery } from "./api.js";
import { ORIGINS } from "./flags/history.js";
import { environmentTag, h, moment, nameOf } from "./html.js";
import { count, list, person } from "./words.js";

/** @import {Parameters} from "./api.js" */
/** @import {Environment} from "./flags/environment.js" */
/** @import {Child} from "./html.js" */
/** @import {Session} from "./session.js" */
/** @import {Activity, Described, Pending} from "./types.js" */

/** The actors that are no people. */
const CLUSTER = ["queue", "rollout", "clock"];

/** @type {(project: string, parameters: Parameters) => Promise<{rows: Activity[], next: number | null}>} */
export const searchActivity = (project, parameters) => ask(withQuery(`activity/${encodeURIComponent(project)}`, parameters));

/** Changes when an environment has a new row about its versions, its queue or its rollout.
 * @type {(pending?: Pending) => string} */
export const pendingMark = (pending) =>
  JSON.stringify([
    pending?.version,
    pending?.rollout,
    pending?.newest_stop,
    pending?.queue.map(({ number, steps_done, paused, approved_by }) => [number, steps_done, paused, approved_by]),
  ]);

/** All rows of one change or rollout, newest first.
 * @type {(environment: Environment, which: {change: number} | {rollout: number}) => Promise<Activity[]>} */
export async function rowsOf(environment, which) {
  const rows = [];
  /** @type {number | null} */
  let from = null;
  do {
    const page = await searchActivity(environment.project, { environment: environment.name, ...which, from });
    rows.push(...page.rows);
    from = page.next;
  } while (from !== null);
  return rows;
}

/** @type {(session: Session, environment: Environment, rows: Activity[]) => HTMLElement | false} */
export const rowsPanel = (session, { project }, rows) =>
  rows.length > 0 &&
  h(
    "section",
    { class: "panel flush", "aria-label": "What has happened" },
    h("h2", {}, "What has happened"),
    h(
      "ol",
      { class: "history" },
      rows.map((row) => activityItem(session, project, row)),
    ),
  );

/** @type {(addressOf: (more: Parameters) => string, described: Described) => Child[]} */
function descriptions(addressOf, { objects, total, previous_version }) {
  const lines = objects.map(({ id, change, description }) => {
    const restore = { class: "button", href: addressOf({ id, restore: previous_version }), "aria-label": `Restore ${nameOf(id)}` };
    const link = h("a", { href: addressOf({ id, tab: "history" }) }, h("bdi", {}, description));
    return h("p", { class: "described" }, link, change === "deleted" && previous_version !== null && h("a", restore, "Restore"));
  });
  return [
    ...lines,
    objects.length > 0 && total > objects.length && h("p", { class: "empty" }, `and ${count(total - objects.length)} more`),
  ];
}

/** @type {(row: Activity, addressOf: (more: Parameters) => string) => HTMLElement} */
function byline({ time_ms, author, approver, change, rollout, version, release }, addressOf) {
  const staged = rollout ?? (release?.is_staged ? version : null);
  const origin = change === null && rollout === null && ORIGINS[release?.origin ?? ""];
  return h(
    "small",
    {},
    change !== null && "Requested by ",
    CLUSTER.includes(author) ? "Automatic" : h("b", {}, person(author)),
    approver && [", approved by ", h("b", {}, person(approver))],
    ` · ${moment(time_ms)}`,
    version !== null && ` · version ${version}${origin ? `, ${origin}` : ""}`,
    change !== null && [" · ", h("a", { href: addressOf({ change }) }, `change ${change}`)],
    staged !== null && [" · ", h("a", { href: addressOf({ rollout: staged }) }, `rollout of version ${staged}`)],
  );
}

/** @type {(session: Session, project: string, row: Activity) => HTMLElement} */
export function activityItem(session, project, row) {
  const { title, what, reason, ids, release, environment: name } = row;
  /** @type {(place: string) => (more: Parameters) => string} */
  const addressIn = (place) => (more) => withQuery(place, { project, environment: name, ...more });
  const isDescribed = Boolean(release?.objects.length || release?.elsewhere);
  const subject = [!isDescribed && list(ids.map(nameOf)), person(what)].filter(Boolean).join(": ");
  const heading = title || (isDescribed ? "" : "A new version of the document");
  return h(
    "li",
    {},
    h(
      "div",
      {},
      heading && h("p", {}, h("b", {}, heading), subject && [": ", h("bdi", {}, subject)]),
      release && descriptions(addressIn("flags.html"), release),
      release?.elsewhere && [
        h("p", { class: "empty" }, "In the regions that the rollout had not reached:"),
        ...descriptions(addressIn("flags.html"), release.elsewhere),
      ],
      reason && h("p", {}, h("q", {}, reason)),
      byline(row, addressIn("pending.html")),
    ),
    name !== null && h("div", {}, environmentTag(session.at(`${project}/${name}`) ?? { name, isProduction: false })),
  );
}
