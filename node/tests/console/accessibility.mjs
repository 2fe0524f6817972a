// Checks a page with axe-core, and that it fits its window.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";

const AXE = readFileSync(process.env.AXE, "utf8");

/** All rules of WCAG 2.2 AA, and axe's best practices. */
export async function axeFindsNothing(page) {
  if (!(await page.evaluate("'axe' in window"))) await page.evaluate(AXE);
  const { violations, passes } = await page.evaluate(async () => {
    await Promise.all(document.getAnimations().map(({ finished }) => finished));
    const { violations, passes } = await axe.run({ resultTypes: ["violations"], preload: false, rules: { "target-size": { enabled: true } } });
    return { violations, passes: passes.length };
  });
  assert(passes > 10, "the page is there");
  assert.deepEqual(violations.flatMap(({ id, nodes }) => nodes.map(({ html, failureSummary }) => `${id}: ${html}: ${failureSummary}`)), []);
}

/** Neither the page nor an open dialog scrolls sideways. */
export async function everythingFits(page) {
  const wide = await page.$$eval("html, dialog[open]", (all) => all.filter((it) => it.scrollWidth > it.clientWidth).map((it) => it.tagName));
  assert.deepEqual(wide, [], "wider than the window");
}
