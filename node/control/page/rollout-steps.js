// The buttons with which an operator pauses, resumes, advances or aborts a rollout.

import { allObjects } from "./api.js";
import { commit } from "./commit.js";
import { confirm } from "./confirm.js";
import { button, checkbox, each, find, h, redraw, withCode, write } from "./html.js";
import { isRunning, regions } from "./rollout-state.js";
import { sentence, several, stoppedBy } from "./words.js";

/** @import {Finding, Rights, Rollout, Row} from "./types.js" */
/** @typedef {"pause" | "resume" | "advance" | "abort"} Action */

/** A slow node must not hold up an abort for longer. */
const CHECK_TIMEOUT_MS = 10_000;

/** @type {Record<Action, {label: string, effect: (rollout: Rollout) => string}>} */
const ACTIONS = {
  pause: { label: "Pause", effect: () => "No further region gets it until you resume. The guards can still revert it." },
  resume: {
    label: "Resume",
    effect: ({ stage, reason }) => `Stage ${stage} bakes on from where it stopped. It was paused for this reason: ${reason}`,
  },
  advance: {
    label: "Advance",
    effect: ({ stage, stages }) =>
      stages[stage]
        ? `It goes to ${regions(stages[stage])} now, whatever the guards see.`
        : "The rollout ends now, and the guards stop watching.",
  },
  abort: {
    label: "Abort",
    effect: ({ from_version }) =>
      `All regions get the document of version ${from_version} immediately, as a new version. Kill switches stay. Queued launches of its flags are dropped, and other changes go ahead.`,
  },
};

/** A paused rollout has no Advance, because that would end a colleague's pause in passing.
 * @type {(rollout: Rollout, rights?: Rights) => Action[]} */
function actionsOf(rollout, rights) {
  if (!rights?.may_publish || !isRunning(rollout)) return [];
  if (rollout.state === "paused") return ["resume", "abort"];
  return rights.may_override ? ["pause", "advance", "abort"] : ["pause", "abort"];
}

/** Fills `place` with the buttons. Pause and Resume are one button, so that it keeps the focus.
 * @type {(place: HTMLElement, rollout: Rollout, rights?: Rights) => void} */
export function showSteps(place, rollout, rights) {
  /** @type {(control: HTMLElement, action: Action) => void} */
  const update = (control, action) => {
    write(control, ACTIONS[action].label);
    control.ariaLabel = `${ACTIONS[action].label} the rollout of ${rollout.project}/${rollout.environment}`;
    control.className = action === "abort" ? "danger" : "";
    control.onclick = () => askReason(rollout, action);
  };
  const keyOf = (/** @type {Action} */ action) => (action === "resume" ? "pause" : action);
  each(place, actionsOf(rollout, rights), keyOf, () => h("button", { type: "button" }), update);
}

/**
 * The stopped objects that are on in the version to which an abort returns. Pins alone do not tell, because a stop
 * in all regions is in that version too, and a whole publish stops a flag without a pin.
 * @type {(rollout: Rollout) => Promise<Row[]>}
 */
async function liftedStops({ project, environment, newest_version, from_version }) {
  /** @type {(version: number, enabled: boolean) => Promise<Row[]>} */
  const rows = (version, enabled) => allObjects(`../objects/${project}/${environment}`, { version, enabled: String(enabled) });
  const [off, offBefore] = await Promise.all([rows(newest_version, false), rows(from_version, false)]);
  const before = new Map(offBefore.map((row) => [row.id, row]));
  // A flag that is only off can still reach users, through the default in an application's code.
  const newer = off.filter(({ id, stopped }) => !before.has(id) || (stopped && !before.get(id)?.stopped));
  if (newer.length === 0) return [];
  // The abort removes an object that the rollout has added.
  for (const row of await rows(from_version, true)) before.set(row.id, row);
  return newer.filter(({ id }) => before.has(id));
}

/** What the operator has to tick before an abort. The browser refuses to submit the form without the tick.
 * @param {Rollout} rollout */
async function abortNotice(rollout) {
  /** @type {Promise<never>} */
  const timeout = new Promise((_, reject) => setTimeout(reject, CHECK_TIMEOUT_MS, new Error("the node is too slow")));
  try {
    const stops = await Promise.race([liftedStops(rollout), timeout]);
    if (stops.length === 0) return [];
    const state = (/** @type {Row} */ row) => `, ${row.pins.some(({ gives }) => gives) ? "stopped" : "switched off"}${stoppedBy(row)}`;
    const items = stops.map((row) => h("li", {}, h("b", {}, h("bdi", {}, row.name)), state(row)));
    return [
      h("p", {}, `The abort switches ${several(stops.length, "flag")} back ON in all regions:`),
      h("ul", {}, items),
      checkbox(`Switch ${stops.length === 1 ? "it" : "them"} back on`, { required: true }),
    ];
  } catch (error) {
    const text = `This page cannot find out whether the abort switches a stopped flag back on: ${/** @type {Error} */ (error).message}.`;
    return [h("p", {}, text), checkbox("Abort anyway", { required: true })];
  }
}

/** Stays until the operator dismisses it, because the rollout's card is gone by then.
 * @type {(rollout: Rollout, warnings?: Finding[] | null) => void} */
function showAborted({ project, environment }, warnings) {
  const texts = warnings?.map(({ message }) => sentence(message)) ?? ["This node cannot determine whether that has ended a kill switch."];
  if (texts.length === 0) return;
  const dismiss = button("Dismiss", () => {
    notice.remove();
    find("main").focus();
  });
  const lines = texts.map((text) => h("li", {}, ...withCode(text)));
  const title = h("b", {}, `The rollout of ${project}/${environment} is aborted.`);
  const notice = h("div", { class: "notice stack", role: "alert", tabindex: "-1" }, title, h("ul", {}, lines), h("div", {}, dismiss));
  find("notices").prepend(notice);
  notice.focus();
}

/** The request has the rollout as the operator saw it, so that the node refuses the step if that has changed.
 * @type {(rollout: Rollout, action: Action, onDone?: () => void) => void} */
export function askReason(rollout, action, onDone) {
  const { project, environment, version, stage, state, newest_version, stands_still } = rollout;
  const seen = { state, newest_version, reason: rollout.reason };
  const { label, effect } = ACTIONS[action];
  const isAbort = action === "abort";
  const stops = h("div", { class: "stack" }, isAbort && "Checking for stopped flags…");
  const showStops = (/** @type {HTMLElement[]} */ notice) => {
    redraw(stops, notice);
    stops.classList.add("notice");
  };
  /** @param {string} reason */
  async function send(reason) {
    const bodyOf = (/** @type {string} */ request_id) => JSON.stringify({ action, reason, version, stage, seen, request_id });
    const what = `Your step “${label}” on the rollout of ${project}/${environment}`;
    const { answer } = await commit(`../rollout/${project}/${environment}`, bodyOf, { what });
    return () => {
      onDone?.();
      if (isAbort) showAborted(rollout, answer?.warnings);
    };
  }
  confirm({
    title: `${label} the rollout of ${project}/${environment}, version ${version}`,
    label,
    effect: effect(rollout),
    content: [
      h("div", { id: "step-stops", role: "status" }, stops),
      stands_still && h("p", { class: "refusal" }, "This needs a leader, and the node reaches none."),
    ],
    isDanger: isAbort,
    reason: "required",
    ready: isAbort ? abortNotice(rollout).then(showStops) : undefined,
    send,
  });
}
