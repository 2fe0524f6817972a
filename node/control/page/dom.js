// The tables of the cluster's page.
// @ts-nocheck

import { each, h as make, mark, write, writeWithCode } from "./html.js";

export { announce, draw, each, find, h as make, mark, withCode, write, writeWithCode } from "./html.js";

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
