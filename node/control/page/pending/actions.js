// The buttons with which a person approves or removes a queued change, and pauses or resumes the queue.

import { ask, withQuery } from "../api.js";
import { commit } from "../commit.js";
import { confirm } from "../confirm.js";
import { toast } from "../dialog.js";
import { warningsNotice } from "../flags/report.js";
import { button, h } from "../html.js";
import { person } from "../words.js";
import { rampPlan } from "./state.js";
import { stepList, stopNotices } from "./steps.js";

/** @import {Step} from "../confirm.js" */
/** @import {Environment} from "../flags/environment.js" */
/** @import {ProjectWatch} from "../project-watch.js" */
/** @import {Outcome, Pin, Queued, Refusal} from "../types.js" */
/** @typedef {{project: ProjectWatch, environment: Environment, onDone?: () => void}} Where */
/** @typedef {{version: number, steps: Queued["steps"], outcome: Outcome, pins: Pin[]}} Details */

/**
 * @typedef {object} Action
 * @property {object | string} action As the node takes it.
 * @property {Queued[]} seen The changes that the dialog shows. The leader refuses the step if they have moved on.
 * @property {number} [version] The version on which their steps are described.
 * @property {string} result
 */

/** What the steps of a change would do now, and the pins of its objects.
 * @type {(environment: Environment, entry: Queued) => Promise<Details>} */
export async function detailsOf(environment, { number, ids }) {
  const described = await ask(withQuery(environment.route("console/queue"), { number }));
  const { pins } = await environment.list({ limit: 1 });
  return { ...described, pins: pins.filter(({ id }) => ids.includes(id)) };
}

/** @type {(where: Where) => Queued[]} */
const queueOf = ({ project, environment }) => project.pendingIn(environment.name)?.queue ?? [];

/** @type {(entries: Queued[]) => HTMLElement} */
const entryList = (entries) =>
  h(
    "ul",
    { class: "listed" },
    entries.map(({ message, by }) => h("li", {}, h("bdi", {}, message), h("small", {}, ` by ${person(by)}`))),
  );

/** @type {(where: Where, action: Action, step: Omit<Step, "send">) => void} */
function askStep({ project, environment, onDone }, { action, seen, version = 0, result }, step) {
  const changes = seen.map(({ number, steps_done, halted_ms }) => ({ number, steps_done, halted_ms }));
  /** @param {string} reason */
  async function send(reason) {
    const bodyOf = (/** @type {string} */ request_id) => JSON.stringify({ action, reason, request_id, seen: { version, changes } });
    await commit(environment.route("console/queue"), bodyOf, { what: `Your step “${step.title}”` }).catch(
      (/** @type {Refusal} */ error) => {
        if (error.reason === "object-conflict") error.fact = `${error.fact ?? error.message}. Close this dialog, and look at it again`;
        throw error;
      },
    );
    return async () => {
      await project.poll();
      toast(result);
      onDone?.();
    };
  }
  confirm({ ...step, send });
}

/** A pause is never refused, because it is the safe step.
 * @param {Where} where */
export function pauseButton(where) {
  const onclick = () => {
    const running = queueOf(where).filter(({ paused }) => !paused);
    const [closing, held] = [true, false].map((wanted) => running.filter(({ is_closing }) => is_closing === wanted));
    askStep(
      where,
      { action: "pause", seen: [], result: `The queue of ${where.environment.name} is paused, except for closing steps.` },
      {
        title: `Pause the queue of ${where.environment.path}`,
        label: "Pause",
        effect: held.length > 0 ? "These changes wait until someone resumes the queue:" : "No change would wait.",
        content: [
          held.length > 0 && entryList(held),
          closing.length > 0 && [h("p", {}, "These end a sale or switch a flag off, and still happen on time:"), entryList(closing)],
          h("p", { class: "empty" }, "Changes that are queued later are not paused."),
        ],
        reason: "required",
      },
    );
  };
  return button("Pause the queue", onclick, { "data-key": "pause queue" });
}

/** @param {Where} where */
export function resumeButton(where) {
  const { name, path } = where.environment;
  const onclick = () => {
    const seen = queueOf(where).filter(({ paused }) => paused);
    askStep(
      where,
      { action: "resume", seen, result: `The queue of ${name} continues.` },
      {
        title: `Resume the queue of ${path}`,
        label: "Resume",
        effect: "These changes continue, and those that are due begin now:",
        content: [entryList(seen)],
      },
    );
  };
  return button("Resume the queue", onclick, { "data-key": "pause queue" });
}

/** @type {(where: Where, entry: Queued, details?: Details) => HTMLElement} */
export function removeButton(where, entry, details) {
  const { number, message, is_own, waits_for, steps_done } = entry;
  const label = is_own ? "Withdraw" : waits_for === "approval" ? "Decline" : "Remove";
  const begun = steps_done > 0 ? "It has begun, and users keep what they get now. " : "";
  const onclick = () =>
    askStep(
      where,
      { action: { remove: number }, seen: [entry], result: `Change ${number} is removed.` },
      {
        title: `${label} change ${number} of ${where.environment.path}`,
        label,
        effect: `“${message}” leaves the queue. ${begun}${details ? "This never happens:" : "Its remaining steps never happen."}`,
        content: [details && stepList(entry, details.steps)],
        isDanger: true,
        reason: "optional",
      },
    );
  return button(label, onclick, { class: "danger", "data-key": "remove queued" });
}

/** @type {(where: Where, entry: Queued, details: Details) => HTMLElement} */
export function approveButton(where, entry, { version, steps, outcome, pins }) {
  const { number, ids, by, overrides } = entry;
  const onclick = () =>
    askStep(
      where,
      { action: { approve: number }, seen: [entry], version, result: `Change ${number} is approved.` },
      {
        title: `Approve change ${number} of ${where.environment.path}`,
        label: "Approve",
        effect: `You approve all steps and times of this change by ${person(by)}.${overrides && ` It ${overrides}.`} ${rampPlan(entry)}`,
        content: [stopNotices(pins, ids), warningsNotice(outcome.warnings), stepList(entry, steps)],
      },
    );
  return button("Approve", onclick, { class: "main", "data-key": "approve" });
}
