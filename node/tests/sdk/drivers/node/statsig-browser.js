// Statsig's client for pages, alone or under its React bindings. Neither is a module that a page can import, so they are bundled.
const { buildSync } = require("esbuild");
const inBrowser = require("./browser.js");

const contents = `
  export { StatsigClient } from "@statsig/js-client";
  export { StatsigProvider, useStatsigClient } from "@statsig/react-bindings";
  export { createElement } from "react";
  export { flushSync } from "react-dom";
  export { createRoot } from "react-dom/client";`;
const modules = process.env.NODE_PATH;
buildSync({ stdin: { contents, resolveDir: modules }, bundle: true, format: "esm", outfile: `${modules}/statsig-page.js` });

module.exports = inBrowser({ statsig: "/statsig-page.js" }, async (start) => {
  const { StatsigClient, StatsigProvider, useStatsigClient, createElement, flushSync, createRoot } = await import("statsig");
  const GET = { gate: "getFeatureGate", config: "getDynamicConfig", layer: "getLayer" };
  const networkConfig = { api: `http://${start.address}/v1` };
  const options = { networkConfig, environment: { tier: "staging" }, logLevel: 0, loggingIntervalMs: 1_000 };
  const client = new StatsigClient(start.key, {}, options);
  await client.initializeAsync();

  // With React, the values come from the hook of the last render.
  let source = client;
  if (start.transport === "react") {
    const Page = () => void (source = useStatsigClient());
    source = undefined;
    const root = createRoot(document.createElement("main"));
    flushSync(() => root.render(createElement(StatsigProvider, { client }, createElement(Page))));
  }

  // The client does not poll by itself. A poll must not overlap with a change of the user.
  let last = Promise.resolve();
  // Above 50 requests a second, the client drops a request without an error, and the user gets the defaults.
  const pause = () => new Promise((resolve) => setTimeout(resolve, 21));
  const inTurn = (work) => (last = last.then(pause).then(work));
  const poll = () => inTurn(() => client.updateUserAsync(client.getContext().user)).then(() => setTimeout(poll, 1_000));
  poll();
  return {
    become: (user) => inTurn(() => client.updateUserAsync(user)).then(() => undefined),
    read({ type, name }) {
      const result = source[GET[type]](name);
      return { value: result.value ?? result.__value, rule: result.ruleID };
    },
  };
});
