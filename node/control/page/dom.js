// DOM helpers. Data always becomes text here, never markup.
// @ts-nocheck

import { escaped } from "./words.js";

const SVG = "http://www.w3.org/2000/svg";

/** @type {(id: string) => any} */
export const find = (id) => document.getElementById(id);

/** An element with these attributes and children; texts are children too. */
export function make(name, attributes = {}, ...children) {
  return dress(document.createElement(name), attributes, children);
}

/** The same for SVG. */
export function draw(name, attributes = {}, ...children) {
  return dress(document.createElementNS(SVG, name), attributes, children);
}

const visible = (text) => text.replace(/[^\n\t]+/g, escaped);

function dress(element, attributes, children) {
  for (const [name, value] of Object.entries(attributes)) element.setAttribute(name, value);
  element.append(...children.map((child) => (typeof child === "string" ? visible(child) : child)));
  return element;
}

/** Leaves unchanged content alone, so that a selection or a screen reader's position survives. */
export function write(element, text) {
  const shown = visible(text);
  if (element.textContent !== shown) element.textContent = shown;
}

/** Tells screen readers a result. A dialog has its own live region, because it makes the page behind it inert. */
export function announce(text) {
  write(document.querySelector("dialog[open] > [role=status]") ?? find("said"), text);
}

/** A message of the node, in which backticks enclose commands. */
export const withCode = (text) => text.split(/`([^`]*)`/).map((part, index) => (index % 2 ? make("code", {}, part) : visible(part)));

/** Writes such a message, unless it is there already. */
export function writeWithCode(element, text) {
  const parts = make("span", {}, ...withCode(text));
  if (element.textContent !== parts.textContent) element.replaceChildren(...parts.childNodes);
}

export function mark(element, name, value) {
  if (value) element.dataset[name] = value;
  else delete element.dataset[name];
}

const kept = new WeakMap();

/** Reconciles the children of `parent` with `items`, and reuses elements by key. */
export function each(parent, items, keyOf, create, update) {
  const before = kept.get(parent) ?? new Map();
  const now = new Map();
  items.forEach((item, index) => {
    const key = keyOf(item, index);
    const child = before.get(key) ?? create(item);
    now.set(key, child);
    update(child, item);
  });
  for (const [key, child] of before) if (!now.has(key)) child.remove();
  let place = parent.firstElementChild;
  for (const child of now.values()) {
    if (child === place) place = place.nextElementSibling;
    else parent.insertBefore(child, place);
  }
  kept.set(parent, now);
}

/**
 * Fills a table with a row for each item. A column has a `label`, and `of(item)`, which returns a text or
 * an object with `note`, `tone` and `link`. Its `kind` is `right` for numbers, or `wide` for a full line on a phone.
 * A `lively` column lights up when it changes. ARIA roles are explicit, because a phone shows rows as cards.
 */
export function fill(table, columns, items, keyOf) {
  if (!table.tHead) {
    table.setAttribute("role", "table");
    table.append(make("thead", { role: "rowgroup" }, make("tr", { role: "row" })), make("tbody", { role: "rowgroup" }));
  }
  table.hidden = items.length === 0;
  const header = (column) => make("th", { scope: "col", role: "columnheader", class: column.kind ?? "" });
  each(table.tHead.rows[0], columns, ({ label }) => label, header, (cell, { label }) => write(cell, label));
  const row = () => make("tr", { role: "row" });
  each(table.tBodies[0], items, keyOf, row, (row, item) => {
    const cell = (column) => {
      const attributes = { "data-label": column.label, class: column.kind ?? "" };
      return column === columns[0]
        ? make("th", { scope: "row", role: "rowheader", ...attributes })
        : make("td", { role: "cell", ...attributes });
    };
    each(row, columns, ({ label }) => label, cell, (cell, column) => say(cell, column.of(item), column.lively));
  });
}

function say(cell, said, isLively) {
  const { text, note, tone, link } = typeof said === "string" ? { text: said } : said;
  if (!cell.firstElementChild) cell.append(make(link ? "a" : "span"));
  if (link) cell.firstElementChild.href = link;
  const old = cell.firstElementChild.textContent;
  if (isLively && !tone && old && old !== text && !matchMedia("(prefers-reduced-motion: reduce)").matches) {
    cell.animate([{ background: "var(--tint)" }, { background: "transparent" }], 2_000);
  }
  write(cell.firstElementChild, text);
  if (note && !cell.lastElementChild.matches("small")) cell.append(make("small"));
  if (cell.lastElementChild.matches("small")) writeWithCode(cell.lastElementChild, note ?? "");
  mark(cell, "tone", tone);
}
