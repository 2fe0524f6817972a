// Shows a new key once, beside the code that connects an SDK, and waits for its first client.

import { openDialog } from "../dialog.js";
import { button, copyable, failure, h, oneAtATime, redraw, select, write } from "../html.js";
import { sentence } from "../words.js";
import { snippets } from "./snippets.js";

/** @import {Environment} from "../flags/environment.js" */
/** @import {ProjectVisit} from "../types.js" */

/**
 * @param {ProjectVisit} visit
 * @param {Environment} environment
 * @param {{id: string, secret: string, label: string, kind: string, targets: string[], warnings: string[]}} key
 */
export async function showNewKey({ project }, environment, { id, secret, label, kind, targets, warnings }) {
  const code = h("div", { class: "stack" });
  const status = h("p", { class: "connection", role: "status" }, "Waiting for the first client…");
  const dialog = openDialog(
    { environment, watch: project },
    `The key ${label}`,
    h("p", {}, "Copy it now. Meridian keeps only its hash, so it cannot show it again."),
    copyable("SDK key", secret),
    ...warnings.map((warning) => h("p", { class: "notice" }, sentence(warning))),
    code,
    h(
      "div",
      { class: "row" },
      status,
      button("Done", () => dialog.close()),
    ),
  );
  dialog.classList.add("wide");

  const askForUse = oneAtATime(async () => {
    const keys = (await environment.keys().catch(() => null))?.keys;
    if (!keys?.some((key) => key.id === id && key.last_used_at_ms)) return;
    write(status, "The first client has connected.");
    status.classList.add("good");
  });
  project.addEventListener("answer", askForUse);
  dialog.addEventListener("close", () => project.removeEventListener("answer", askForUse));

  try {
    const [{ addresses }, { format, objects }] = await Promise.all([
      environment.keys(),
      environment.list({ role: "flag", target: targets[0], order: "changed" }),
    ]);
    // Only a flag that is on or off has a reach.
    const flag = objects.find(({ reach }) => reach)?.name ?? "my_flag";
    const all = snippets({ ...addresses, secret, flag, format, path: environment.path, isPublic: kind === "public" });
    const text = h("div", { class: "stack" });
    /** @param {string} title */
    function show(title) {
      const { code, agent } = all[title];
      const hint = agent
        ? "Start this agent on the application's machine, with the cluster's ca.pem. The code connects to it."
        : "The code has the address of this node. In production, use that of your agent, edge or balancer.";
      redraw(text, h("small", {}, hint), agent && copyable("Agent", agent), copyable("Code", code));
    }
    const titles = Object.keys(all);
    if (titles.length === 0) return;
    show(titles[0]);
    const choice = select(
      titles.map((title) => ({ value: title, label: title })),
      titles[0],
      show,
      {},
    );
    redraw(code, h("label", { class: "switched" }, "Connect with", choice), text);
  } catch (error) {
    redraw(code, failure(error));
  }
}
