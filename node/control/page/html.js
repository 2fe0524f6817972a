// The small parts of which the views are made, and the only ways to update them. A text always stays text.

import { date, escaped, sentence } from "./words.js";

/** @typedef {Node | string | false | null | undefined} Child */
/** @typedef {Record<string, string | boolean | null | undefined | ((event: any) => void)>} Properties */

/** @type {(text: string) => string} */
const visible = (text) => text.replace(/[^\n\t]+/g, escaped);

/** @type {(children: (Child | Child[])[]) => (Node | string)[]} */
const nodesOf = (children) => children.flat().flatMap((child) => (child ? [typeof child === "string" ? visible(child) : child] : []));

/** @type {<Made extends Element>(element: Made, properties: Properties, children: (Child | Child[])[]) => Made} */
function dress(element, properties, children) {
  element.append(...nodesOf(children));
  for (const [name, value] of Object.entries(properties)) {
    if (typeof value === "function") element.addEventListener(name.slice("on".length), value);
    else if (name === "value") Object.assign(element, { value: value ?? "" });
    else if (name === "aria-label" && value) element.ariaLabel = escaped(String(value));
    else if (typeof value === "string" || value) element.setAttribute(name, value === true ? "" : value);
  }
  return element;
}

/**
 * An element. A function is a listener, such as `onclick`. Attributes and children that are false are left out.
 * @type {<Tag extends keyof HTMLElementTagNameMap>(tag: Tag, properties?: Properties, ...children: (Child | Child[])[]) => HTMLElementTagNameMap[Tag]}
 */
export const h = (tag, properties = {}, ...children) => dress(document.createElement(tag), properties, children);

/** The same for SVG.
 * @type {(tag: string, properties?: Properties, ...children: (Child | Child[])[]) => SVGElement} */
export const draw = (tag, properties = {}, ...children) =>
  dress(document.createElementNS("http://www.w3.org/2000/svg", tag), properties, children);

/** @type {(id: string) => any} */
export const find = (id) => document.getElementById(id);

/** @type {(place: ParentNode, key: string) => HTMLElement | null} */
export const byKey = (place, key) => place.querySelector(`[data-key="${CSS.escape(key)}"]`);

/**
 * @param {Element | null | undefined} element
 * @returns {element is HTMLInputElement | HTMLTextAreaElement}
 */
export const isTextField = (element) => Boolean(element && "selectionStart" in element && element.selectionStart !== null);

/** Leaves unchanged content alone, so that a selection or a screen reader's position survives.
 * @type {(element: Node | null, text: string) => void} */
export function write(element, text) {
  const shown = visible(text);
  if (element && element.textContent !== shown) element.textContent = shown;
}

/** A message of the node, in which backticks enclose commands.
 * @type {(text: string) => (HTMLElement | string)[]} */
export const withCode = (text) => text.split(/`([^`]*)`/).map((part, index) => (index % 2 ? h("code", {}, part) : visible(part)));

/** Writes such a message, unless it is there already.
 * @type {(element: Element, text: string) => void} */
export function writeWithCode(element, text) {
  const parts = h("span", {}, withCode(text));
  if (element.textContent !== parts.textContent) element.replaceChildren(...parts.childNodes);
}

/** Sets a `data-` attribute, or removes it if the value is empty.
 * @type {(element: HTMLElement | SVGElement, name: string, value?: string | false | null) => void} */
export function mark(element, name, value) {
  if (value) element.dataset[name] = value;
  else delete element.dataset[name];
}

/** Tells screen readers a result. A dialog has its own live region, because it makes the page behind it inert.
 * @type {(text: string) => void} */
export const announce = (text) => write(document.querySelector("dialog[open] > [role=status]") ?? find("said"), text);

/** Replaces the children, without disturbing the person: see `undisturbed`.
 * @type {(place: Element, ...children: (Child | Child[])[]) => void} */
export const redraw = (place, ...children) => undisturbed(place, () => place.replaceChildren(...nodesOf(children)));

/** @type {WeakMap<Element, Map<unknown, any>>} */
const childrenByKey = new WeakMap();

/**
 * Gives `place` a child for each item. Unlike `redraw`, it keeps the element of a key that it has shown before.
 * @template Item
 * @template {Element} Made
 * @param {Element} place
 * @param {Item[]} items
 * @param {(item: Item, index: number) => unknown} keyOf
 * @param {(item: Item) => Made} create
 * @param {(child: Made, item: Item) => void} [update]
 */
export function each(place, items, keyOf, create, update) {
  const before = childrenByKey.get(place) ?? new Map();
  const now = new Map();
  items.forEach((item, index) => {
    const key = keyOf(item, index);
    now.set(key, before.get(key) ?? create(item));
    update?.(now.get(key), item);
  });
  childrenByKey.set(place, now);
  undisturbed(place, () => {
    for (const [key, child] of before) if (!now.has(key)) child.remove();
    let next = place.firstElementChild;
    for (const child of now.values()) {
      if (next && child === next) next = next.nextElementSibling;
      else place.insertBefore(child, next);
    }
  });
}

/** The fields in which the person has typed.
 * @type {WeakSet<EventTarget>} */
const typedIn = new WeakSet();
globalThis.document?.addEventListener("input", ({ target }) => target && typedIn.add(target), { capture: true });

/** @type {(control: Element) => string} */
const labelOf = (control) => control.ariaLabel ?? (control.closest("label") ?? control).textContent;

/**
 * Changes the content of `place`, and hands the focus, the typed text and the caret on to the successor of the focused control.
 * That has the same `data-key`, or else the same label. Without one the focus stays at `place`, where the keyboard can continue.
 * @type {(place: Element, change: () => void) => void}
 */
function undisturbed(place, change) {
  const focused = document.activeElement;
  if (!(focused instanceof HTMLElement) || focused === place || !place.contains(focused)) return change();
  const [key, label] = [focused.dataset.key, labelOf(focused)];
  const twins = () =>
    /** @type {HTMLElement[]} */ ([...place.querySelectorAll(focused.tagName)]).filter(
      (it) => it.dataset.key === key && labelOf(it) === label,
    );
  const position = twins().indexOf(focused);
  change();
  if (document.activeElement === focused) return;
  const successor = focused.isConnected ? focused : (twins()[position] ?? (key ? byKey(place, key) : null));
  if (isTextField(focused) && isTextField(successor)) {
    if (typedIn.has(focused)) typedIn.add(Object.assign(successor, { value: focused.value }));
    successor.setSelectionRange(focused.selectionStart, focused.selectionEnd, focused.selectionDirection ?? undefined);
  }
  successor?.focus({ preventScroll: true });
  if (document.activeElement !== successor) focusAround(place);
}

/** Focuses `place`, or the nearest element around it that can be seen.
 * @param {Element} place */
function focusAround(place) {
  if (!(place instanceof HTMLElement) || !place.checkVisibility()) return void (place.parentElement && focusAround(place.parentElement));
  if (!place.hasAttribute("tabindex")) {
    place.tabIndex = -1;
    place.addEventListener("blur", () => place.removeAttribute("tabindex"), { once: true });
  }
  place.focus({ preventScroll: true });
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

/** @param {number} time_ms */
function age(time_ms) {
  const minutes = Math.floor((Date.now() - time_ms) / 60_000);
  const hours = Math.floor(minutes / 60);
  const length = minutes < 60 ? `${minutes} min` : hours < 48 ? `${hours} h` : `${Math.floor(hours / 24)} days`;
  return minutes < 1 ? "just now" : `${length} ago`;
}

/** How long ago something was, with the exact time as its title. `refreshAges` keeps it current.
 * @type {(time_ms: number) => HTMLElement} */
export const since = (time_ms) =>
  h("time", { datetime: new Date(time_ms).toISOString(), title: date(time_ms), "data-age": true }, age(time_ms));

export function refreshAges() {
  for (const time of document.querySelectorAll("time")) if ("age" in time.dataset) write(time, age(Date.parse(time.dateTime)));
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
