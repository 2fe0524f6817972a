// The entry point of the flags page: chooses the environment, and watches for newer versions.

import { ask, forgetToken, isSignedIn, signOut, token } from "./api.js";
import "./colours.js";
import { announce, find, make, write } from "./dom.js";
import { environment, own, project, query } from "./flags/environment.js";
import { load, showReach, shownVersion } from "./flags/list.js";
import { showAddressed } from "./flags/object.js";
import { resumeInDoubt } from "./flags/review.js";
import { signIn } from "./sign-in.js";
import { list, person, sentence } from "./words.js";

/** The page polls, because a stream would hold one of the listener's few connections. */
const POLL_INTERVAL_MS = 2_000;

function addressOf(name) {
  const [project, environment] = name.split("/");
  return `?${new URLSearchParams({ project, environment })}`;
}

/** Shows the operator and the environments that they may read, and returns those. */
async function showSession() {
  const { operator, may_publish, environments } = await ask("session");
  write(find("operator"), isSignedIn() ? `${operator}${may_publish ? "" : ", may not publish"}` : "");
  write(find("sign"), isSignedIn() ? "Sign out" : "Sign in");
  find("environment").replaceChildren(...environments.map((name) => make("option", {}, name)));
  find("environment").value = `${project}/${environment}`;
  find("environment").hidden = environments.length === 0;
  return environments;
}

async function showPage() {
  const environments = await showSession();
  if (!project || !environment) {
    const first = environments.find((name) => name.startsWith(`${project}/`)) ?? environments[0];
    if (!first) throw new Error("there is no environment yet: ask an administrator to create one");
    return location.replace(addressOf(first));
  }
  document.title = `Flags of ${project}/${environment} – Meridian`;
  find("to-cluster").search = find("to-rollout").search = new URLSearchParams({ project });
  await poll();
  showAddressed();
  resumeInDoubt();
}

async function poll() {
  try {
    if (!document.hidden || !shownVersion()) await showNews();
  } catch (error) {
    write(find("problem"), sentence(error.message));
  }
  setTimeout(poll, POLL_INTERVAL_MS);
}

async function showNews() {
  const { release, regions } = await query({ limit: 1 });
  write(find("problem"), "");
  if (!shownVersion()) await load();
  write(find("rolling-text"), `Version ${release.version} is on its way, and has reached ${list(regions)}.`);
  find("rolling").hidden = regions.length === 0;
  if (release.version === shownVersion()) showReach(regions);
  if (release.version <= Math.max(shownVersion(), own.version)) return;
  const text = `Version ${release.version} is out, by ${person(release.author)}. Your changes are kept.`;
  if (find("newer").hidden) announce(text);
  for (const place of document.querySelectorAll(".newer")) write(place, text);
  find("newer").hidden = false;
}

async function sign() {
  try {
    if (isSignedIn()) await signOut();
    else if (!(await signIn("Sign in"))) return;
    location.reload();
  } catch (error) {
    write(find("problem"), sentence(error.message));
  }
}

find("sign").addEventListener("click", sign);
addEventListener("signed-in", () => showSession().catch(() => {}));
find("environment").addEventListener("change", ({ target }) => location.assign(addressOf(target.value)));
// A closed list changes its value at each key, which would leave the page.
find("environment").addEventListener("keydown", (event) => {
  if (!/^(Arrow.*|\w)$/.test(event.key) || event.ctrlKey || event.metaKey || !event.target.showPicker) return;
  event.preventDefault();
  event.target.showPicker();
});
// The back button restores a page with the choice that left it.
addEventListener("pageshow", () => (find("environment").value = `${project}/${environment}`));

addEventListener("keydown", (event) => {
  if (event.key !== "/" || event.ctrlKey || event.metaKey || event.target.closest("dialog, select, #search")) return;
  event.preventDefault();
  find("search").focus();
  find("search").select();
});

async function start() {
  try {
    await showPage();
  } catch (error) {
    write(find("problem"), error.status === 401 && !isSignedIn() ? "Sign in to see the flags." : sentence(error.message));
    if (error.status !== 401 && error.status !== 403) return setTimeout(start, POLL_INTERVAL_MS);
    if (error.status === 401 && !token()) await signOut().catch(() => {});
    forgetToken();
    if (await signIn("Sign in")) location.reload();
  }
}

start();
