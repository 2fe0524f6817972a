// What surrounds each view: the environment's bar, the state of its newest version, and the unpublished changes.

import { announce, find, mark, write } from "../dom.js";
import { hasTarget } from "../rollout-state.js";
import { count, list, person, several } from "../words.js";
import { button, h, redraw, select, since } from "./html.js";
import { openQueue } from "./queue.js";
import { openReview } from "./review.js";
import { showWait } from "./rollout.js";

/** @import {Environment} from "./environment.js" */
/** @import {Page} from "./types.js" */

/**
 * @param {Page} page
 * @param {Environment[]} all
 * @param {() => void} signInAgain
 */
export function showFrame(page, all, signInAgain) {
  const { environment, watch, signal } = page;
  mark(document.documentElement, "production", environment.isProduction ? "yes" : "");
  find("to-cluster").search = new URLSearchParams({ project: environment.project });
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
    if (shown === `${watch.doubt}${status.textContent}`) return;
    shown = `${watch.doubt}${status.textContent}`;
    redraw(find("status"), status);
    write(find("doubt-text"), watch.doubt);
    // Once, because the age in it changes at each poll.
    if (watch.doubt && find("doubt").hidden) announce(watch.doubt);
    find("doubt").hidden = !watch.doubt;
    find("sign-again").hidden = watch.error?.status !== 401;
  }

  function showDraft() {
    showPlaces(page, all);
    const changes = [...environment.draft.values()];
    const names = environment.isDraftStored ? changes.map(({ name }) => name).join(", ") : "Too large to survive a reload";
    const review = button("Review and publish", () => openReview(page), { class: "main", "data-key": "review" });
    find("draft").hidden = changes.length === 0;
    // A click that ends an edit must find the same button when the mouse is released.
    if (!find("draft").firstChild) redraw(find("draft"), h("p", {}, h("b"), h("small")), review);
    write(find("draft").querySelector("b"), several(changes.length, "unpublished change"));
    write(find("draft").querySelector("small"), names);
  }

  find("sign-again").onclick = signInAgain;
  find("draft").replaceChildren();
  find("places").replaceChildren();
  watch.addEventListener("news", showNews, { signal });
  for (const other of [environment, ...page.siblings]) other.addEventListener("draft", showDraft, { signal });
  showNews();
  showDraft();
  find("environment").hidden = false;
}

/**
 * @param {Page} page
 * @param {Environment[]} all
 */
function showPlaces({ environment, address, go }, all) {
  const own = all.filter(({ project }) => project === environment.project);
  // Changes go from the left to the right.
  own.sort((a, b) => Number(a.isProduction) - Number(b.isProduction));
  if (!find("places").firstChild) {
    const projects = [...new Set(all.map(({ project }) => project))].map((project) => ({ value: project, label: project }));
    const choose = select(projects, environment.project, (project) => go(`?${new URLSearchParams({ project })}`), {
      "aria-label": "Project",
      "data-key": "project",
    });
    const links = own.map((other) => {
      // The same flag or the same search opens in the other environment.
      const href = () =>
        other.address({ ...Object.fromEntries(new URLSearchParams(location.search)), environment: other.name, from: null });
      const renew = (/** @type {{currentTarget: HTMLAnchorElement}} */ event) => (event.currentTarget.href = href());
      const properties = {
        href: other.address({ id: address.get("id") }),
        onclick: renew,
        "aria-current": other === environment && "true",
      };
      return h("a", properties, other.name, h("span", { class: "count", title: "Unpublished changes" }));
    });
    redraw(find("places"), choose, h("nav", { "aria-label": "Environments" }, links));
    const current = links[own.indexOf(environment)];
    if (environment.isProduction) current.after(h("span", { class: "real" }, "Real users"));
    current.scrollIntoView({ block: "nearest", inline: "nearest" });
  }
  const counts = find("places").querySelectorAll(".count");
  own.forEach(({ draft }, index) => write(counts[index], draft.size > 0 ? count(draft.size) : ""));
}

/** @param {Page} page */
function statusOf(page) {
  const { environment, watch } = page;
  const { release, rollout, regions, queue } = watch.news;
  if (!release) return h("span", {}, "Nothing is published yet");
  const queued = queue.flatMap(({ ids }) => ids).length;
  const label = `${count(queued)} queued${queue.some((it) => it.paused) ? ", paused" : ""}`;
  const waiting = queued > 0 && [" · ", button(label, () => openQueue(page), { class: "bare", "data-key": "queue" })];
  if (!rollout) return h("span", {}, `Version ${release.version} by ${person(release.author)}, `, since(release.time_ms), waiting);
  const hasArrived = watch.rollout?.stages.slice(0, watch.rollout.stage).every(hasTarget);
  const href = `./?${new URLSearchParams({ project: environment.project })}`;
  return h(
    "span",
    { class: "rolling" },
    h("a", { href }, `Rollout of version ${rollout.version}`),
    regions.length > 0 && ` ${hasArrived ? "has reached" : "is on its way to"} ${list(regions)}`,
    waiting,
  );
}
