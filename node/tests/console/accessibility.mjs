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

/** The same on a phone whose owner has doubled the size of all text. Nothing else grows, unlike with a zoom. */
export async function largeTextFits(page, screenshot) {
  const viewport = page.viewportSize();
  await page.setViewportSize({ width: 360, height: 800 });
  // A style sheet, so that it also holds for what the page draws meanwhile.
  const sheet = await page.evaluateHandle(() => {
    const sheet = new CSSStyleSheet();
    const doubled = (rule) => {
      if (rule.media) return `@media ${rule.conditionText} { ${[...rule.cssRules].map(doubled).join("")} }`;
      const size = rule.style?.fontSize;
      return size ? `${rule.selectorText} { font-size: ${/px/.test(size) ? `calc(2 * ${size})` : size}; }` : "";
    };
    sheet.replaceSync([...document.styleSheets].flatMap(({ cssRules }) => [...cssRules].map(doubled)).join(""));
    document.adoptedStyleSheets = [sheet];
    return sheet;
  });
  if (screenshot) await page.screenshot({ path: screenshot, fullPage: !(await page.locator("dialog[open]").count()) });
  await everythingFits(page);
  await sheet.evaluate((sheet) => sheet.replaceSync(""));
  await page.setViewportSize(viewport);
}
