// The same as unleash_app.py with the SDK for Node: node unleash_app.js HOST:PORT KEY polling|streaming FEATURE|-
const { readFileSync } = require("node:fs");
const { InMemStorageProvider, Unleash } = require("unleash-client");

const [address, key, mode, feature] = process.argv.slice(2);
const client = new Unleash({
  url: `http://${address}/api/`,
  appName: "shop-node",
  customHeaders: { Authorization: key },
  refreshInterval: 1000,
  metricsInterval: 1000,
  storageProvider: new InMemStorageProvider(),
  experimentalMode: { type: mode, format: "full" },
});
// Without a listener, a dead node would end the process.
client.on("error", () => {});
client.once("synchronized", () => {
  if (feature === "-") {
    const ask = ({ toggleName, context, variant }) => client[variant ? "getVariant" : "isEnabled"](toggleName, context);
    return process.stdout.write(JSON.stringify(JSON.parse(readFileSync(0)).map(ask)), () => process.exit());
  }
  let value;
  setInterval(() => {
    const now = client.isEnabled(feature, { userId: "ann" });
    if (now !== value) console.log(JSON.stringify({ value: now }));
    value = now;
  }, 50);
});
// The SDK's own timers do not keep a process alive.
setInterval(() => {}, 60_000);
