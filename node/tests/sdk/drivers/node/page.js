// Runs a set-up for browsers in Chromium: page.js FILE. It prints what the page logs, and passes it each line of stdin.
const { lookup } = require("node:dns");
const { once } = require("node:events");
const { createServer } = require("node:http");
const { createInterface } = require("node:readline");
const { buildSync } = require("esbuild");
const { chromium } = require("playwright-core");

async function main() {
  const [bundle] = buildSync({ entryPoints: [process.argv[2]], bundle: true, format: "esm", write: false }).outputFiles;
  const server = createServer(({ url }, response) => {
    response.setHeader("content-type", url === "/" ? "text/html" : "text/javascript");
    response.end(url === "/" ? '<script type="module" src="app.js"></script>' : bundle.text);
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  // The test watches DNS. Chromium's own requests must not appear there, and those of the page must.
  const args = ["--disable-background-networking", "--no-proxy-server", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"];
  const browser = await chromium.launch({ executablePath: process.env.CHROMIUM, args });
  const page = await browser.newPage();
  page.on("request", (request) => lookup(new URL(request.url()).hostname, () => {}));
  page.on("console", (message) => console.log(message.text()));
  page.on("pageerror", console.error);
  await page.goto(`http://127.0.0.1:${server.address().port}/`);
  const lines = createInterface(process.stdin)[Symbol.asyncIterator]();
  while (!(await lines.next()).done) {
    await page.waitForFunction(() => globalThis.ask);
    await page.evaluate(() => globalThis.ask());
  }
  await browser.close();
  server.close();
}
main();
