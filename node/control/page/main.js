// The entry point of the console: signs the person in, and shows the place that the address names.

import { activityPlace } from "./activity.js";
import { clearAlerts, showAlerts } from "./alerts.js";
import { ask, isSignedIn, signOut, withQuery } from "./api.js";
import { clusterPlace } from "./cluster-view.js";
import "./colours.js";
import { doubts, settler } from "./commit.js";
import { confirm } from "./confirm.js";
import { afterDialogs } from "./dialog.js";
import { flagsPlace } from "./flags/place.js";
import { clearHeader, showHeader } from "./header.js";
import { button, byKey, failure, find, h, isTextField, redraw, refreshAges } from "./html.js";
import { pendingPlace } from "./pending/place.js";
import { ProjectWatch } from "./project-watch.js";
import { Session } from "./session.js";
import { settingsPlace } from "./settings/place.js";
import { noProject } from "./settings/projects.js";
import { signInForm } from "./sign-in.js";
import { forgetAll, forgetToken, recall, remember, token } from "./storage.js";
import { sentence } from "./words.js";

/** @import {ProjectVisit, Refusal, Shown, Visit} from "./types.js" */

/** The places of a project, by their file names. The cluster's name is empty.
 * @type {Record<string, (visit: ProjectVisit) => Promise<Shown>>} */
const PLACES = { "flags.html": flagsPlace, "pending.html": pendingPlace, "activity.html": activityPlace, "settings.html": settingsPlace };

const RETRY_AFTER_MS = 2_000;

/** New environments and changed rights appear after this time. */
const SESSION_INTERVAL_MS = 10_000;

/** Ages are in whole minutes. */
const AGES_INTERVAL_MS = 10_000;

const OPEN = "You are signed out, but this console is open: anybody who reaches it can read all flags without signing in.";

const session = new Session();
const settleDoubts = settler(session);
let leaving = new AbortController();
let leavingProject = new AbortController();
/** @type {ProjectWatch | null} */
let project = null;
let isSignedOut = false;
let shownSubject = "";

/** @type {(url: URL | Location) => string} */
const placeOf = ({ pathname }) => pathname.slice(pathname.lastIndexOf("/") + 1);

/** Ends all that belongs to the last view. */
function leave() {
  leaving.abort();
  leaving = new AbortController();
  for (const dialog of document.querySelectorAll("dialog")) dialog.close();
}

/** @param {HTMLElement} view */
function replaceView(view) {
  for (const id of ["environment", "rollout", "draft"]) find(id).hidden = true;
  const address = new URLSearchParams(location.search);
  const subject = JSON.stringify(["project", "environment", "id"].map((name) => address.get(name)));
  // Another flag has fields with the same keys, and must not get what the person has typed.
  if (subject !== shownSubject) find("view").querySelector(":is(input, textarea):focus")?.blur();
  shownSubject = subject;
  redraw(find("view"), view);
}

/** @param {string | null} name */
function watchProject(name) {
  if ((project?.name ?? null) === name) return;
  leavingProject.abort();
  leavingProject = new AbortController();
  project = name ? new ProjectWatch(session, name, leavingProject.signal) : null;
}

/** @type {(address: URLSearchParams, isCluster: boolean) => Promise<void>} */
async function chooseProject(address, isCluster) {
  const asked = address.get("project");
  const path = address.has("environment") && `${asked}/${address.get("environment")}`;
  if (session.principal === null || (asked && !session.project(asked)) || (path && !session.at(path))) {
    // A node in trouble may be unable to answer this, and the cluster's page then says why.
    await session.load().catch((/** @type {Refusal} */ error) => (isCluster && error.status !== 403) || Promise.reject(error));
  }
  const known = asked ? session.project(asked) : (session.project(recall("project")) ?? session.facts.projects[0]);
  watchProject(isSignedOut ? null : (known?.name ?? null));
  if (known) remember("project", known.name);
  // The address can then be sent to a colleague.
  if (known && !asked)
    history.replaceState(null, "", withQuery(location.pathname, { project: known.name, ...Object.fromEntries(address) }));
  if (!known && asked && !isCluster) throw Object.assign(new Error(`there is no project ${asked} that you may read`), { status: 404 });
}

async function show() {
  if (isSignedOut) return;
  leave();
  const { signal } = leaving;
  const place = placeOf(location);
  const address = new URLSearchParams(location.search);
  /** @type {Visit} */
  const visit = { session, project: null, address, signal, go };
  /** @type {Shown} */
  let shown;
  try {
    await chooseProject(address, place === "");
    if (signal.aborted) return;
    visit.project = project;
    if (place === "") shown = clusterPlace(visit);
    else shown = project ? await PLACES[place]({ ...visit, project }) : { view: noProject(visit) };
  } catch (error) {
    if (signal.aborted) return;
    const { status = 500 } = /** @type {Refusal} */ (error);
    if (status >= 500) setTimeout(() => afterDialogs(signal, show), RETRY_AFTER_MS);
    const way = status === 404 && h("a", { href: "flags.html" }, "Open the flags");
    shown = {
      view: h("div", { class: "panel blank" }, h("h1", {}, status === 404 ? "Not found" : "This cannot be shown"), failure(error), way),
    };
  }
  if (signal.aborted) return;
  // All changes at once, so that no flag stands under the name or the colour of another environment.
  showHeader(visit, place);
  replaceView(shown.view);
  document.title = `${[shown.view.querySelector("h1")?.textContent, shown.where ?? project?.name].filter(Boolean).join(" in ")} – Meridian`;
  // The cluster's page has its own account of the node.
  const poller = place === "" ? null : (shown.watch ?? project);
  const showDoubt = () => showAlerts("node", poller?.doubt ? [{ text: poller.doubt }] : []);
  poller?.addEventListener("news", showDoubt, { signal });
  showDoubt();
  shown.onShown?.();
  if (session.principal !== null) settleDoubts();
}

/** @param {string} address */
async function go(address) {
  const key = document.activeElement?.getAttribute("data-key");
  const isSame = new URL(address, location.href).href === location.href;
  history[isSame ? "replaceState" : "pushState"](null, "", address);
  await show();
  // The person has begun to type while the node answered, or the view has opened a dialog.
  if (isTextField(document.activeElement) || document.querySelector("dialog[open]")) return;
  const kept = key && byKey(document, key);
  if (!kept) scrollTo(0, 0);
  (kept || find("main")).focus({ preventScroll: true });
}

/** Removes all that the page has shown, because the next person at this screen may not be allowed to see it.
 * @type {(why: string, cancel?: HTMLElement) => void} */
function askForSignIn(why, cancel) {
  isSignedOut = true;
  leave();
  watchProject(null);
  clearHeader();
  clearAlerts();
  for (const id of ["toasts", "notices", "said", "environments", "status", "draft"]) redraw(find(id));
  for (const part of find("rollout").querySelectorAll("b, span")) redraw(part);
  const form = signInForm({ heading: h("h1", {}, "Sign in to Meridian"), why, cancel }, () => location.reload());
  replaceView(h("div", { id: "sign-in", class: "panel" }, form));
  document.title = "Sign in – Meridian";
  form.querySelector("input")?.focus();
}

addEventListener("signed-out", (event) => {
  if (isSignedOut) return;
  const why = isSignedIn() ? `Your sign-in has ended: ${/** @type {CustomEvent<Refusal>} */ (event).detail.message}.` : "";
  // An ended session would keep an open console from being read.
  if (token()) forgetToken();
  else signOut().catch(() => {});
  askForSignIn(why);
});

async function endSession() {
  askForSignIn("");
  forgetAll();
  try {
    await signOut();
  } catch (error) {
    return askForSignIn(sentence(/** @type {Error} */ (error).message));
  }
  // A reload of an open console would show all data again, as if the sign-out had failed.
  await ask("session", { secret: null }).then(
    () =>
      askForSignIn(
        OPEN,
        button("Continue without signing in", () => location.reload()),
      ),
    () => location.reload(),
  );
}

find("sign").addEventListener("click", async () => {
  if (!isSignedIn()) return (await session.signInAgain("Sign in")) && show();
  const [doubt] = doubts();
  if (!doubt) return endSession();
  const effect = `${doubt.what} has been sent, and may still be made. If you sign out now, look for its outcome in Activity.`;
  confirm({ title: "Sign out before the cluster has answered", label: "Sign out", effect, isDanger: true, send: async () => endSession });
});

addEventListener("click", (event) => {
  const link = /** @type {Element} */ (event.target).closest("a");
  if (!link || event.defaultPrevented || event.ctrlKey || event.metaKey || event.shiftKey) return;
  const url = new URL(link.href);
  const place = placeOf(url);
  if (new URL(".", url).href !== new URL(".", location.href).href || !(place === "" || Object.hasOwn(PLACES, place))) return;
  event.preventDefault();
  // A fragment in the address would load the view again.
  if (link.id === "skip") find("main").focus();
  else go(url.href);
});

addEventListener("popstate", show);
// The browser would otherwise bring a page back from its memory, with the data of a person who has signed out since.
addEventListener("pageshow", ({ persisted }) => persisted && location.reload());

const isActive = () => !isSignedOut && !document.hidden;
setInterval(() => isActive() && session.load().catch(() => {}), SESSION_INTERVAL_MS);
setInterval(() => isActive() && session.principal !== null && settleDoubts(), RETRY_AFTER_MS);
setInterval(refreshAges, AGES_INTERVAL_MS);
show();
