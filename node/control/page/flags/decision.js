// The form at the end of a review: the pace, the schedule, the reason, and the button that sends the changes.

import { checkbox, h, write } from "../html.js";
import { isStop } from "./changes.js";

/** @import {Outcome} from "../types.js" */
/** @import {Change} from "./changes.js" */
/** @import {Environment} from "./environment.js" */

export class Decision {
  /**
   * @param {Environment} environment
   * @param {{changes: Change[], isDraft: boolean, onChange: () => void, onSubmit: () => void}} review
   */
  constructor(environment, { changes, isDraft, onChange, onSubmit }) {
    this.environment = environment;
    this.isStop = changes.every(isStop);
    this.isRamp = changes.some(({ ramp }) => ramp);
    // A stop skips the stages and the queue too, so the page asks for its reason.
    this.now = h("input", { type: "checkbox", checked: this.isStop, onchange: onChange });
    const about = h(
      "span",
      {},
      "All regions now",
      h("small", {}, "For emergencies: it skips the stages and the queue, and needs a reason."),
    );
    this.nowField = h("label", { class: "box", hidden: true }, this.now, about);

    this.begins = h("input", { type: "datetime-local", onchange: onChange });
    this.ends = h("input", { type: "datetime-local", onchange: onChange });
    const switchesOn = changes.every(({ edit, active }) => !edit && active);
    this.times = h(
      "div",
      { class: "times", hidden: true },
      h("label", { class: "field" }, "Begins", this.begins),
      switchesOn && h("label", { class: "field" }, "Switch off again", this.ends),
      h("small", {}, `In your time zone, ${Intl.DateTimeFormat().resolvedOptions().timeZone}, and up to 30 days ahead.`),
    );
    const onSchedule = () => {
      this.times.hidden = !this.times.hidden;
      onChange();
    };
    const canWait = !changes.some((change) => isStop(change) || change.resume || change.ramp);

    this.reason = h("input", {
      value: isDraft ? environment.recall("reason") : "",
      maxlength: "200",
      pattern: ".*\\S.*",
      autocomplete: "off",
      placeholder: "Your colleagues read it in the history",
      oninput: () => isDraft && environment.remember("reason", this.reason.value),
    });
    this.button = h("button", { id: "publish", class: "main" });
    const onsubmit = (/** @type {Event} */ event) => {
      event.preventDefault();
      onSubmit();
    };
    this.form = h(
      "form",
      { id: "decision", "aria-label": "Publish", onsubmit },
      this.nowField,
      canWait && [checkbox("Schedule for later", { onchange: onSchedule }), this.times],
      h("label", { class: "field" }, "Reason", this.reason),
      this.button,
    );
  }

  get isNow() {
    return this.now.checked;
  }

  /** A stop always goes to all regions, and a ramp is no emergency, so they have no such choice. */
  offerNow() {
    this.nowField.hidden = this.isStop || this.isRamp || !this.environment.rights.may_override;
  }

  /** The fields of the request that say when. */
  get schedule() {
    const time = (/** @type {HTMLInputElement} */ { value }) => (this.times.hidden || !value ? 0 : new Date(value).getTime());
    return { not_before_ms: time(this.begins), until_ms: time(this.ends) };
  }

  /**
   * @param {boolean} isReady Whether the node has found nothing against the changes.
   * @param {Outcome["queued"]} [queued]
   */
  show(isReady, queued) {
    const { name, rights } = this.environment;
    const isScheduled = Object.values(this.schedule).some(Boolean);
    // A schedule without a time must not publish now.
    this.begins.required = !this.times.hidden && !isScheduled;
    this.form.hidden = !isReady && this.nowField.hidden && this.times.hidden;
    this.button.disabled = !isReady;
    this.button.formNoValidate = !rights.may_publish;
    const verb = this.isRamp ? "Start the ramp in" : !this.times.hidden ? "Schedule for" : queued ? "Queue for" : "Publish to";
    const label = queued?.change?.waits_for === "approval" ? "Request approval" : `${verb} ${name}`;
    write(this.button, rights.may_publish ? label : "Sign in to publish");
  }
}
