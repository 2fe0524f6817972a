// Checks accessible names, colour contrast and reflow.

import assert from "node:assert/strict";

/** Roles that need an accessible name. */
const NAMED = ["button", "combobox", "textbox", "searchbox", "checkbox", "dialog", "link", "table", "region", "image", "form"];

export async function everythingHasAName(page) {
  const session = await page.context().newCDPSession(page);
  const { nodes } = await session.send("Accessibility.getFullAXTree");
  const seen = nodes.filter(({ ignored, role }) => !ignored && NAMED.includes(role?.value));
  assert(seen.length > 3, "the page is there");
  const nameless = seen.filter(({ name }) => !name?.value);
  assert.deepEqual(nameless.map(({ role }) => role.value), [], "without a name");
}

/** Neither the page nor an open dialog scrolls sideways. */
export async function everythingFits(page) {
  const wide = await page.$$eval("html, dialog[open]", (all) => all.filter((it) => it.scrollWidth > it.clientWidth).map((it) => it.tagName));
  assert.deepEqual(wide, [], "wider than the window");
}

/** WCAG 2.2 AA: 4.5 to 1, or 3 to 1 for large text. */
export async function everythingCanBeRead(page) {
  const faint = await page.evaluate(async () => {
    await Promise.all(document.getAnimations().map(({ finished }) => finished));
    const canvas = new OffscreenCanvas(1, 1).getContext("2d", { willReadFrequently: true });
    const paint = (colours) => {
      canvas.clearRect(0, 0, 1, 1);
      for (const colour of colours) {
        canvas.fillStyle = colour;
        canvas.fillRect(0, 0, 1, 1);
      }
      return [...canvas.getImageData(0, 0, 1, 1).data].slice(0, 3);
    };
    const light = (rgb) => {
      const [r, g, b] = rgb.map((part) => part / 255).map((part) => (part <= 0.04045 ? part / 12.92 : ((part + 0.055) / 1.055) ** 2.4));
      return 0.2126 * r + 0.7152 * g + 0.0722 * b;
    };
    const behind = (element) => {
      const colours = [];
      for (let at = element; at; at = at.parentElement) colours.unshift(getComputedStyle(at).backgroundColor);
      return colours;
    };
    const isText = (element) => [...element.childNodes].some((node) => node.nodeType === Node.TEXT_NODE && node.data.trim());
    const shown = [...document.body.querySelectorAll("*")].filter((element) => element.checkVisibility() && isText(element));
    return shown.flatMap((element) => {
      const { color, fill, fontSize, fontWeight } = getComputedStyle(element);
      const ground = behind(element);
      const ink = element instanceof SVGElement ? fill : color;
      const [dark, bright] = [light(paint(ground)), light(paint([...ground, ink]))].sort((a, b) => a - b);
      const ratio = (bright + 0.05) / (dark + 0.05);
      const isLarge = parseFloat(fontSize) >= 24 || (parseFloat(fontSize) >= 18.7 && fontWeight >= 700);
      return ratio < (isLarge ? 3 : 4.5) ? [`${element.textContent.trim().slice(0, 40)}: ${ratio.toFixed(2)}`] : [];
    });
  });
  assert.deepEqual(faint, [], "too faint to be read");
}
