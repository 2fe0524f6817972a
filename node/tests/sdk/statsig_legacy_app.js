// The same as statsig_app.py with Statsig's legacy SDK for Node: node statsig_legacy_app.js http HOST:PORT SDK_KEY GATE
const statsig = require("statsig-node");

async function main([, address, sdkKey, gate]) {
  await statsig.initialize(sdkKey, {
    api: `http://${address}/v1`,
    // The shortest interval that it accepts.
    rulesetsSyncIntervalMs: 5_000,
    disableAllLogging: true,
    initStrategyForIP3Country: "none",
    logger: { ...console, logLevel: "none" },
  });
  let value;
  for (let evaluations = 1; ; evaluations++) {
    const evaluated = statsig.getFeatureGate({ userID: "user-1" }, gate);
    const seen = evaluated.ruleID ? evaluated.value : null;
    if (seen !== value) {
      value = seen;
      console.log(JSON.stringify({ value, at_ms: performance.timeOrigin + performance.now(), evaluations }));
    }
    await new Promise((resolve) => setTimeout(resolve, Number(process.env.PAUSE_MS)));
  }
}

main(process.argv.slice(2));
