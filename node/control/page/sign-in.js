// The form with which a person signs in, at an issuer or with an operator token.

import { ask } from "./api.js";
import { button, h, redraw, write } from "./html.js";
import { forgetToken, keepToken } from "./storage.js";
import { sentence } from "./words.js";

const NO_QUORUM =
  "This node reaches no majority of the voters, and a sign-in needs one. Open the console of another region, or paste your team's spare operator token. ";

/**
 * A button for each issuer. It leaves the page, and the issuer sends the browser back to it.
 * @param {(error: unknown) => void} refuse
 */
function issuerButtons(refuse) {
  const place = h("div", { class: "issuers", hidden: true });
  const outage = h("p", { class: "refusal", tabindex: "-1" }, NO_QUORUM, h("a", { href: "../runbooks/quorum-lost.md" }, "Runbook"));
  /** @param {string} issuer */
  async function start(issuer) {
    // The page may have been open for hours.
    outage.hidden = !(await ask("issuers")).quorum_lost;
    if (!outage.hidden) return outage.focus();
    const started = await ask("sign-in", { body: JSON.stringify({ issuer, page: location.href }), secret: null });
    forgetToken();
    location.assign(started.location);
  }
  /** @param {{issuers: string[], quorum_lost: boolean}} answer */
  function show({ issuers, quorum_lost }) {
    outage.hidden = !quorum_lost;
    const buttons = issuers.map((issuer) => button(`Sign in with ${issuer}`, () => start(issuer).catch(refuse), { class: "main" }));
    redraw(place, outage, buttons);
    place.hidden = issuers.length === 0;
  }
  ask("issuers").then(show, () => {});
  return place;
}

/**
 * @param {{heading: HTMLElement, why?: string, cancel?: HTMLElement}} parts
 * @param {() => void} onSignedIn
 */
export function signInForm({ heading, why = "", cancel }, onSignedIn) {
  const field = h("input", { type: "password", autocomplete: "off", required: true, "aria-describedby": "token-help" });
  const refusal = h("p", { class: "refusal", role: "alert" }, why);
  const refuse = (/** @type {unknown} */ error) => write(refusal, sentence(/** @type {Error} */ (error).message));
  async function onsubmit(/** @type {Event} */ event) {
    event.preventDefault();
    const secret = field.value.trim();
    try {
      // The browser cannot send such a header, and would report a lost connection.
      if (/[^!-~]/.test(secret)) throw new Error("a token has no spaces, curly quotes or accents: paste the token alone");
      await ask("session", { secret });
      keepToken(secret);
      onSignedIn();
    } catch (error) {
      refuse(error);
      field.select();
    }
  }
  return h(
    "form",
    { class: "stack", "aria-label": heading.textContent, onsubmit },
    heading,
    issuerButtons(refuse),
    h("label", { class: "field" }, "Operator token", field),
    h("small", { id: "token-help" }, "An administrator of Meridian gives you a token. It stays in this tab."),
    refusal,
    h("div", { class: "buttons" }, h("button", { class: "main" }, "Sign in"), cancel),
  );
}

/** Resolves to whether the person gave a token that the node knows.
 * @type {(title: string) => Promise<boolean>} */
export function signInDialog(title) {
  const form = signInForm({ heading: h("h2", {}, title), cancel: button("Cancel", () => dialog.close()) }, () => dialog.close("known"));
  const dialog = h("dialog", { class: "narrow", "aria-label": title }, form);
  document.body.append(dialog);
  dialog.showModal();
  return new Promise((resolve) => {
    dialog.addEventListener("close", () => {
      dialog.remove();
      resolve(dialog.returnValue === "known");
    });
  });
}
