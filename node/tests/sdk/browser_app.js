// A page in Chromium with an unmodified SDK, from another origin than its flags:
//     node browser_app.js unleash|ofrep HOST:PORT KEY [GET|POST] FLAG
// The page begins as a user for whom the flag is off, and then changes only an attribute, so that the SDK sends its old ETag.
// From then on it prints a JSON line whenever the flag has another value.
const { readFileSync } = require("node:fs");
const http = require("node:http");
const { chromium } = require("playwright-core");

const [kind, address, key, ...rest] = process.argv.slice(2);
const imports = {
  "unleash-proxy-client": "/unleash-proxy-client/build/main.esm.js",
  "@openfeature/core": "/@openfeature/core/dist/esm/index.js",
  "@openfeature/web-sdk": "/@openfeature/web-sdk/dist/esm/index.js",
  "@openfeature/ofrep-core": "/@openfeature/ofrep-core/index.esm.js",
  "@openfeature/ofrep-web-provider": "/@openfeature/ofrep-web-provider/index.esm.js",
};

async function unleash({ address, key, method, flag }) {
  const { UnleashClient } = await import("unleash-proxy-client");
  const client = new UnleashClient({
    url: `http://${address}/api/frontend`,
    clientKey: key,
    appName: "shop-page",
    context: { userId: "bob" },
    usePOSTrequests: method === "POST",
    refreshInterval: 1,
    metricsInterval: 1,
  });
  await new Promise((resolve) => client.once("ready", resolve).start());
  window.read = () => client.isEnabled(flag);
  // Pauses the polls, because a poll aborts the running fetch. The SDK has then stored the ETag without the flags, and gets 304 for ever.
  window.become = async () => {
    client.stop();
    await client.updateContext({ userId: "ann" });
    await client.start();
  };
}

async function ofrep({ address, key, flag }) {
  const { OpenFeature } = await import("@openfeature/web-sdk");
  const { OFREPWebProvider } = await import("@openfeature/ofrep-web-provider");
  await OpenFeature.setContext({ targetingKey: "ann", plan: "free" });
  // It does not poll, so only the event stream can tell it of a change.
  const options = { baseUrl: `http://${address}`, headers: [["Authorization", `Bearer ${key}`]] };
  // A node on a busy machine sheds evaluations.
  const start = () => OpenFeature.setProviderAndWait(new OFREPWebProvider(options)).catch(() => new Promise((resolve) => setTimeout(resolve, 1000)).then(start));
  await start();
  window.read = () => {
    const { value, errorCode } = OpenFeature.getClient().getBooleanDetails(flag, false);
    return errorCode ?? value;
  };
  window.become = () => OpenFeature.setContext({ targetingKey: "ann", plan: "staff" });
}

async function main() {
  const server = http.createServer(({ url }, response) => {
    const isModule = Object.values(imports).includes(url);
    response.setHeader("content-type", isModule ? "text/javascript" : "text/html");
    response.end(isModule ? readFileSync(process.env.NODE_PATH + url) : `<script type="importmap">${JSON.stringify({ imports })}</script>`);
  });
  await new Promise((resolve) => server.listen(0, "127.0.0.1", resolve));
  // Chromium does not run its sandbox for root.
  const args = ["--disable-background-networking", ...(process.getuid() === 0 ? ["--no-sandbox"] : [])];
  const browser = await chromium.launch({ executablePath: process.env.CHROMIUM, args });
  process.on("SIGTERM", () => browser.close().finally(() => process.exit()));
  const page = await browser.newPage();
  page.setDefaultTimeout(0);
  await page.goto(`http://127.0.0.1:${server.address().port}/`);

  const isUnchanged = page.waitForResponse((response) => response.status() === 304);
  const isReported = kind === "unleash" && page.waitForResponse((it) => it.url().endsWith("/client/metrics") && it.status() === 202);
  await page.evaluate({ unleash, ofrep }[kind], { address, key, method: rest.at(-2), flag: rest.at(-1) });
  if ((await page.evaluate("read()")) !== false) throw new Error("the flag is not off for the first user");
  await Promise.all([isUnchanged, isReported]);
  await page.evaluate("become()");
  await page.waitForFunction("read()");

  await page.exposeFunction("tell", (value) => console.log(JSON.stringify({ value })));
  await page.evaluate(() => {
    let value;
    setInterval(() => window.read() !== value && window.tell((value = window.read())), 50);
  });
}

main();
