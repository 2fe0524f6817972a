// Drives statsig-node and statsig-node-lite.
const { StatsigServer } = require(process.env.SDK_PACKAGE);

const GET = { gate: "getFeatureGateSync", config: "getConfigSync", layer: "getLayerSync" };

module.exports = async (start) => {
  const sdk = new StatsigServer(start.key, {
    api: `http://${start.address}/v1`,
    // The shortest interval that it accepts.
    rulesetsSyncIntervalMs: 5_000,
    environment: { tier: "staging" },
    disableAllLogging: true,
    disableDiagnostics: true,
    initStrategyForIP3Country: "none",
    logger: { ...console, logLevel: "none" },
  });
  await sdk.initializeAsync();
  return {
    evaluate: (flags, user) =>
      flags.map(({ type, name }) => {
        const result = sdk[GET[type]](user, name);
        return { value: result.value ?? result._value, rule: "ruleID" in result ? result.ruleID : result.getRuleID() };
      }),
    sync_id_lists: () => sdk.syncStoreIdLists(),
    start_values: ({ user, key }) => sdk.getClientInitializeResponse(user, key, { hash: "none" }),
    close: () => sdk.shutdown(),
  };
};
