// The buttons and the dialog with which an operator changes a rollout, on both pages.
// @ts-nocheck

import { commit, objectsBySwitch, requestId } from "./api.js";
import { each, find, make, withCode, write } from "./dom.js";
import { regions } from "./rollout-state.js";
import { sentence, several, stoppedBy } from "./words.js";

/** @import {Rollout} from "./flags/types.js" */

/** A slow node must not hold up an abort for longer. */
const CHECK_TIMEOUT_MS = 10_000;

const ACTIONS = {
  pause: { label: "Pause", effect: () => "No further region gets it until you resume. The guards can still revert it." },
  resume: { label: "Resume", effect: ({ stage }) => `Stage ${stage} bakes on from where it stopped.` },
  advance: {
    label: "Advance",
    effect: ({ stage, stages }) =>
      stages[stage] ? `It goes to ${regions(stages[stage])} now, whatever the guards see.` : "The rollout ends now, and the guards stop watching.",
  },
  abort: { label: "Abort", effect: ({ from_version }) => `All regions get the document of version ${from_version} immediately, as a new version.` },
};

/**
 * Fills `place` with the buttons. Pause and Resume are one button, so that it keeps the focus.
 * @param {HTMLElement} place
 * @param {Rollout} rollout
 * @param {boolean} mayPublish
 */
export function showSteps(place, rollout, mayPublish) {
  const actions = mayPublish ? [rollout.state === "paused" ? "resume" : "pause", "advance", "abort"] : [];
  each(place, actions, (_, index) => index, () => make("button", { type: "button" }), (button, action) => {
    write(button, ACTIONS[action].label);
    button.ariaLabel = `${ACTIONS[action].label} the rollout of ${rollout.project}/${rollout.environment}`;
    button.className = action === "abort" ? "danger" : "";
    button.onclick = () => askReason(rollout, action);
  });
}

/**
 * The stopped objects that are on in the version to which an abort returns. Pins alone do not tell, because a stop
 * in all regions is in that version too, and a whole publish stops a flag without a pin.
 */
async function liftedStops({ project, environment, newest_version, from_version }) {
  const rows = (version, enabled) => objectsBySwitch(`../objects/${project}/${environment}`, version, enabled);
  const [off, offBefore] = await Promise.all([rows(newest_version, false), rows(from_version, false)]);
  const before = new Map(offBefore.map((row) => [row.id, row]));
  // A flag that is only off can still reach users, through the default in an application's code.
  const newer = off.filter(({ id, stopped }) => !before.has(id) || (stopped && !before.get(id).stopped));
  if (newer.length === 0) return [];
  // The abort removes an object that the rollout has added.
  for (const row of await rows(from_version, true)) before.set(row.id, row);
  return newer.filter(({ id }) => before.has(id));
}

/** What the operator has to tick before an abort. The browser refuses to submit the form without the tick. */
async function abortNotice(rollout) {
  const tick = (label) => make("label", { class: "box" }, make("input", { type: "checkbox", required: "" }), make("span", {}, label));
  const timeout = new Promise((_, reject) => setTimeout(reject, CHECK_TIMEOUT_MS, new Error("the node is too slow")));
  try {
    const stops = await Promise.race([liftedStops(rollout), timeout]);
    if (stops.length === 0) return [];
    const items = stops.map((row) => make("li", {}, make("b", {}, make("bdi", {}, row.name)), `, ${row.pins.some(({ gives }) => gives) ? "stopped" : "switched off"}${stoppedBy(row)}`));
    return [
      make("p", {}, `The abort switches ${several(stops.length, "flag")} back ON in all regions:`),
      make("ul", {}, ...items),
      tick(`Switch ${stops.length === 1 ? "it" : "them"} back on`),
    ];
  } catch (error) {
    return [make("p", {}, `This page cannot find out whether the abort switches a stopped flag back on: ${error.message}.`), tick("Abort anyway")];
  }
}

/** Stays until the operator dismisses it, because the rollout's card is gone by then. */
function showAborted({ project, environment }, warnings) {
  const texts = warnings?.map(({ message }) => sentence(message)) ?? ["This node lags, so it cannot determine whether that has ended a kill switch."];
  if (texts.length === 0) return;
  const title = make("b", {}, `The rollout of ${project}/${environment} is aborted.`);
  const lines = make("ul", {}, ...texts.map((text) => make("li", {}, ...withCode(text))));
  const dismiss = make("button", { type: "button" }, "Dismiss");
  const notice = make("div", { class: "aborted notice stack", role: "alert", tabindex: "-1" }, title, lines, make("div", {}, dismiss));
  dismiss.onclick = () => {
    notice.remove();
    find("main").focus();
  };
  find("main").prepend(notice);
  notice.focus();
}

/** @type {(rollout: Rollout, action: string) => Record<string, HTMLElement>} */
function stepDialog(rollout, action) {
  const { project, environment, version, stands_still } = rollout;
  const { label, effect } = ACTIONS[action];
  const stops = make("div", { class: "stack" });
  const reason = make("input", { required: "", maxlength: "200", pattern: ".*\\S.*", autocomplete: "off", placeholder: "It goes into the audit log" });
  const refusal = make("p", { class: "refusal", role: "alert" }, ...(stands_still ? ["This needs a leader, and the node reaches none."] : []));
  const cancel = make("button", { type: "button" }, "Cancel");
  const form = make(
    "form",
    { "aria-labelledby": "step-title" },
    make("h2", { id: "step-title" }, `${label} the rollout of ${project}/${environment}, version ${version}`),
    make("p", { id: "step-effect" }, effect(rollout)),
    make("div", { id: "step-stops", role: "status" }, stops),
    make("label", { class: "field" }, "Reason", reason),
    refusal,
    make("div", { class: "buttons" }, make("button", { class: action === "abort" ? "main danger" : "main" }, label), cancel),
  );
  const dialog = make("dialog", { class: "narrow", "aria-labelledby": "step-title", "aria-describedby": "step-effect" }, form);
  cancel.onclick = () => dialog.close();
  dialog.onclose = () => dialog.remove();
  document.body.append(dialog);
  return { dialog, stops, reason, refusal };
}

/**
 * The request names the version and the stage that the operator saw, so that a late one changes nothing.
 * @param {Rollout} rollout
 * @param {"pause" | "resume" | "advance" | "abort"} action
 * @param {() => void} [onDone]
 */
export function askReason(rollout, action, onDone) {
  const { project, environment, version, stage } = rollout;
  const { label } = ACTIONS[action];
  const { dialog, stops, reason, refusal } = stepDialog(rollout, action);
  if (action === "abort") write(stops, "Checking for stopped flags…");
  const checked =
    action === "abort" &&
    abortNotice(rollout).then((notice) => {
      stops.replaceChildren(...notice);
      stops.classList.add("notice");
    });
  let request_id = requestId();
  dialog.onsubmit = async (event) => {
    event.preventDefault();
    await checked;
    if (!dialog.open || !event.target.reportValidity()) return;
    // A repeat must be the same request.
    const isRepeat = reason.readOnly;
    reason.readOnly = true;
    try {
      const body = JSON.stringify({ action, reason: reason.value, version, stage, request_id });
      const { warnings } = await commit(`../rollout/${project}/${environment}`, body, isRepeat);
      dialog.close();
      onDone?.();
      if (action === "abort") showAborted(rollout, warnings);
    } catch (error) {
      if (error.inDoubt) return write(refusal, `The answer was lost, so this may be done. “${label}” asks again, and never does it twice.`);
      write(refusal, `Nothing was changed: ${error.message}.`);
      reason.readOnly = false;
      request_id = requestId();
    }
  };
  dialog.showModal();
}
