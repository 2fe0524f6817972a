// The history of one object: who changed it, when and why, with the way back.

import { ask } from "../api.js";
import { person } from "../words.js";
import { stopOf } from "./changes.js";
import { button, failure, h, moment, nameOf, oneAtATime, redraw, tag } from "../html.js";
import { changedLines, folded } from "./lines.js";
import { difference } from "./report.js";
import { openReview } from "./review.js";

/** @import {Subject} from "./subject.js" */
/** @import {Entry, History, Page} from "../types.js" */

const ENTRIES = 20;

/** A page of the node can be empty, and a thousand releases may be kept. The person asks for more after so many pages. */
const MAX_PAGES = 10;

/** @type {Record<string, {label: string, tone?: string}>} */
const CHANGES = {
  added: { label: "Created" },
  deleted: { label: "Deleted", tone: "bad" },
  on: { label: "Switched on", tone: "good" },
  off: { label: "Switched off", tone: "bad" },
  stopped: { label: "Stopped", tone: "bad" },
  resumed: { label: "Resumed", tone: "good" },
  unknown: { label: "Perhaps changed" },
};

/** @type {Record<string, string>} */
export const ORIGINS = {
  publish: "by a whole publish",
  apply: "from git",
  queue: "from the queue",
  rollback: "by a rollback",
  abort: "by an aborted rollout",
  revert: "by a guard's revert",
  mirror: "by a mirror",
};

/** Who has made a version, when and how.
 * @param {Entry} entry */
function authorship({ author, time_ms, version, origin = "", is_staged }) {
  const how = [ORIGINS[origin] && `, ${ORIGINS[origin]}`, is_staged && ", which began a staged rollout"];
  return h("small", {}, h("b", {}, person(author)), ` · ${moment(time_ms)} · version ${version}`, how);
}

/** @type {(page: Page, subject: Subject) => Promise<HTMLElement>} */
export async function historyTab(page, subject) {
  const { environment, watch, signal } = page;
  const list = h("ol", { class: "history", "aria-label": "History" });
  const foot = h("div", { class: "row foot" });
  /** Null begins at the newest version.
   * @type {number | null} */
  let before = null;
  let isRestart = true;
  /** The entries in the list, as JSON. Empty once it has older pages. */
  let drawn = "";

  const load = oneAtATime(async () => {
    const isFirst = isRestart;
    if (isRestart) before = null;
    isRestart = false;
    try {
      /** @type {Entry[]} */
      const entries = [];
      let oldest = 1;
      for (let pages = 0; pages === 0 || (before && entries.length < ENTRIES && pages < MAX_PAGES); pages += 1) {
        const asked = new URLSearchParams({ id: subject.id, limit: String(ENTRIES), ...(before ? { before: String(before) } : {}) });
        /** @type {History} */
        const answer = await ask(`${environment.route("history")}?${asked}`);
        entries.push(...answer.entries);
        before = answer.next_before;
        oldest = answer.oldest_version;
      }
      const items = entries.map((entry, index) => item(page, subject, entry, index === 0 && (isFirst || !list.firstChild)));
      const state = isFirst ? JSON.stringify(entries) : "";
      if (!isFirst) list.append(...items);
      // News of a rollout changes no entry, and must not replace the button that a person is pressing.
      else if (state !== drawn) redraw(list, items);
      drawn = state;
      const end =
        oldest > 1
          ? `Versions before ${oldest} are no longer kept.`
          : list.firstChild
            ? "This is the whole history."
            : "It was never published here.";
      redraw(
        foot,
        before ? button("Show older changes", load, { "data-key": "older" }) : h("small", { tabindex: "-1", "data-key": "older" }, end),
      );
    } catch (error) {
      redraw(foot, failure(error));
    }
  });

  const restart = () => {
    isRestart = true;
    load();
  };
  watch.addEventListener("version", restart, { signal });
  if (watch.version > 0) await load();
  else redraw(foot, h("small", {}, "It was never published here."));
  return h("div", { class: "panel flush" }, list, foot);
}

/** @type {(page: Page, subject: Subject, entry: Entry, isNewest: boolean) => HTMLElement} */
function item(page, { id, object, found }, entry, isNewest) {
  const { environment, watch } = page;
  const { version, previous_version: previous, descriptions, change } = entry;
  const name = object?.name ?? nameOf(id);
  /** @type {(label: string, title: string, to: number) => HTMLElement} */
  const restore = (label, title, to) => {
    const onclick = () =>
      openReview(page, {
        title: `${title} of ${name}`,
        changes: [{ id, name, role: object?.role ?? "flag", version: watch.version, edit: { kind: "restore", version: to } }],
      });
    return button(label, onclick, { "aria-label": title });
  };
  const diff = h("div", { class: "changed-text", hidden: true });
  const toggle = button(
    "Difference",
    async () => {
      diff.hidden = !diff.hidden;
      toggle.ariaExpanded = String(!diff.hidden);
      try {
        const [old, now] = await Promise.all([previous ? environment.find(id, previous) : null, environment.find(id, version)]);
        redraw(diff, difference(folded(changedLines(old?.object?.text ?? "", now?.object?.text ?? ""))));
      } catch (error) {
        redraw(diff, failure(error));
      }
    },
    { class: "bare", "aria-expanded": "false", "aria-label": `Difference of version ${version}` },
  );
  const isStop = stopOf(found?.pins)?.version === version;
  const mark = CHANGES[isStop ? "stopped" : (entry.action ?? change)];
  const words = h("bdi", {}, descriptions?.[0] ?? (mark ? "" : "Changed"));
  const why = entry.reason || entry.operator_message;
  const resume = () =>
    openReview(page, {
      title: `Resume: ${name}`,
      changes: [{ id, name, role: object?.role ?? "flag", version: watch.version, resume: true }],
    });
  const undo = isStop
    ? button("Undo", resume, { "aria-label": `Undo version ${version}` })
    : previous && change !== "added" && restore("Undo", `Undo version ${version}`, previous);
  const way = isNewest ? undo : change !== "deleted" && restore("Restore", `Restore version ${version}`, version);
  return h(
    "li",
    {},
    h(
      "div",
      {},
      h("p", { class: "words" }, mark && tag(mark.label, mark.tone), words),
      why && h("p", {}, h("q", {}, why)),
      authorship(entry),
    ),
    h("div", { class: "buttons" }, toggle, way || null),
    diff,
  );
}
