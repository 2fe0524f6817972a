// Shows a page of the manual that the node embeds. It needs no token and no quorum.

import "./colours.js";
import { failure, find, h } from "./html.js";
import { render } from "./markdown.js";

const name = new URLSearchParams(location.search).get("page") || "troubleshooting.md";

try {
  const response = await fetch(`../runbooks/${encodeURIComponent(name)}`);
  if (!response.ok) throw new Error("this node has no such page");
  find("runbook").append(...render(await response.text(), name));
  document.title = `${document.querySelector("h1")?.textContent} – Meridian`;
  if (location.hash) find(location.hash.slice(1))?.scrollIntoView();
} catch (error) {
  find("runbook").append(h("h1", {}, "Runbook"), failure(error));
}
