// The dialog in which a person confirms one step, such as an approval, an abort or a revocation.

import { SENT } from "./commit.js";
import { button, h, write } from "./html.js";

/** @import {Child} from "./html.js" */
/** @import {Refusal} from "./types.js" */

/**
 * @typedef {object} Step
 * @property {string} title
 * @property {string} label Of the button.
 * @property {string} [effect] What will happen.
 * @property {(Child | Child[])[]} [content]
 * @property {boolean} [isDanger]
 * @property {"required" | "optional"} [reason] Whether the dialog asks for one.
 * @property {Promise<unknown>} [ready] Until then, the content may gain something that the person has to tick.
 * @property {(reason: string) => Promise<(() => unknown) | void>} send Returns what to do once the dialog is closed.
 */

/** @param {Step} step */
export function confirm({ title, label, effect, content = [], isDanger, reason: needsReason, ready, send }) {
  const reason = h("input", {
    required: needsReason === "required",
    maxlength: "200",
    pattern: ".*\\S.*",
    autocomplete: "off",
    placeholder: "It goes into the audit log",
  });
  const refusal = h("p", { class: "refusal", role: "alert" });
  const submit = h("button", { class: isDanger ? "main danger" : "main" }, label);
  const cancel = button("Cancel", () => dialog.close());
  const progress = h("p", { class: "empty", hidden: true }, SENT);

  /** @param {boolean} isSent */
  function showSent(isSent) {
    progress.hidden = !isSent;
    // A disabled button would lose the focus.
    submit.ariaDisabled = String(isSent);
    write(cancel, isSent ? "Close" : "Cancel");
  }

  async function onsubmit(/** @type {Event} */ event) {
    event.preventDefault();
    await ready;
    if (!progress.hidden || !dialog.open || !form.reportValidity()) return;
    showSent(true);
    write(refusal, "");
    try {
      const next = await send(reason.value.trim());
      dialog.close();
      await next?.();
    } catch (error) {
      const { message, fact = message, inDoubt } = /** @type {Refusal} */ (error);
      // The bar at the top of the page then follows the outcome.
      if (inDoubt) return dialog.close();
      write(refusal, `Nothing was changed: ${fact}.`);
      showSent(false);
    }
  }

  const form = h(
    "form",
    { "aria-labelledby": "step-title", onsubmit },
    h("h2", { id: "step-title" }, title),
    effect && h("p", { id: "step-effect" }, effect),
    ...content,
    needsReason && h("label", { class: "field" }, needsReason === "required" ? "Reason" : "Reason (optional)", reason),
    refusal,
    progress,
    h("div", { class: "buttons" }, submit, cancel),
  );
  const described = { "aria-labelledby": "step-title", "aria-describedby": effect && "step-effect" };
  const dialog = h("dialog", { class: "narrow", ...described, onclose: () => dialog.remove() }, form);
  document.body.append(dialog);
  dialog.showModal();
  return dialog;
}
