// The bars that stay at the top of every place for as long as their cause lasts.

import { announce, button, each, find, h, mark, write } from "./html.js";

/** @typedef {{text: string, tone?: "odd", dismiss?: () => void}} Alert */

/** @type {Map<string, Alert[]>} */
const bySource = new Map();

/** Replaces the alerts of one source.
 * @type {(source: string, alerts: Alert[]) => void} */
export function showAlerts(source, alerts) {
  // Once, because an age in the text changes at each poll.
  if (alerts.length > (bySource.get(source)?.length ?? 0)) announce(alerts.map(({ text }) => text).join(" "));
  bySource.set(source, alerts);
  draw();
}

export function clearAlerts() {
  bySource.clear();
  draw();
}

function draw() {
  /** @typedef {Alert & {source: string, key: string}} Line */
  const lines = [...bySource].flatMap(([source, alerts]) =>
    alerts.map((alert, index) => ({ ...alert, source, key: `${source} ${index}` })),
  );
  const create = (/** @type {Line} */ { source, dismiss }) =>
    h("p", { class: "doubt", "data-source": source }, h("span"), dismiss && button("Dismiss", dismiss));
  const update = (/** @type {HTMLElement} */ bar, /** @type {Line} */ { text, tone }) => {
    write(bar.children[0], text);
    mark(bar, "tone", tone);
  };
  each(find("alerts"), lines, (/** @type {Line} */ { key }) => key, create, update);
}
