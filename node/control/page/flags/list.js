// The list of an environment's objects, with the search. The filters are in the address.

import { afterDialogs } from "../dialog.js";
import { underWay } from "../rollout-state.js";
import { count, list, person, several } from "../words.js";
import { action, stopOf } from "./changes.js";
import { compareAddress } from "./compare.js";
import { openCreate } from "./create.js";
import { announce, audience, button, each, failure, h, icon, oneAtATime, redraw, select, since, tag, write } from "../html.js";
import { isPlainFlag, kindLabel, tabsOf } from "./kinds.js";
import { underWayNote } from "./rollout.js";
import { ownerNotice } from "./owner.js";
import { openReview } from "./review.js";
import { safeValueNote } from "./safe-value.js";
import { listOnly, useNote, usesIn, VERDICTS } from "./use.js";

/** @import {Change} from "./changes.js" */
/** @import {Use} from "./use.js" */
/** @import {Page, Row} from "../types.js" */

/** More than a large screen shows, and few enough to draw at each key. */
const ROWS = 50;

/** The most that the node lists at once. */
const MAX_ROWS = 1_000;

/** @type {Record<string, string>} */
const NONE_YET = {
  flag: "There is no flag yet.",
  segment: "There is no segment yet. A segment names a group of users, such as your staff, for the rules of many flags.",
};

/** @param {Page} page */
export async function listView(page) {
  const { environment, watch, address, signal } = page;
  const showAgain = () => afterDialogs(signal, () => page.go(environment.address()));
  if (!watch.news.release) {
    watch.addEventListener("version", showAgain, { signal });
    const empty = h("div", {}, emptyView(page));
    environment.addEventListener("draft", () => redraw(empty, emptyView(page)), { signal });
    return empty;
  }
  if (page.session.facts.opaque_formats.some((name) => name === watch.news.format)) {
    watch.addEventListener("version", showAgain, { signal });
    return fileView(`${environment.project}/${environment.name}`, watch.news.release.version);
  }
  const canCreate = Boolean(page.session.abilities(watch.news.format));
  /** @type {Record<string, string>} */
  const filters = Object.fromEntries(
    ["search", "role", "kind", "target", "enabled", "use", "order"].map((name) => [name, address.get(name) ?? ""]),
  );
  const all = tabsOf(watch.news.counts, canCreate);
  const chosen = all.find(({ role, kind }) => role === filters.role && kind === filters.kind) ?? all[0];
  const { role } = chosen;
  let limit = ROWS;
  let isNews = false;
  /** @type {Row[]} */
  let rows = [];
  let listing = watch.news;
  /** @type {Map<string, Use>} */
  let uses = new Map();
  const loadUses = oneAtATime(async () => {
    uses = await usesIn(environment);
    showRows();
  });

  const body = h("tbody", { role: "rowgroup" });
  const head = h("tr", { role: "row" });
  const table = h("table", { id: "objects", role: "table", "aria-label": "Flags" }, h("thead", { role: "rowgroup" }, head), body);
  const found = h("span", { id: "found" });
  const problem = h("div");
  const nothing = h("p", { class: "blank" });
  const more = button("Show more", async () => {
    const next = rows.length;
    limit = Math.min(limit + 4 * ROWS, MAX_ROWS);
    await load();
    body.rows[next]?.querySelector("a")?.focus();
  });

  const load = oneAtATime(async () => {
    try {
      // A search covers all tabs.
      const scope = filters.search ? { role: "", kind: "" } : { role, kind: chosen.kind };
      const { use: verdict, ...others } = filters;
      const asked = { ...others, ...scope, order: filters.order || "changed", limit };
      if (verdict && (isNews || uses.size === 0)) await loadUses();
      listing = await (verdict ? listOnly(environment, asked, (id) => uses.get(id)?.verdict === verdict) : environment.list(asked));
    } catch (error) {
      return redraw(problem, failure(error));
    }
    // A colleague's change must not move a row from under the pointer.
    const places = new Map(isNews && body.matches(":hover, :focus-within") ? rows.map(({ id }, index) => [id, index]) : []);
    rows = listing.objects.toSorted((a, b) => (places.get(a.id) ?? MAX_ROWS) - (places.get(b.id) ?? MAX_ROWS));
    const advice = listing.more && limit === MAX_ROWS ? ": search to find the others" : "";
    write(found, listing.more ? `${count(rows.length)} of ${count(listing.total)} results${advice}` : several(rows.length, "result"));
    more.hidden = !listing.more || limit === MAX_ROWS;
    const isFiltered = ["search", "target", "enabled", "use"].some((name) => filters[name]);
    const deleted =
      filters.search && h("a", { href: environment.addressIn("activity.html", { flag: filters.search }) }, "Look for a deleted flag");
    redraw(nothing, isFiltered ? "Nothing matches. Try fewer words, or another filter." : NONE_YET[role], deleted);
    redraw(problem);
    showRows();
  });

  function showRows() {
    const create = () => h("tr", { role: "row" });
    const added = [...environment.draft.values()].filter(({ edit }) => edit?.kind === "create" || edit?.kind === "copy");
    const matches = (/** @type {Change} */ change) => (filters.search ? change.name.includes(filters.search) : change.role === role);
    const unlisted = added.filter((change) => matches(change) && !rows.some((row) => row.id === change.id));
    table.hidden = unlisted.length + rows.length === 0;
    nothing.hidden = !table.hidden;
    each(
      body,
      [...unlisted, ...rows],
      ({ id }) => id,
      create,
      (line, row) => {
        const change = environment.draft.get(row.id);
        const hasKind = "kind" in row && !isPlainFlag(row.kind) && Boolean(filters.search);
        const state = JSON.stringify([
          row,
          hasKind,
          change && action(change),
          watch.news.regions,
          watch.news.queue,
          underWay(watch.rollout, row.id),
        ]);
        if (drawn.get(line) !== state) redraw(line, "digest" in row ? cells(page, row, hasKind) : unpublishedCells(page, row));
        drawn.set(line, state);
        line.toggleAttribute("data-pending", Boolean(change));
        // Apart from its row, because it arrives late, and a press on a switch that is replaced meanwhile would be lost.
        const [use, cell] = [uses.get(row.id), line.querySelector(".used")];
        if (use && cell) redraw(cell, useNote(use));
      },
    );
  }
  /** @type {WeakMap<HTMLElement, string>} */
  const drawn = new WeakMap();

  /** @type {(name: string, value: string) => Promise<void>} */
  async function filter(name, value) {
    filters[name] = value;
    limit = ROWS;
    isNews = false;
    history.replaceState(null, "", environment.address(filters));
    environment.remember("filters", filters);
    showTabs();
    if (name === "order") showHead();
    await load();
    announce(`${found.textContent}.`);
  }

  function showHead() {
    /** @type {(label: string, order: string, direction: string) => HTMLElement} */
    const sortable = (label, order, direction) => {
      const isChosen = filters.order === order;
      const sort = button([label, isChosen && icon("down")], () => filter("order", order), { class: "bare", "data-key": `order ${order}` });
      return h("th", { scope: "col", "aria-sort": isChosen && direction }, sort);
    };
    const gets = h("th", { scope: "col" }, role === "segment" ? "Members" : "Users get");
    redraw(
      head,
      sortable("Name", "name", "ascending"),
      gets,
      sortable("Last change", "", "descending"),
      h("th", { scope: "col" }, "Last use"),
      h("th", { scope: "col" }, "Active"),
    );
  }

  /** @type {(name: string, label: string, all: string, options: {value: string, label: string}[]) => HTMLElement | false} */
  const choice = (name, label, all, options) =>
    (options.length > 1 || filters[name] !== "") &&
    select([{ value: "", label: all }, ...options], filters[name], (value) => filter(name, value), { "aria-label": label });
  const tabs = h("nav", { class: "tabs", "aria-label": "Kinds of objects" });
  function showTabs() {
    const links = tabsOf(watch.news.counts, canCreate).map((tab) => {
      const isChosen = !filters.search && tab.label === chosen.label;
      const href = environment.address({ role: tab.role, kind: tab.kind });
      return h(
        "a",
        { href, "aria-current": isChosen && "page", "data-key": `kind ${tab.label}` },
        tab.label,
        h("span", { class: "count" }, count(tab.count)),
      );
    });
    redraw(tabs, links);
  }
  const search = h("input", {
    id: "search",
    type: "search",
    value: filters.search,
    placeholder: "Search",
    "aria-label": "Search",
    "aria-keyshortcuts": "/",
    autocomplete: "off",
    spellcheck: "false",
    oninput: () => filter("search", search.value.trim()),
  });
  const kind = role === "segment" ? "segment" : "flag";
  const view = h(
    "div",
    { class: "list" },
    h(
      "div",
      { class: "title" },
      h("h1", {}, "Flags"),
      h("div", { class: "search", role: "search" }, icon("search"), search, h("kbd", { "aria-hidden": "true" }, "/")),
      page.siblings.length > 0 && h("a", { class: "button", href: compareAddress(page) }, "Compare"),
      canCreate && button([icon("add"), `New ${kind}`], () => openCreate(page, kind), { class: "main" }),
    ),
    problem,
    ownerNotice(watch.news.owner),
    h(
      "section",
      { class: "panel flush", "aria-label": "Results" },
      h(
        "div",
        { class: "filters" },
        tabs,
        choice(
          "target",
          "Application",
          "All applications",
          watch.news.targets.map((value) => ({ value, label: value })),
        ),
        choice("enabled", "State", "Any state", [
          { value: "true", label: "Active" },
          { value: "false", label: "Off or stopped" },
        ]),
        role === "flag" && choice("use", "Use", "Any use", VERDICTS),
      ),
      table,
      nothing,
      h("p", { class: "row foot" }, found, more),
    ),
  );

  const onKey = (/** @type {KeyboardEvent} */ event) => {
    if (event.key !== "/" || event.ctrlKey || event.metaKey || /** @type {Element} */ (event.target).closest("dialog, select, #search"))
      return;
    event.preventDefault();
    search.focus();
    search.select();
  };
  const onVersion = () => {
    isNews = true;
    showTabs();
    load();
  };
  addEventListener("keydown", onKey, { signal });
  for (const event of ["draft", "sent"]) environment.addEventListener(event, showRows, { signal });
  watch.addEventListener("news", showRows, { signal });
  watch.addEventListener("version", onVersion, { signal });
  environment.remember("filters", filters);
  showTabs();
  showHead();
  await load();
  // The list does not wait for it, because a node that is down delays the answer. Only the filter reports a failure.
  if (role === "flag" && !filters.use) loadUses().catch(() => {});
  return view;
}

/** @type {(page: Page, row: Row | Change, ...marks: import("../html.js").Child[]) => HTMLElement} */
function nameCell({ environment }, row, ...marks) {
  const link = h("a", { href: environment.address({ id: row.id }), "data-key": `open ${row.id}` }, h("bdi", {}, row.name));
  const about = "description" in row && row.description && h("small", {}, row.description);
  return h("th", { scope: "row", role: "rowheader" }, h("div", { class: "name" }, link, marks), about);
}

/** @type {(page: Page, change: Change) => HTMLElement[]} */
const unpublishedCells = (page, change) => [
  nameCell(page, change, tag(action(change), "odd")),
  h("td", { role: "cell", class: "empty", colspan: "4" }, "Not published yet"),
];

/** @type {(page: Page, row: Row, hasKind: boolean) => HTMLElement[]} */
function cells(page, row, hasKind) {
  const { id, name, role, enabled: active, elsewhere, last_change: last } = row;
  const { environment, watch } = page;
  const change = environment.draft.get(id);
  const { regions } = watch.news;
  const pin = stopOf(row.pins) ?? row.pins.at(-1);
  const differs = elsewhere !== null;
  const toggle = h("input", {
    type: "checkbox",
    role: "switch",
    class: "switch",
    // The first click on a switch that differs by region stops the flag, as an incident needs.
    checked: active || differs,
    "aria-label": `${name} is active`,
    "data-key": `switch ${id}`,
    // The switch shows what users get, so it moves only when the change is published.
    onclick: (event) => {
      event.preventDefault();
      const isOn = Boolean(active || differs);
      const label = isOn ? (role === "segment" ? "Switch off" : "Stop for everybody") : "Switch on";
      openReview(page, { title: `${label}: ${name}`, changes: [{ id, name, role, version: watch.version, active: !isOn }] });
    },
  });
  const isStopped = Boolean(stopOf(row.pins));
  const inactive = isStopped ? "Stopped" : "Off";
  const resume = () => openReview(page, { title: `Resume: ${name}`, changes: [{ id, name, role, version: watch.version, resume: true }] });
  const control = isStopped && !differs ? button("Resume", resume, { "aria-label": `Resume ${name}`, "data-key": `switch ${id}` }) : toggle;
  const byRegion =
    differs &&
    h(
      "small",
      { class: "odd" },
      `${active ? "Active" : inactive} in ${list(regions) || "some regions"}, ${elsewhere ? "active" : inactive.toLowerCase()} elsewhere`,
    );
  const isQueued = watch.news.queue.some(({ ids }) => ids.includes(id));
  return [
    nameCell(
      page,
      row,
      hasKind && tag(kindLabel(row)),
      isStopped && !differs && tag("Stopped", "bad"),
      row.fault && tag("Fault", "bad"),
      change && tag(action(change), "odd"),
      isQueued && tag("Pending", "odd"),
      row.needs_stop_value && tag("No safe value"),
    ),
    h(
      "td",
      { role: "cell" },
      row.summary ? audience(row) : h("span", { class: "empty" }, "–"),
      safeValueNote(row),
      row.fault && h("small", { class: "odd", title: row.fault }, row.fault),
      byRegion || (!isStopped && underWayNote(watch.rollout, id)),
      pin && h("small", { class: "pinned", title: pin.text }, icon("pin"), `Pinned by ${person(pin.by)}`, pin.reason && `: ${pin.reason}`),
    ),
    h("td", { role: "cell", class: "last" }, last ? [since(last.time_ms), h("small", { title: last.message }, person(last.author))] : "–"),
    h("td", { role: "cell", class: "used" }),
    h("td", { role: "cell" }, active === null && !differs ? "" : control),
  ];
}

/** @param {Page} page */
function emptyView(page) {
  const { environment, siblings } = page;
  const drafted = [...environment.draft.values()].map(({ id, name }) =>
    h("li", {}, h("a", { href: environment.address({ id }) }, name), " ", tag("Not published yet", "odd")),
  );
  const copies = siblings
    .slice(0, 3)
    .map(({ name }) => h("a", { class: "button", href: environment.address({ from: name }) }, `Copy from ${name}`));
  return h(
    "div",
    { class: "panel blank" },
    h("h1", {}, "No flags yet"),
    h("p", {}, `A new flag in ${environment.name} reaches no user until you give it a rule.`),
    h(
      "div",
      { class: "buttons" },
      button([icon("add"), "New flag"], () => openCreate(page, "flag"), { class: "main" }),
      copies,
    ),
    h("ul", {}, drafted),
  );
}

/**
 * @param {string} at
 * @param {number} version
 */
function fileView(at, version) {
  const command = (/** @type {string} */ verb) => h("code", {}, `meridian ${verb} ${at}`);
  return h(
    "div",
    { class: "panel blank" },
    h("h1", {}, "A text file"),
    h("p", {}, `Applications get version ${version} as it was published. It has no flags to edit here.`),
    h("p", {}, command("get"), " prints it, and ", command("rollback"), " takes its last change back."),
  );
}
