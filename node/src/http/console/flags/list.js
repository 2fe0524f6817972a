// The search and the table of objects. All rows are of one version, so that none moves under the pointer.

import { announce, each, find, make, mark, named, write } from "../dom.js";
import { count, date, escaped, person, sentence, several } from "../words.js";
import { draft, showSwitch } from "./draft.js";
import { addressOf, query } from "./environment.js";

const ROWS = 200;

/** The search waits this long for the next key. */
const TYPING_PAUSE_MS = 150;

const filters = find("filters");
const rows = find("objects").tBodies[0];

let shown = { objects: [] };
/** Counts requests, because an earlier one may be answered later. */
let loads = 0;

export const shownVersion = () => shown.release?.version ?? 0;

/** Follows the rollout of the shown version, which has reached `regions`. None means all. */
export function showReach(regions) {
  if (String(regions) === String(shown.regions)) return;
  shown.regions = regions;
  if (regions.length === 0) for (const object of shown.objects) object.elsewhere = null;
  showRows();
}

export const kindName = (kind) => escaped(kind.replaceAll("_", " "));

export const linkTo = (id) => make("a", { href: addressOf(id), "data-object": "" }, named(id));

/** Focuses the row of an object, or else the search. */
export function focusRow(id) {
  const row = rows.children[shown.objects.findIndex((object) => object.id === id)];
  (row?.querySelector("a") ?? find("search")).focus();
}

/** Shows the first rows of the newest version, or with `isMore` the next rows of the shown one. */
export async function load(isMore = false) {
  const turn = ++loads;
  const chosen = Object.fromEntries([...new FormData(filters)].filter(([, value]) => value !== ""));
  const asked = isMore ? { ...shown.asked, after: shown.objects.at(-1).id, version: shownVersion() } : { ...chosen, contains: find("search").value.trim(), limit: ROWS };
  const answer = await query(asked).catch((error) => write(find("problem"), sentence(error.message)));
  if (!answer || turn !== loads) return;
  shown = { ...answer, asked, objects: [...(isMore ? shown.objects : []), ...answer.objects] };
  showRows();
  showSummary();
  if (isMore) return focusRow(answer.objects[0].id);
  find("newer").hidden = true;
  for (const place of document.querySelectorAll(".newer")) write(place, "");
}

function showSummary() {
  const { release, objects, more, total, kinds, targets } = shown;
  write(find("release"), `Version ${release.version} by ${person(release.author)}, ${date(release.time_ms)}`);
  write(find("found"), more ? `${count(objects.length)} of ${count(total)} results` : several(objects.length, "result"));
  showOptions(filters.elements.kind, kinds, kindName);
  showOptions(filters.elements.target, targets, escaped);
  find("more").hidden = !more;
  find("objects").hidden = objects.length === 0;
  find("workspace").hidden = false;
}

function showOptions(select, values, nameOf) {
  const option = (value) => make("option", { value }, value ? nameOf(value) : "All");
  each(select, [...new Set(["", ...values, select.value])], String, option, () => {});
}

function showRows() {
  const cell = (label, kind = "") => make("td", { role: "cell", "data-label": label, class: kind });
  const create = ({ id }) => {
    const name = make("th", { scope: "row", role: "rowheader" }, linkTo(id), " ", make("small"));
    return make("tr", { role: "row" }, name, cell("Switch"), cell("Kind"), cell("Targets"), cell("Referred to by", "right"));
  };
  each(rows, shown.objects, ({ id }) => id, create, (row, object) => {
    const [name, toggle, kind, targets, referrers] = row.cells;
    const pending = draft.has(object.id) ? "not published" : "";
    mark(row, "pending", pending);
    write(name.lastChild, pending);
    showSwitch(toggle, object, shownVersion(), shown.regions);
    write(kind, kindName(object.kind));
    targets.replaceChildren(...object.targets.flatMap((target) => [", ", named(target)]).slice(1));
    write(referrers, object.referrers ? count(object.referrers) : "");
  });
}

async function search() {
  await load();
  announce(`${find("found").textContent} in version ${shownVersion()}.`);
}

let typing = 0;
filters.addEventListener("input", () => {
  clearTimeout(typing);
  typing = setTimeout(search, TYPING_PAUSE_MS);
});
filters.addEventListener("submit", (event) => event.preventDefault());
find("more").addEventListener("click", () => load(true));
find("refresh").addEventListener("click", () => {
  find("main").focus();
  search();
});
addEventListener("draft", showRows);
