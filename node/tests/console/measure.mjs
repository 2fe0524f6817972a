// Measures each screen and the search with 5,000 flags: node/tests/console/run.sh PATH_TO_MERIDIAN --measure

import { start } from "./browser.mjs";
import { fillLarge, FLAGS, SCREENS } from "./large.mjs";

const LOADS = 5;
const SEARCHES = ["c", "checkout", "checkout 49", "team 7", "no such flag", "4999", "price team", "s", "basket 1", "refund"];

const tools = await start(...process.argv.slice(2, 4));

function report(what, times_ms, goal_ms) {
  const sorted = times_ms.map(Math.round).sort((a, b) => a - b);
  console.log(`${what}: median ${sorted[sorted.length >> 1]} ms, first ${Math.round(times_ms[0])} ms, slowest ${sorted.at(-1)} ms (goal: ${goal_ms} ms)`);
}

async function measure() {
  const number = await fillLarge(tools);
  let tab;
  for (const [name, [address, shown]] of Object.entries(SCREENS).reverse()) {
    const loads = [];
    for (let load = 0; load < LOADS; load += 1) {
      // Each tab has an empty cache.
      await tab?.page.close();
      tab = await tools.newTab();
      await tab.visit(address.replace("NUMBER", number));
      const painted = (shown) => document.querySelector(shown) && new Promise((done) => requestAnimationFrame(() => setTimeout(() => done(performance.now()))));
      loads.push(await (await tab.page.waitForFunction(painted, shown)).jsonValue());
    }
    report(`from the address to the painted screen "${name}" with ${FLAGS} flags`, loads, 1_000);
  }

  const searches = [];
  for (const text of SEARCHES) {
    const search = (text) =>
      new Promise((done) => {
        const began = performance.now();
        const said = document.getElementById("said");
        said.textContent = "";
        new MutationObserver(() => requestAnimationFrame(() => setTimeout(() => done(performance.now() - began)))).observe(said, { childList: true });
        Object.assign(document.getElementById("search"), { value: text }).dispatchEvent(new Event("input"));
      });
    searches.push(await tab.page.evaluate(search, text));
  }
  report("from a key to the painted results", searches, 100);
}

await measure().then(() => tools.stop(), tools.stop);
