// The place Activity: who changed what and when, in all environments of a project. The search is in the address.

import { activityItem, pendingMark, searchActivity } from "./activity-rows.js";
import { withQuery } from "./api.js";
import { announce, button, failure, h, redraw, select } from "./html.js";
import { several } from "./words.js";

/** @import {ProjectVisit, Shown} from "./types.js" */

const FILTERS = ["environment", "flag", "author", "message", "since", "until"];

/** A page of the node can be short or empty, so the view asks on until it has so many rows. */
const ROWS = 25;

/** The node searches after this pause in the typing. */
const TYPING_PAUSE_MS = 200;

const MINUTE_MS = 60_000;

/** The local date and time, as fields take them, from an address that has UTC.
 * @param {string} utc */
function localParts(utc) {
  const time = new Date(utc);
  if (Number.isNaN(time.getTime())) return [];
  return new Date(time.getTime() - time.getTimezoneOffset() * MINUTE_MS).toISOString().slice(0, 16).split("T");
}

/** @type {(visit: ProjectVisit) => Promise<Shown>} */
export async function activityPlace({ session, project, address, signal }) {
  const filters = Object.fromEntries(FILTERS.map((name) => [name, address.get(name) ?? ""]));
  const list = h("ol", { class: "history", "aria-label": "Activity" });
  const foot = h("div", { class: "row foot" });
  /** Counts searches, because an earlier one may be answered later. */
  let searches = 0;
  let isPaged = false;
  let typing = 0;

  /**
   * Resolves when the node's first page is shown.
   * @param {number | null} from Null begins at the newest record.
   * @param {number} wanted The number of rows at which it stops asking.
   */
  async function load(from = null, wanted = ROWS) {
    const turn = ++searches;
    const { since, until, ...texts } = filters;
    const times = { since_ms: Date.parse(since), until_ms: Date.parse(until) + MINUTE_MS - 1 };
    const page = await searchActivity(project.name, { ...texts, ...times, from }).catch((/** @type {Error} */ error) => error);
    if (turn !== searches || signal.aborted) return;
    // Also after a failure, because the old rows would stand under the new search.
    if (!from) list.replaceChildren();
    const again = button("Try again", () => load(from, wanted), { "data-key": "older" });
    if (page instanceof Error) return redraw(foot, failure(page), again);
    list.append(...page.rows.map((row) => activityItem(session, project.name, row)));
    const shown = list.children.length;
    isPaged = wanted > ROWS;
    const older = { tabindex: "-1", "data-key": "older" };
    if (page.next && shown < wanted) {
      redraw(foot, h("small", older, "Searching older changes…"));
      return void load(page.next, wanted);
    }
    const none = FILTERS.some((name) => filters[name]) ? "Nothing matches in the audit log." : "Nothing has happened yet.";
    const end = shown > 0 ? h("small", older, "There are no older changes.") : h("p", { class: "blank" }, none);
    redraw(foot, page.next ? button("Show older changes", () => load(page.next, shown + ROWS), { "data-key": "older" }) : end);
    announce(`${several(shown, "change")}.`);
  }

  /** @type {(name: string, value: string) => void} */
  function filter(name, value) {
    filters[name] = value;
    history.replaceState(null, "", withQuery("activity.html", { project: project.name, ...filters }));
    clearTimeout(typing);
    typing = setTimeout(() => load(), TYPING_PAUSE_MS);
  }
  /** @type {(name: string, label: string) => HTMLElement} */
  const text = (name, label) => {
    const oninput = () => filter(name, input.value.trim());
    const input = h("input", { type: "search", value: filters[name], autocomplete: "off", spellcheck: "false", oninput });
    return h("label", { class: "field" }, label, input);
  };
  /** Two fields, because one for both has no value until the person has typed a time too.
   * @type {(name: string, label: string, defaultTime: string) => HTMLElement} */
  const period = (name, label, defaultTime) => {
    const oninput = () => filter(name, day.value && new Date(`${day.value}T${time.value || defaultTime}`).toISOString());
    const [shownDay, shownTime] = localParts(filters[name]);
    const day = h("input", { type: "date", max: "9999-12-31", "aria-label": `${label}, day`, value: shownDay, oninput });
    const time = h("input", { type: "time", "aria-label": `${label}, time`, value: shownTime === defaultTime ? "" : shownTime, oninput });
    return h("fieldset", { class: "field period" }, h("legend", {}, label), h("div", {}, day, time));
  };
  const environments = [
    { value: "", label: "All" },
    ...session.environmentsOf(project.name).map(({ name }) => ({ value: name, label: name })),
  ];
  const environment = select(environments, filters.environment, (name) => filter("environment", name), {});
  const fields = [
    text("flag", "Flag"),
    text("author", "Author"),
    text("message", "Message"),
    h("label", { class: "field" }, "Environment", environment),
    period("since", "From", "00:00"),
    period("until", "Until", "23:59"),
  ];
  const form = h("div", { class: "activity-filters", role: "search" }, fields);

  const marks = () => project.news.environments.map(pendingMark).join();
  let known = marks();
  const onNews = () => {
    // Older pages stay, because the person is reading them.
    if (known !== "" && known !== marks() && !isPaged && !list.matches(":focus-within")) load();
    known = marks();
  };
  project.addEventListener("answer", onNews, { signal });
  await load();
  const results = h("section", { class: "panel flush", "aria-label": "Results" }, list, foot);
  return { view: h("div", {}, h("div", { class: "title" }, h("h1", {}, "Activity")), form, results) };
}
