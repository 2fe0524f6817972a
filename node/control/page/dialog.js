// Dialogs and messages. Each dialog names its environment, and says when the node's answers are old.

import { announce, find, h, iconButton, redraw, write } from "./html.js";

/** @import {Child} from "./html.js" */
/** @import {Page} from "./types.js" */

/** Long enough to read two sentences. */
const TOAST_MS = 12_000;

/**
 * @param {{environment: Page["environment"], watch: EventTarget & {doubt: string}}} page
 * @param {string} title
 * @param {...Child} content
 */
export function openDialog({ environment, watch }, title, ...content) {
  const opener = document.activeElement;
  const doubt = h("p", { id: "dialog-doubt", class: "doubt" }, watch.doubt);
  const band = h(
    "div",
    { class: "band" },
    h("p", {}, `${environment.project} / `, h("b", {}, environment.name), environment.isProduction && h("span", {}, "Real users")),
    iconButton("close", "Close", () => dialog.close()),
  );
  const heading = h("h2", { id: "dialog-title", tabindex: "-1", autofocus: true }, title);
  const status = h("p", { class: "unseen", role: "status" });
  const dialog = h(
    "dialog",
    { class: "sheet", "data-production": environment.isProduction, "aria-labelledby": heading.id, "aria-describedby": doubt.id },
    band,
    doubt,
    heading,
    status,
    ...content,
  );
  const showDoubt = () => write(doubt, watch.doubt);
  watch.addEventListener("news", showDoubt);
  dialog.addEventListener("close", () => {
    watch.removeEventListener("news", showDoubt);
    dialog.remove();
    if (!opener?.checkVisibility() && document.activeElement === document.body) find("main").focus();
  });
  document.body.append(dialog);
  dialog.showModal();
  return dialog;
}

/** Runs `work` once no dialog is open, unless the person has left the view. A new view would close the dialog in which they type.
 * @type {(signal: AbortSignal, work: () => unknown) => unknown} */
export function afterDialogs(signal, work) {
  const dialog = document.querySelector("dialog[open]");
  if (dialog) return dialog.addEventListener("close", () => afterDialogs(signal, work), { signal });
  return signal.aborted || work();
}

/**
 * Shows a result above the page, so that no row moves under the pointer.
 * @param {string} text
 * @param {HTMLElement} [link]
 */
export function toast(text, link) {
  const message = h(
    "div",
    { class: "toast" },
    h("p", {}, text, link),
    iconButton("close", "Dismiss", () => message.remove()),
  );
  redraw(find("toasts"), message);
  announce(text);
  setTimeout(() => message.matches(":hover, :focus-within") || message.remove(), TOAST_MS);
}
