// What surrounds each view of flags: the environment's bar, the state of its newest version, and the unpublished changes.

import { announce, button, find, h, mark, redraw, select, since, write } from "../html.js";
import { hasTarget } from "../rollout-state.js";
import { count, list, person, several } from "../words.js";
import { openReview } from "./review.js";
import { showWait } from "./rollout.js";

/** @import {Page} from "../types.js" */
/** @import {Environment} from "./environment.js" */

/** More environments get a menu instead of a link each. */
const MAX_LINKS = 5;

/** @param {Page} page */
export function showFrame(page) {
  const { session, environment, watch, signal } = page;
  mark(find("environment"), "production", environment.isProduction ? "yes" : "");
  let version = watch.version;
  let shown = "";

  function showNews() {
    const { release } = watch.news;
    if (release && release.version > Math.max(version, environment.ownVersion))
      announce(`Version ${release.version} is out, by ${person(release.author)}.`);
    version = watch.version;
    showWait(page);
    const status = statusOf(page);
    // An unchanged link keeps the focus.
    if (shown !== status.textContent) redraw(find("status"), status);
    shown = status.textContent;
  }

  function showDraft() {
    for (const place of find("environments").querySelectorAll(".count")) {
      const size = session.at(place.dataset.path)?.unsent.length;
      write(place, size ? count(size) : "");
    }
    const changes = environment.unsent;
    const names = environment.isDraftStored ? changes.map(({ name }) => name).join(", ") : "Too large to survive a reload";
    find("draft").hidden = changes.length === 0;
    write(find("draft").querySelector("b"), several(changes.length, "unpublished change"));
    write(find("draft").querySelector("small"), names);
  }

  function showAll() {
    redraw(find("environments"), environmentChoice(page));
    showDraft();
  }

  const review = button("Review and publish", () => openReview(page), { class: "main", "data-key": "review" });
  redraw(find("draft"), h("p", {}, h("b"), h("small")), review);
  watch.addEventListener("news", showNews, { signal });
  session.addEventListener("change", showAll, { signal });
  for (const other of [environment, ...page.siblings])
    for (const event of ["draft", "sent"]) other.addEventListener(event, showDraft, { signal });
  find("environment").hidden = false;
  showNews();
  showAll();
  find("environments").querySelector("[aria-current]")?.scrollIntoView({ block: "nearest", inline: "nearest" });
}

/** @param {Page} page */
function environmentChoice({ session, environment, address, go }) {
  const all = session.environmentsOf(environment.project);
  /** The same flag or the same search opens in the other environment.
   * @param {string} name */
  const sameIn = (name) =>
    environment.address({ ...Object.fromEntries(new URLSearchParams(location.search)), environment: name, from: null });
  /** @param {Environment} other */
  const link = (other) => {
    const onclick = (/** @type {{currentTarget: HTMLAnchorElement}} */ event) => (event.currentTarget.href = sameIn(other.name));
    const properties = { href: other.address({ id: address.get("id") }), onclick, "aria-current": other === environment && "true" };
    return h("a", properties, other.name, h("span", { class: "count", title: "Unpublished changes", "data-path": other.path }));
  };
  const options = all.map(({ name, unsent }) => ({ value: name, label: unsent.length > 0 ? `${name} (unpublished changes)` : name }));
  return [
    all.length > MAX_LINKS
      ? select(options, environment.name, (name) => go(sameIn(name)), { "aria-label": "Environment", "data-key": "environment" })
      : h("nav", { "aria-label": "Environments" }, all.map(link)),
    environment.isProduction && h("span", { class: "real" }, "Real users"),
  ];
}

/** @param {Page} page */
function statusOf({ environment, watch }) {
  const { release, rollout, regions, queue } = watch.news;
  if (!release) return h("span", {}, "Nothing is published yet");
  const label = `${count(queue.length)} pending${queue.some((it) => it.paused) ? ", paused" : ""}`;
  const waiting = queue.length > 0 && [" · ", h("a", { href: environment.addressIn("pending.html") }, label)];
  if (!rollout) return h("span", {}, `Version ${release.version} by ${person(release.author)}, `, since(release.time_ms), waiting);
  const hasArrived = watch.rollout?.stages.slice(0, watch.rollout.stage).every(hasTarget);
  return h(
    "span",
    { class: "rolling" },
    h("a", { href: environment.addressIn("pending.html", { rollout: rollout.version }) }, `Rollout of version ${rollout.version}`),
    regions.length > 0 && ` ${hasArrived ? "has reached" : "is on its way to"} ${list(regions)}`,
    waiting,
  );
}
