// Turns the Markdown that the manual uses into elements. No text becomes markup.

import { h } from "./html.js";

const FENCE = "```";
const HEADING = /^(#+) (.*)/;
const ITEM = /^(?:-|(\d+)\.) /;
const INLINE =
  /`(?<code>[^`]+)`|!?\[(?<label>(?:`[^`]+`|[^[\]`])+)\]\((?<target>[^)\s]+)\)|\*\*(?<strong>.+?)\*\*|\*(?<emphasis>\w[^*]*)\*/g;

/** The pages that a node embeds, by their file names alone. */
const EMBEDDED = /^\/docs\/(?!proof\/)(?:.*\/)?(?!README)([^/]+\.md)$/;
/** The pages that are in `docs` itself. */
const TOP_LEVEL = /^(?:[A-Z]+|chaos|faq|internals|limitations|performance|releases|releasing|simulation|testing)\.md$/;

/**
 * @param {string} text
 * @param {string} page Its file name, for relative links.
 * @returns {HTMLElement[]}
 */
export function render(text, page) {
  const lines = text.split("\n");
  /** Removes the first line, and the next ones that belong to it.
   * @type {(belongs: (line: string) => boolean) => string[]} */
  const take = (belongs) => {
    const end = lines.findIndex((line, index) => index > 0 && !belongs(line));
    return lines.splice(0, end < 0 ? lines.length : end);
  };
  const blocks = [];
  while (lines.length > 0) {
    const [first] = lines;
    if (first.trim() === "" || first.startsWith("<!--")) {
      lines.shift();
    } else if (first.startsWith(FENCE)) {
      const [, ...code] = take((line) => line !== FENCE);
      lines.shift();
      blocks.push(h("pre", {}, code.join("\n")));
    } else if (HEADING.test(first)) {
      lines.shift();
      blocks.push(heading(first, page));
    } else if (first.startsWith("|")) {
      const rows = take((line) => line.startsWith("|"));
      blocks.push(table(rows, page));
    } else if (ITEM.test(first)) {
      const items = take((line) => line === "" || line.startsWith(" ") || ITEM.test(line));
      blocks.push(list(items.join("\n"), page));
    } else {
      const paragraph = take((line) => line !== "" && !line.startsWith(FENCE) && !line.startsWith("- "));
      blocks.push(h("p", {}, inline(paragraph.join(" "), page)));
    }
  }
  return blocks;
}

/** Has the id that GitHub gives it, because the manual's links use those.
 * @type {(line: string, page: string) => HTMLElement} */
function heading(line, page) {
  const [, marks, text] = HEADING.exec(line) ?? [];
  // A `bdi` breaks anywhere, which the name of an alert needs on a phone.
  const element = h(marks === "#" ? "h1" : marks === "##" ? "h2" : "h3", {}, h("bdi", {}, inline(text, page)));
  const words = element.textContent.toLowerCase().replace(/[^\w -]/g, "");
  element.id = words.replaceAll(" ", "-");
  return element;
}

/** @type {(text: string, page: string) => HTMLElement} */
function list(text, page) {
  const items = text.split(/\n(?=\S)/).map((item) => {
    const width = item.indexOf(" ") + 1;
    return h("li", {}, render(item.slice(width).replaceAll(`\n${" ".repeat(width)}`, "\n"), page));
  });
  const start = ITEM.exec(text)?.[1];
  return h(start ? "ol" : "ul", { start }, items);
}

/** @type {(lines: string[], page: string) => HTMLElement} */
function table(lines, page) {
  const [head, , ...rows] = lines.map((line) => line.split(/(?<!\\)\|/).slice(1, -1));
  /** @type {(cell: string) => (Node | string)[]} */
  const content = (cell) => inline(cell.trim().replaceAll("\\|", "|"), page);
  const titles = head.map((title) => h("th", { scope: "col" }, content(title)));
  /** @type {(text: string, index: number) => HTMLElement} */
  const cell = (text, index) => h("td", { class: "wide", "data-label": titles[index]?.textContent }, content(text));
  const body = rows.map((row) => h("tr", {}, row.map(cell)));
  return h("table", {}, h("thead", {}, h("tr", {}, titles)), h("tbody", {}, body));
}

/** @type {(text: string, page: string) => (Node | string)[]} */
function inline(text, page) {
  const parts = [];
  let end = 0;
  for (const match of text.matchAll(INLINE)) {
    const { code, label, target, strong, emphasis } = match.groups ?? {};
    parts.push(text.slice(end, match.index));
    if (code) parts.push(h("code", {}, code));
    else if (label) parts.push(link(inline(label, page), target, page));
    else parts.push(h(strong ? "strong" : "em", {}, inline(strong ?? emphasis, page)));
    end = match.index + match[0].length;
  }
  return [...parts, text.slice(end)];
}

/** A file that the node lacks gets its path in the source instead of a dead link.
 * @type {(label: (Node | string)[], target: string, page: string) => HTMLElement} */
function link(label, target, page) {
  if (/^(https?:|#)/.test(target)) return h("a", { href: target }, label);
  // Only the depth of the folder matters, and each alert's name begins so.
  const folder = TOP_LEVEL.test(page) ? "" : page.startsWith("Meridian") ? "operations/alerts/" : "operations/";
  const { pathname, hash } = new URL(target, `file:///docs/${folder}`);
  const [, name] = EMBEDDED.exec(pathname) ?? [];
  if (name) return h("a", { href: `?page=${name}${hash}` }, label);
  return h("span", {}, label, " ", h("small", {}, `(${target.includes("/") ? pathname.slice(1) : target} in the source)`));
}
