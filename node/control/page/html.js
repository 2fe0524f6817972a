// The small parts of which the views are made. A text always stays text.

import { announce, draw, make } from "./dom.js";
import { date, escaped, sentence } from "./words.js";

/** @typedef {Node | string | false | null | undefined} Child */
/** @typedef {Record<string, string | boolean | null | undefined | ((event: any) => void)>} Properties */

/**
 * An element. A function is a listener, such as `onclick`. Attributes and children that are false are left out.
 * @template {keyof HTMLElementTagNameMap} Tag
 * @param {Tag} tag
 * @param {Properties} [properties]
 * @param {...(Child | Child[])} children
 * @returns {HTMLElementTagNameMap[Tag]}
 */
export function h(tag, properties = {}, ...children) {
  const element = make(tag, {}, ...children.flat().filter(Boolean));
  for (const [name, value] of Object.entries(properties)) {
    if (typeof value === "function") element.addEventListener(name.slice("on".length), value);
    else if (name === "value") element.value = value ?? "";
    else if (name === "aria-label" && value) element.ariaLabel = escaped(value);
    else if (typeof value === "string" || value) element.setAttribute(name, value === true ? "" : value);
  }
  return element;
}

/** @type {(place: ParentNode, key: string) => HTMLElement | null} */
export const byKey = (place, key) => place.querySelector(`[data-key="${CSS.escape(key)}"]`);

/**
 * @param {Element | null} element
 * @returns {element is HTMLInputElement | HTMLTextAreaElement}
 */
export const isTextField = (element) => element !== null && "selectionStart" in element && element.selectionStart !== null;

/**
 * Replaces the children, and gives the focus and the selection back to the control with the same `data-key`.
 * @param {Element} place
 * @param {...(Child | Child[])} children
 */
export function redraw(place, ...children) {
  const focused = document.activeElement;
  const key = place.contains(focused) && focused?.getAttribute("data-key");
  place.replaceChildren(...h("div", {}, ...children).childNodes);
  const successor = key ? byKey(place, key) : null;
  successor?.focus({ preventScroll: true });
  if (isTextField(focused) && isTextField(successor) && successor.value === focused.value)
    successor.setSelectionRange(focused.selectionStart, focused.selectionEnd);
}

const ICONS = {
  add: "M8 3v10M3 8h10",
  arrow: "M2.5 8h11M9.5 4l4 4-4 4",
  back: "M10 3 5 8l5 5",
  close: "m4 4 8 8M12 4l-8 8",
  down: "m4 6 4 4 4-4",
  no: "M4.5 8h7",
  pin: "M6 2h4v4l2 3H4l2-3zM8 9v5",
  search: "M11.5 7a4.5 4.5 0 1 1-9 0 4.5 4.5 0 0 1 9 0ZM10.5 10.5 14 14",
  stop: "M5.5 2h5L14 5.5v5L10.5 14h-5L2 10.5v-5zM5.5 8h5",
  up: "m4 10 4-4 4 4",
  yes: "m3.5 8.5 3 3 6-7",
};

/** @type {(name: keyof typeof ICONS) => SVGElement} */
export const icon = (name) => draw("svg", { class: "icon", viewBox: "0 0 16 16", "aria-hidden": "true" }, draw("path", { d: ICONS[name] }));

/** @type {(label: Child | Child[], onclick: () => void, more?: Properties) => HTMLButtonElement} */
export const button = (label, onclick, more = {}) => h("button", { type: "button", onclick, ...more }, label);

/** @type {(name: keyof typeof ICONS, label: string, onclick: () => void, more?: Properties) => HTMLButtonElement} */
export const iconButton = (name, label, onclick, more = {}) =>
  button(icon(name), onclick, { class: "bare", "aria-label": label, title: label, ...more });

/**
 * @param {{value: string, label: string}[]} options
 * @param {string} value
 * @param {(value: string) => unknown} choose
 * @param {Properties} more
 */
export function select(options, value, choose, more) {
  // A stored value that the form does not offer must not look like the first option.
  const all = options.some((option) => option.value === value) ? options : [{ value, label: value || "Choose…" }, ...options];
  const children = all.map((option) => h("option", { value: option.value }, option.label));
  return h("select", { value, onchange: (event) => choose(event.target.value), ...more }, children);
}

/** @type {(label: Child | Child[], properties: Properties) => HTMLElement} */
export const checkbox = (label, properties) =>
  h("label", { class: "box" }, h("input", { type: "checkbox", ...properties }), h("span", {}, label));

/** @type {(text: string, tone?: string) => HTMLElement} */
export const tag = (text, tone = "") => h("span", { class: `tag ${tone}` }, text);

/** @type {(environment: {name: string, isProduction: boolean}) => HTMLElement} */
export const environmentTag = ({ name, isProduction }) => tag(name, isProduction ? "production" : "");

/** A text with a button that copies it. A page without TLS has no clipboard, so there the button selects it.
 * @type {(label: string, text: string) => HTMLElement} */
export function copyable(label, text) {
  const shown = h("pre", { tabindex: "0", role: "group", "aria-label": label }, text);
  const copy = async () => {
    getSelection()?.selectAllChildren(shown);
    await navigator.clipboard?.writeText(text);
    announce(navigator.clipboard ? "Copied." : "Selected.");
  };
  const verb = navigator.clipboard ? "Copy" : "Select";
  return h("div", { class: "copyable" }, shown, button(verb, copy, { "aria-label": `${verb}: ${label}` }));
}

/** The node's sentence about who gets what, with a dot for how many users that is.
 * @type {(row: {summary: string, reach?: string | null}) => HTMLElement} */
export const audience = ({ summary, reach }) => h("span", { class: "audience", "data-reach": reach }, h("bdi", {}, summary));

/** @type {(error: unknown) => HTMLElement} */
export const failure = (error) => h("p", { class: "refusal", role: "alert" }, sentence(/** @type {Error} */ (error).message));

/** @type {(name: string) => string} */
export const spaced = (name) => name.replaceAll("_", " ");

/** An id without its type. A mere number keeps it, as in "segment 3".
 * @type {(id: string) => string} */
export const nameOf = (id) => (/^\w+\/\d+$/.test(id) ? id.replace("/", " ") : id.slice(id.indexOf("/") + 1));

const when = new Intl.DateTimeFormat("en-GB", {
  day: "numeric",
  month: "short",
  year: "numeric",
  hour: "2-digit",
  minute: "2-digit",
  timeZoneName: "short",
});

/** A time with its zone, because colleagues elsewhere read the same page.
 * @type {(time_ms: number) => string} */
export const moment = (time_ms) => when.format(time_ms);

/** How long ago something was, with the exact time as its title.
 * @type {(time_ms: number) => HTMLElement} */
export function since(time_ms) {
  const minutes = Math.floor((Date.now() - time_ms) / 60_000);
  const hours = Math.floor(minutes / 60);
  const length = minutes < 60 ? `${minutes} min` : hours < 48 ? `${hours} h` : `${Math.floor(hours / 24)} days`;
  return h("time", { datetime: new Date(time_ms).toISOString(), title: date(time_ms) }, minutes < 1 ? "just now" : `${length} ago`);
}

/**
 * Runs `work` once at a time. Calls that come meanwhile lead to one more run, so that the last answer is the newest.
 * @param {() => Promise<void>} work
 * @returns {() => Promise<void>} Resolves when no run is due.
 */
export function oneAtATime(work) {
  /** @type {Promise<void> | null} */
  let running = null;
  let isDue = false;
  const run = async () => {
    try {
      while (isDue) {
        isDue = false;
        await work();
      }
    } finally {
      running = null;
    }
  };
  return () => {
    isDue = true;
    return (running ??= run());
  };
}

/**
 * Shows each message below the control whose `data-key` is the longest beginning of its field.
 * @param {HTMLElement} form
 * @param {{field?: string, message: string}[]} problems
 * @returns {{message: string}[]} Those without a control.
 */
export function showProblems(form, problems) {
  for (const old of form.querySelectorAll(".problem")) old.remove();
  for (const control of form.querySelectorAll("[aria-invalid]")) {
    control.removeAttribute("aria-invalid");
    control.removeAttribute("aria-describedby");
  }
  return problems.filter(({ field = "", message }, index) => {
    const beginnings = [...field.matchAll(/[.[]|$/g)].map((match) => field.slice(0, match.index)).reverse();
    const control = beginnings.map((key) => byKey(form, key)).find(Boolean);
    if (!control) return true;
    const id = `${form.id}-problem-${index}`;
    control.closest(".holder")?.append(h("p", { class: "problem", id }, sentence(message)));
    if (control.matches("input, select, textarea")) control.setAttribute("aria-invalid", "true");
    control.setAttribute("aria-describedby", id);
    return false;
  });
}
