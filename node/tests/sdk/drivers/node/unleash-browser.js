const inBrowser = require("./browser.js");

module.exports = inBrowser({ "unleash-proxy-client": "/unleash-proxy-client/build/main.esm.js" }, async (start) => {
  const { UnleashClient } = await import("unleash-proxy-client");
  const client = new UnleashClient({
    url: `http://${start.address}/${start.transport === "proxy" ? "proxy" : "api/frontend"}`,
    clientKey: start.key,
    appName: "shop",
    usePOSTrequests: start.transport === "post",
    refreshInterval: 1,
    metricsInterval: 1,
  });
  let failure;
  client.on("error", (error) => (failure = error));
  // `start` also returns after a refusal, and `updateContext` of a stopped client without flags never does.
  await new Promise((resolve) => client.once("ready", resolve).start());
  return {
    // Pauses the polls, because a poll aborts the running fetch. The SDK has then stored the ETag without the flags, and gets 304 for ever.
    async become(user) {
      client.stop();
      failure = undefined;
      await client.updateContext(user);
      await client.start();
      if (failure) throw new Error(`status ${failure.code}`);
    },
    read({ name }) {
      const variant = client.getVariant(name);
      return { value: client.isEnabled(name), variant: variant.enabled ? variant.name : null, payload: variant.payload?.value };
    },
  };
});
