// The tables of the cluster's page. ARIA roles are explicit, because a phone shows rows as cards.

import { each, h, mark, write, writeWithCode } from "./html.js";

/** @typedef {string | {text: string, note?: string, tone?: string, link?: string}} Cell */

/**
 * @template Item
 * @typedef {object} Column
 * @property {string} label
 * @property {(item: Item) => Cell} of
 * @property {"right" | "wide"} [kind] `right` is for numbers, and `wide` takes a full line on a phone.
 * @property {boolean} [lively] It lights up when it changes.
 */

/** Updates a table, with a row for each item.
 * @type {<Item>(table: HTMLTableElement, columns: Column<Item>[], items: Item[], keyOf: (item: Item) => unknown) => void} */
export function fill(table, columns, items, keyOf) {
  if (!table.tHead) {
    table.setAttribute("role", "table");
    table.append(h("thead", { role: "rowgroup" }, h("tr", { role: "row" })), h("tbody", { role: "rowgroup" }));
  }
  table.hidden = items.length === 0;
  const labelOf = (/** @type {{label: string}} */ { label }) => label;
  each(table.rows[0], columns, labelOf, ({ label, kind }) => h("th", { scope: "col", role: "columnheader", class: kind }, label));
  const blankRow = () => h("tr", { role: "row" });
  /** @param {(typeof columns)[0]} column */
  const blankCell = (column) => {
    const common = { "data-label": column.label, class: column.kind };
    return column === columns[0] ? h("th", { scope: "row", role: "rowheader", ...common }) : h("td", { role: "cell", ...common });
  };
  each(table.tBodies[0], items, keyOf, blankRow, (row, item) =>
    each(row, columns, labelOf, blankCell, (cell, column) => showCell(cell, column.of(item), column.lively)),
  );
}

/** @type {(cell: HTMLElement, content: Cell, isLively?: boolean) => void} */
function showCell(cell, content, isLively) {
  const { text, note, tone, link } = typeof content === "string" ? { text: content } : content;
  const main = cell.firstElementChild ?? cell.appendChild(h(link ? "a" : "span"));
  if (link) main.setAttribute("href", link);
  if (isLively && !tone && main.textContent && main.textContent !== text && !matchMedia("(prefers-reduced-motion: reduce)").matches) {
    cell.animate([{ background: "var(--tint)" }, { background: "transparent" }], 2_000);
  }
  write(main, text);
  const small = main.nextElementSibling ?? (note && cell.appendChild(h("small")));
  if (small) writeWithCode(small, note ?? "");
  mark(cell, "tone", tone);
}
