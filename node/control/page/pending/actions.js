// The buttons with which a person approves or removes a queued change, and pauses or resumes the queue.

import { ask, withQuery } from "../api.js";
import { commit } from "../commit.js";
import { confirm } from "../confirm.js";
import { toast } from "../dialog.js";
import { button, h } from "../html.js";
import { list, person, several } from "../words.js";
import { rampPlan, stepList, stopNotices } from "./steps.js";

/** @import {Step} from "../confirm.js" */
/** @import {Environment} from "../flags/environment.js" */
/** @import {ProjectWatch} from "../project-watch.js" */
/** @import {Pin, Queued} from "../types.js" */
/** @typedef {{project: ProjectWatch, environment: Environment, onDone?: () => void}} Where */
/** @typedef {{steps: Queued["steps"], diff: string, pins: Pin[]}} Details */

/**
 * @typedef {object} Action
 * @property {object | string} action As the node takes it.
 * @property {(queue: Queued[]) => Promise<string | false> | string | false} [news] What has changed since the dialog was opened.
 * @property {(queue: Queued[]) => string} result Describes the queue afterwards.
 */

/** What the steps of a change would do now, and the pins of its objects.
 * @type {(environment: Environment, entry: Queued) => Promise<Details>} */
export async function detailsOf(environment, { number, ids }) {
  const described = await ask(withQuery(environment.route("console/queue"), { number }));
  const { pins } = await environment.list({ limit: 1 });
  return { ...described, pins: pins.filter(({ id }) => ids.includes(id)) };
}

/** @type {(where: Where, action: Action, step: Omit<Step, "send">) => void} */
function askStep({ project, environment, onDone }, { action, news, result }, step) {
  const queue = () => project.pendingIn(environment.name)?.queue ?? [];
  /** The leader knows a change only by its number, so a step that it makes between this look and the request goes unnoticed. */
  async function look() {
    if (!news) return;
    await project.poll();
    if (project.error) throw project.error;
    const changed = await news(queue());
    if (changed) throw new Error(`${changed}. Close this dialog, and look at it again`);
  }
  /** @param {string} reason */
  async function send(reason) {
    const problem = await look().catch((/** @type {Error} */ error) => error);
    // Until it is sent, a step has no bar at the top of the page, so it must not outlive its dialog.
    if (!dialog.open) return toast(`Nothing was changed, because you closed “${step.title}” before the node had answered.`);
    if (problem) throw problem;
    const bodyOf = (/** @type {string} */ request_id) => JSON.stringify({ action, reason, request_id });
    await commit(environment.route("console/queue"), bodyOf, { what: `Your step “${step.title}”` });
    return async () => {
      await project.poll();
      toast(project.error ? "The cluster has accepted your step." : result(queue()));
      onDone?.();
    };
  }
  const dialog = confirm({ ...step, send });
}

/** Only the leader knows which changes are closing steps, so the result names those that go on, and the dialog names none.
 * @param {Where} where */
export function pauseButton(where) {
  /** @param {Queued[]} queue */
  function result(queue) {
    const others = queue.filter(({ paused }) => !paused).map(({ number, message }) => `change ${number} (“${message}”)`);
    const count = queue.length - others.length;
    const paused = count > 0 ? `${several(count, "change is", "changes are")} paused.` : "Nothing is paused.";
    return others.length > 0 ? `${paused} The pause does not hold back ${list(others)}.` : paused;
  }
  const step = {
    title: `Pause the queue of ${where.environment.path}`,
    label: "Pause",
    effect:
      "The changes that are in the queue now wait until someone resumes it. " +
      "The end of a sale and a scheduled switch-off still happen on time, and changes that are queued later are not paused.",
  };
  return button("Pause the queue", () => askStep(where, { action: "pause", result }, { ...step, reason: "required" }), {
    "data-key": "pause queue",
  });
}

/** @param {Where} where */
export function resumeButton(where) {
  const { project, environment } = where;
  const pausedOf = (/** @type {Queued[]} */ queue) => queue.filter(({ paused }) => paused);
  const mark = (/** @type {Queued[]} */ queue) => JSON.stringify(pausedOf(queue).map(({ number, why }) => [number, why]));
  const onclick = () => {
    const seen = project.pendingIn(environment.name)?.queue ?? [];
    const items = pausedOf(seen).map(({ message, by }) => h("li", {}, h("bdi", {}, message), h("small", {}, ` by ${person(by)}`)));
    askStep(
      where,
      {
        action: "resume",
        news: (queue) => mark(queue) !== mark(seen) && "the paused changes are no longer the ones in this list",
        result: () => `The queue of ${environment.name} continues.`,
      },
      {
        title: `Resume the queue of ${environment.path}`,
        label: "Resume",
        effect: "These changes continue, and those that are due begin now:",
        content: [h("ul", { class: "listed" }, items)],
      },
    );
  };
  return button("Resume the queue", onclick, { "data-key": "pause queue" });
}

/** @type {(where: Where, entry: Queued, details?: Details) => HTMLElement} */
export function removeButton(where, entry, details) {
  const { number, message, is_own, waits_for, steps_done } = entry;
  const label = is_own ? "Withdraw" : waits_for === "approval" ? "Decline" : "Remove";
  /** Once a sale has begun, its number names its end.
   * @param {Queued[]} queue */
  const news = (queue) =>
    queue.some((it) => it.number === number && it.steps_done !== steps_done) && `change ${number} has made a step meanwhile`;
  const begun = steps_done > 0 ? "It has begun, and users keep what they get now. " : "";
  const onclick = () =>
    askStep(
      where,
      { action: { remove: number }, news, result: () => `Change ${number} is removed.` },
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
export function approveButton(where, entry, { steps, pins }) {
  const { number, ids, by, overrides } = entry;
  const mark = (/** @type {Omit<Details, "diff">} */ { steps, pins }) => JSON.stringify([steps, pins.map(({ version }) => version)]);
  const news = async () =>
    mark(await detailsOf(where.environment, entry)) !== mark({ steps, pins }) && `a flag of change ${number} has changed meanwhile`;
  const onclick = () =>
    askStep(
      where,
      { action: { approve: number }, news, result: () => `Change ${number} is approved.` },
      {
        title: `Approve change ${number} of ${where.environment.path}`,
        label: "Approve",
        effect: `You approve all steps and times of this change by ${person(by)}.${overrides && ` It ${overrides}.`} ${rampPlan(entry)}`,
        content: [stopNotices(pins, ids), stepList(entry, steps)],
      },
    );
  return button("Approve", onclick, { class: "main", "data-key": "approve" });
}
