// A change in the queue: what it waits for, who gets what after each of its steps, and the steps that a person can take.

import { ask, withQuery } from "../api.js";
import { commit } from "../commit.js";
import { confirm } from "../confirm.js";
import { toast } from "../dialog.js";
import { beforeAndAfter, difference } from "../flags/report.js";
import { button, failure, h, moment, nameOf, redraw, since } from "../html.js";
import { duration, person, sentence } from "../words.js";
import { kindTag, waitsFor } from "./state.js";

/** @import {Step} from "../confirm.js" */
/** @import {Environment} from "../flags/environment.js" */
/** @import {ProjectWatch} from "../project-watch.js" */
/** @import {Queued} from "../types.js" */
/** @typedef {{project: ProjectWatch, environment: Environment, onDone?: () => void}} Where */

/** @type {(entry: Queued, steps: Queued["steps"]) => HTMLElement} */
function stepList({ ids, steps_done }, steps) {
  const items = steps.map(({ not_before_ms, changes }, index) => {
    const title = [steps.length + steps_done > 1 && `Step ${steps_done + index + 1}`, not_before_ms && `From ${moment(not_before_ms)}`];
    const words = changes.flatMap(({ description, before, after }, at) =>
      before === after
        ? h("p", {}, h("bdi", {}, description || `${nameOf(ids[at])} stays as it is.`))
        : [h("p", {}, h("bdi", {}, description)), beforeAndAfter(before || "does not exist", after || "does not exist")],
    );
    return h("li", { class: "step" }, title.some(Boolean) && h("b", {}, title.filter(Boolean).join(" · ")), words);
  });
  return h("ol", { class: "stack" }, items);
}

/** @type {(where: Where, action: object | string, result: string, step: Omit<Step, "send">) => void} */
function askStep({ project, environment, onDone }, action, result, step) {
  /** @param {string} reason */
  async function send(reason) {
    const bodyOf = (/** @type {string} */ request_id) => JSON.stringify({ action, reason, request_id });
    await commit(environment.route("console/queue"), bodyOf, { what: `Your step “${step.title}”` });
    return async () => {
      toast(result);
      await project.poll();
      onDone?.();
    };
  }
  confirm({ ...step, send });
}

/** Pause and Resume concern the whole queue, so the dialog lists it.
 * @type {(where: Where, isPaused: boolean) => HTMLElement} */
function pauseButton(where, isPaused) {
  const { project, environment } = where;
  const label = isPaused ? "Resume" : "Pause";
  const onclick = () => {
    const entries = project.pendingIn(environment.name)?.queue.filter(({ paused }) => paused === isPaused) ?? [];
    const items = entries.map(({ message, by }) => h("li", {}, h("bdi", {}, message), h("small", {}, ` by ${person(by)}`)));
    askStep(where, label.toLowerCase(), `The queue of ${environment.name} ${isPaused ? "continues" : "is paused"}.`, {
      title: `${label} the queue of ${environment.path}`,
      label,
      effect: isPaused ? "These changes continue, and those that are due begin now:" : "These changes wait until someone resumes them:",
      content: [h("ul", { class: "listed" }, items)],
      reason: isPaused ? undefined : "required",
    });
  };
  return button(`${label} the queue`, onclick, { "data-key": "pause queue" });
}

/** @type {(where: Where, entry: Queued) => HTMLElement} */
function removeButton(where, { number, message, is_own, waits_for }) {
  const label = is_own ? "Withdraw" : waits_for === "approval" ? "Decline" : "Remove";
  const onclick = () =>
    askStep(where, { remove: number }, `Change ${number} is removed.`, {
      title: `${label} change ${number} of ${where.environment.path}`,
      label,
      effect: `“${message}” leaves the queue, and its remaining steps never happen.`,
      isDanger: true,
      reason: "optional",
    });
  return button(label, onclick, { class: "danger", "data-key": "remove queued" });
}

/** @type {(where: Where, entry: Queued, steps: Queued["steps"]) => HTMLElement} */
function approveButton(where, entry, steps) {
  const { number, by, overrides } = entry;
  const onclick = () =>
    askStep(where, { approve: number }, `Change ${number} is approved.`, {
      title: `Approve change ${number} of ${where.environment.path}`,
      label: "Approve",
      effect: `You approve all steps and times of this change by ${person(by)}.${overrides && ` It ${overrides}.`}`,
      content: [stepList(entry, steps)],
    });
  return button("Approve", onclick, { class: "main", "data-key": "approve" });
}

/** @type {(where: Where, entry: Queued) => HTMLElement} */
export function entryCard(where, entry) {
  const { environment } = where;
  const { number, by, message, time_ms, paused, approved_by, overrides, ramp, waits_for, is_own } = entry;
  const { may_publish, may_approve } = environment.rights;
  const needsApproval = waits_for === "approval";
  const steps = h("div", { class: "stack" }, h("p", { class: "empty" }, "Checking…"));
  const buttons = h("div", { class: "buttons" }, may_publish && [pauseButton(where, paused), removeButton(where, entry)]);
  /** @param {{steps: Queued["steps"], diff: string}} described */
  function showSteps(described) {
    const open = described.steps[0]?.changes.some(({ before, after }) => before === after) || needsApproval;
    const lines = described.diff.trimEnd().split("\n");
    redraw(
      steps,
      stepList(entry, described.steps),
      described.diff && h("details", { open }, h("summary", {}, "Difference in JSON"), difference(lines)),
    );
    // Only now, so that no one approves what they have not seen.
    if (needsApproval && may_approve && !is_own) buttons.prepend(approveButton(where, entry, described.steps));
  }
  ask(withQuery(environment.route("console/queue"), { number })).then(showSteps, (error) => redraw(steps, failure(error)));
  const notes = [
    approved_by && `Approved by ${person(approved_by)}.`,
    overrides && sentence(`it ${overrides}`),
    ramp && `It goes through ${ramp.shares.slice(1).join(" %, ")} %, and each step bakes for ${duration(ramp.bake_ms)}.`,
    needsApproval && (is_own || !may_approve) && "Send its address to an approver or an admin.",
  ];
  const link = h("a", { href: environment.addressIn("pending.html", { change: number }) }, `Change ${number}`);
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
      buttons,
    ),
    notes.some(Boolean) && h("p", { class: "empty" }, notes.filter(Boolean).join(" ")),
    steps,
  );
}

/** An element that has the card of the entry that `choose` finds, or else what `otherwise` gives.
 * @type {(where: Where, signal: AbortSignal, choose: (entry: Queued) => boolean, otherwise?: () => HTMLElement) => HTMLElement} */
export function followedEntry(where, signal, choose, otherwise) {
  const { project, environment } = where;
  const place = h("div", { class: "queued-place" });
  let drawn = "";
  const show = () => {
    const pending = project.pendingIn(environment.name);
    const entry = pending?.queue.find(choose);
    const state = JSON.stringify(
      entry ? [entry.number, entry.steps_done, waitsFor(entry), environment.rights] : [pending?.dropped.length, pending?.rollout],
    );
    if (state !== drawn) redraw(place, entry ? entryCard(where, entry) : otherwise?.());
    drawn = state;
  };
  project.addEventListener("news", show, { signal });
  show();
  return place;
}
