// The entry point of the flags page: signs the person in, and shows the view that the address names.

import { ask, forgetToken, isSignedIn, signOut, token } from "./api.js";
import "./colours.js";
import { find, write } from "./dom.js";
import { compareView } from "./flags/compare.js";
import { Environment } from "./flags/environment.js";
import { flagView } from "./flags/flag.js";
import { showFrame } from "./flags/frame.js";
import { button, byKey, failure, h, isTextField, redraw } from "./flags/html.js";
import { listView } from "./flags/list.js";
import { resumeInDoubt } from "./flags/review.js";
import { Watch } from "./flags/watch.js";
import { signIn } from "./sign-in.js";

/** @import {Page, Refusal, Session} from "./flags/types.js" */

const RETRY_AFTER_MS = 2_000;

/** @returns {Promise<Session>} */
async function showSession() {
  const session = await ask("session");
  write(find("operator"), isSignedIn() ? `${session.operator}${session.may_publish ? "" : ", may not publish"}` : "");
  write(find("sign"), isSignedIn() ? "Sign out" : "Sign in");
  return session;
}

async function signInAgain() {
  // An ended session would keep an open console from being read.
  if (!token()) await signOut().catch(() => {});
  forgetToken();
  if (await signIn("Sign in")) location.reload();
}

/** @param {Session} session */
function route(session) {
  const all = session.environments.map((path) => new Environment(path));
  let leaving = new AbortController();

  async function show() {
    leaving.abort();
    const { signal } = (leaving = new AbortController());
    const address = new URLSearchParams(location.search);
    try {
      const environment = addressed(all, address);
      if (!address.has("environment")) history.replaceState(null, "", environment.address());
      const watch = new Watch(environment, await environment.list({ limit: 1 }), signal);
      const siblings = all.filter((other) => other.project === environment.project && other !== environment);
      /** @type {Page} */
      const page = { session, environment, siblings, watch, address, signal, go };
      const view = await (address.has("id") ? flagView : address.has("from") ? compareView : listView)(page);
      if (signal.aborted) return;
      // Both change at once, so that no flag stands under the colour of another environment.
      showFrame(page, all, signInAgain);
      redraw(find("view"), view);
      document.title = `${view.querySelector("h1")?.textContent} in ${environment.path} – Meridian`;
      resumeInDoubt(page);
    } catch (error) {
      if (signal.aborted) return;
      find("environment").hidden = find("rollout").hidden = find("draft").hidden = true;
      showFailure(/** @type {Refusal} */ (error), () => signal.aborted || show());
    }
  }

  /** @param {string} address */
  async function go(address) {
    const key = document.activeElement?.getAttribute("data-key");
    history.pushState(null, "", address);
    await show();
    // The person has begun to type while the node answered.
    if (isTextField(document.activeElement)) return;
    const kept = key && byKey(document, key);
    if (!kept) scrollTo(0, 0);
    (kept || find("main")).focus({ preventScroll: true });
  }

  addEventListener("signed-in", async () => Object.assign(session, await showSession().catch(() => null)));
  addEventListener("popstate", show);
  addEventListener("click", (event) => {
    const link = /** @type {Element} */ (event.target).closest("a[href^='?']");
    if (!link || event.ctrlKey || event.metaKey || event.shiftKey) return;
    event.preventDefault();
    go(link.getAttribute("href") ?? "");
  });
  show();
}

/**
 * Without a name in the address, the page opens an environment that is not production, if there is one.
 * @param {Environment[]} all
 * @param {URLSearchParams} address
 */
function addressed(all, address) {
  const project = address.get("project") ?? all[0]?.project;
  const name = address.get("environment");
  const own = all.filter((it) => it.project === project);
  const found = name ? own.find((it) => it.name === name) : (own.find((it) => !it.isProduction) ?? own[0]);
  if (found) return found;
  const message = name
    ? `there is no environment ${project}/${name} that you may read`
    : "there is no environment yet: ask an administrator to create one";
  throw Object.assign(new Error(message), { status: 404 });
}

/**
 * @param {Refusal} error
 * @param {() => unknown} retry
 */
function showFailure(error, retry) {
  const needsSignIn = error.status === 401 || error.status === 403;
  const why = error.status === 401 && !isSignedIn() ? h("p", {}, "Sign in to see the flags.") : failure(error);
  const way = needsSignIn
    ? button("Sign in", signInAgain, { class: "main" })
    : error.status === 404 && h("a", { href: "flags.html" }, "Open another environment");
  redraw(find("view"), h("div", { class: "panel blank" }, h("h1", {}, "Flags"), why, way));
  if (needsSignIn) signInAgain();
  else if (!error.status || error.status >= 500) setTimeout(retry, RETRY_AFTER_MS);
}

function start() {
  showSession().then(route, (error) => showFailure(error, start));
}

find("sign").addEventListener("click", async () => {
  try {
    if (isSignedIn()) await signOut();
    else if (!(await signIn("Sign in"))) return;
    location.reload();
  } catch (error) {
    find("view").prepend(failure(error));
  }
});
// A fragment in the address would load the view again.
find("skip").addEventListener("click", (/** @type {Event} */ event) => {
  event.preventDefault();
  find("main").focus();
});
start();
