// The card of a queued change, which follows the change until it leaves the queue.

import { dependentsOf, logistics, warningsNotice } from "../flags/report.js";
import { failure, h, oneAtATime, redraw, since } from "../html.js";
import { person, sentence } from "../words.js";
import { approveButton, detailsOf, pauseButton, removeButton, resumeButton } from "./actions.js";
import { kindTag, rampPlan, waitsFor } from "./state.js";
import { stepList, stopNotices } from "./steps.js";

/** @import {Queued, Refusal} from "../types.js" */
/** @import {Details, Where} from "./actions.js" */

/**
 * An element that has the card of the entry that `choose` finds, or else `otherwise`.
 * @param {Where} where
 * @param {AbortSignal} signal
 * @param {(entry: Queued) => boolean} choose
 * @param {HTMLElement} [otherwise]
 */
export function followedEntry(where, signal, choose, otherwise) {
  const { project, environment } = where;
  const place = h("div", { class: "queued-place" });
  let drawn = "";
  let shownNumber = 0;
  const show = oneAtATime(async () => {
    const pending = project.pendingIn(environment.name);
    const entry = pending?.queue.find(choose);
    // Each version can change what the steps do.
    const state = JSON.stringify([entry && [entry.number, entry.steps_done, waitsFor(entry), environment.rights], pending?.version]);
    if (state === drawn) return;
    drawn = state;
    if (!entry) return redraw(place, otherwise);
    if (entry.number !== shownNumber) redraw(place, card(where, entry));
    shownNumber = entry.number;
    try {
      redraw(place, card(where, entry, await detailsOf(environment, entry)));
    } catch (error) {
      redraw(place, card(where, entry, undefined, error));
      const { status = 500 } = /** @type {Refusal} */ (error);
      // The next poll then asks again.
      if (status >= 500) drawn = "";
    }
  });
  project.addEventListener("news", show, { signal });
  show();
  return place;
}

/** @type {(where: Where, entry: Queued, details?: Details, error?: unknown) => HTMLElement} */
function card(where, entry, details, error) {
  const { environment } = where;
  const { number, by, message, time_ms, paused, approved_by, overrides, waits_for, is_own } = entry;
  const { may_publish, may_approve } = environment.rights;
  const needsApproval = waits_for === "approval";
  const notes = [
    approved_by && `Approved by ${person(approved_by)}.`,
    overrides && sentence(`it ${overrides}`),
    rampPlan(entry),
    needsApproval && (is_own || !may_approve) && "Send its address to an approver or an admin.",
  ];
  const link = h("a", { href: environment.addressIn("pending.html", { change: number }), "data-key": "change" }, `Change ${number}`);
  return h(
    "section",
    { class: "queued panel stack", "aria-label": "Queued change" },
    h(
      "div",
      { class: "row" },
      h(
        "div",
        {},
        h("p", { class: "name" }, h("b", {}, link, ` by ${person(by)} ${waitsFor(entry)}`), kindTag(entry)),
        h("small", {}, h("bdi", {}, message), ", ", since(time_ms)),
      ),
      h(
        "div",
        { class: "buttons" },
        // No one approves what they have not seen.
        details && needsApproval && may_approve && !is_own && approveButton(where, entry, details),
        may_publish && [paused ? resumeButton(where) : pauseButton(where), removeButton(where, entry, details)],
      ),
    ),
    notes.some(Boolean) && h("p", { class: "empty" }, notes.filter(Boolean).join(" ")),
    details ? effects(entry, details) : error ? failure(error) : h("p", { class: "empty" }, "Checking…"),
  );
}

/** @type {(entry: Queued, details: Details) => HTMLElement} */
function effects(entry, { steps, outcome, pins }) {
  const isOpen = steps[0]?.changes.some(({ before, after }) => before === after) || entry.waits_for === "approval";
  return h(
    "div",
    { class: "stack" },
    stopNotices(pins, entry.ids),
    warningsNotice(outcome.warnings),
    stepList(entry, steps),
    outcome.changed.map(dependentsOf),
    outcome.changed.length > 0 && logistics(outcome, isOpen, "When it is due"),
  );
}
