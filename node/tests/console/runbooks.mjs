// The manual's pages in the browser.

import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";

export async function testRunbooks({ cluster, newTab, step }) {
  step("an alert's address opens as a page, and each link of each page has its target");
  const { page, press, control, inspect } = await newTab();
  await page.goto(`http://${cluster.admin["eu-west"]}/runbooks/MeridianRolloutHeld.md`);
  await control("columnheader", "Action").waitFor();
  await inspect("runbook");
  await press("held", "link");
  await page.getByRole("heading", { level: 1, name: "guards" }).waitFor();

  await page.goto(`http://${cluster.admin["eu-west"]}/runbooks/`);
  await page.waitForURL(/page=troubleshooting/);

  const folders = [".", "adr", "guide", "operations", "operations/alerts", "reference", "tasks"];
  const pages = await page.evaluate(renderAll, folders.flatMap(filesIn));
  const targets = new Set(pages.flatMap(({ name, ids }) => [`?page=${name}`, ...ids.map((id) => `?page=${name}#${id}`)]));
  const links = pages.flatMap(({ name, links }) => links.map((link) => (link.startsWith("#") ? `?page=${name}${link}` : link)));
  assert(links.length > 100, "the pages have links");
  assert.deepEqual(pages.flatMap(({ prose }) => prose.match(/.{0,30}(\]\(|`|\*\*|\|-).{0,30}/g) ?? []), [], "Markdown is left");
  assert.deepEqual(links.filter((link) => !targets.has(link)), []);
  await page.close();
}

function filesIn(folder) {
  const directory = new URL(`../../../docs/${folder}/`, import.meta.url);
  const names = readdirSync(directory).filter((name) => name.endsWith(".md") && name !== "README.md");
  return names.map((name) => ({ name, text: readFileSync(new URL(name, directory), "utf8") }));
}

/** Runs in the browser. */
async function renderAll(files) {
  const { render } = await import(new URL("markdown.js", location.href));
  const pages = [];
  for (const { name, text } of files) {
    const root = document.createElement("div");
    root.append(...render(text, name));
    const all = (selector, attribute) => [...root.querySelectorAll(selector)].map((it) => it.getAttribute(attribute));
    root.querySelectorAll("pre, code").forEach((code) => code.remove());
    pages.push({ name, ids: all("[id]", "id"), links: all("a:not([href^=http])", "href"), prose: root.textContent });
  }
  return pages;
}
