// Drives the on-device client, and the serverless client that extends it.
const { StatsigOnDeviceEvalClient, StatsigServerlessClient } = require(process.env.SDK_PACKAGE);

const GET = { gate: "getFeatureGate", config: "getDynamicConfig", layer: "getLayer" };

module.exports = async (start) => {
  const sdk = new (StatsigServerlessClient ?? StatsigOnDeviceEvalClient)(start.key, {
    networkConfig: { api: `http://${start.address}/v1`, networkTimeoutMs: start.timeout_ms },
    environment: { tier: "staging" },
    loggingEnabled: start.event_coding ? "always" : "disabled",
    logEventCompressionMode: start.event_coding,
    logLevel: 0,
  });
  await sdk.initializeAsync();
  // The client does not poll by itself.
  const polls = setInterval(() => sdk.updateAsync(), 1_000);
  return {
    evaluate: (flags, user) =>
      flags.map(({ type, name }) => {
        const result = sdk[GET[type]](name, user);
        return { value: result.value ?? result.__value, rule: result.ruleID };
      }),
    log_event: ({ name, user }) => sdk.logEvent(name, user),
    close() {
      clearInterval(polls);
      return sdk.shutdown();
    },
  };
};
