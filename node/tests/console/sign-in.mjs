// Signs in at a certified OpenID Connect provider, in Chromium. The console has a listener of its own, below a path of a proxy
// that ends TLS.

import assert from "node:assert/strict";
import { execFile, spawn } from "node:child_process";
import { generateKeyPairSync } from "node:crypto";
import { on, once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer, request } from "node:http";
import { createServer as createTlsServer } from "node:https";
import { createInterface } from "node:readline";
import { promisify } from "node:util";

import { axeFindsNothing, everythingFits } from "./accessibility.mjs";

const { chromium } = await import(process.env.DRIVER);
const { default: Provider } = await import(process.env.PROVIDER);
const [binary, executablePath, consoleAddress, home] = process.argv.slice(2);
const run = promisify(execFile);
const step = (text) => console.log(`== ${text}`);

/** The administrator's commands have the first token. A person's and a pipeline's have only their contexts. */
const { MERIDIAN_ENDPOINTS: address, MERIDIAN_TOKEN: firstToken, ...plain } = process.env;
const endpoints = `http://${address}`;
const admin = async (...args) => (await run(binary, args)).stdout;
const envOf = (user, more) => ({ ...plain, XDG_CONFIG_HOME: `${home}/${user}`, ...more });
const as = async (env, ...args) => (await run(binary, args, { env })).stdout;

async function listen(handler) {
  const server = createServer(handler).listen(0, "127.0.0.1");
  await once(server, "listening");
  return { server, origin: `http://localhost:${server.address().port}` };
}

/** The provider refuses an address with TLS on 127.0.0.1. */
const CONSOLE_HOST = "127.0.0.2";

async function listenWithTls(handler) {
  const [key, cert] = ["key", "crt"].map((suffix) => readFileSync(`${home}/proxy.${suffix}`));
  const server = createTlsServer({ key, cert }, handler).listen(0, CONSOLE_HOST);
  await once(server, "listening");
  return { server, origin: `https://${CONSOLE_HOST}:${server.address().port}` };
}

function stop({ server }) {
  server.close();
  server.closeAllConnections();
}

const proxy = await listenWithTls((from, to) => {
  if (!from.url.startsWith("/meridian/")) return to.writeHead(404).end();
  const options = { method: from.method, headers: { ...from.headers, host: "meridian.internal" } };
  const far = request(`http://${consoleAddress}${from.url.slice("/meridian".length)}`, options, (answer) => {
    answer.pipe(to.writeHead(answer.statusCode, answer.headers));
  });
  to.on("close", () => far.destroy());
  from.pipe(far.on("error", () => to.destroy()));
});
const base = `${proxy.origin}/meridian/`;

// Another host name makes it another site, as a company's provider is.
const issuer = await listen();
const GROUPS = { ada: ["shop", "staff"], eve: ["<b>guests</b>"] };
/** Only the user-info endpoint has the claims of eve. */
const claimsOf = (sub, use) =>
  sub === "eve" && use === "id_token" ? { sub } : { sub, email: `${sub}@example.com`, email_verified: true, groups: GROUPS[sub] };
const provider = new Provider(issuer.origin, {
  clients: [
    {
      client_id: "meridian",
      token_endpoint_auth_method: "none",
      // The provider then ignores the port of a loopback address.
      application_type: "native",
      redirect_uris: [`${base}console/signed-in.html`, "http://localhost/signed-in"],
      grant_types: ["authorization_code", "urn:ietf:params:oauth:grant-type:device_code"],
    },
    { client_id: "deploy", client_secret: "of-the-runner", grant_types: ["client_credentials"], response_types: [] },
  ],
  jwks: { keys: [generateKeyPairSync("rsa", { modulusLength: 2048 }).privateKey.export({ format: "jwk" })] },
  cookies: { keys: ["of-the-test"] },
  claims: { email: ["email", "email_verified"], profile: ["name"], groups: ["groups"] },
  conformIdTokenClaims: false,
  ttl: Object.fromEntries(["Interaction", "Session", "Grant", "AccessToken", "IdToken", "DeviceCode", "ClientCredentials"].map((kind) => [kind, 600])),
  findAccount: (_, sub) => ({ accountId: sub, claims: (use) => claimsOf(sub, use) }),
  features: {
    deviceFlow: { enabled: true },
    clientCredentials: { enabled: true },
    resourceIndicators: { getResourceServerInfo: () => ({ scope: "", audience: "meridian-test", accessTokenFormat: "jwt" }) },
  },
});
issuer.server.on("request", provider.callback());

// Chromium does not run its sandbox for root.
const args = ["--disable-background-networking", ...(process.getuid() === 0 ? ["--no-sandbox"] : [])];
const browser = await chromium.launch({ executablePath, args });
const complaints = [];

async function newProfile() {
  const context = await browser.newContext({ ignoreHTTPSErrors: true });
  context.setDefaultTimeout(60_000);
  // The provider's own pages ask for a web font.
  await context.route((url) => !["127.0.0.1", CONSOLE_HOST, "localhost"].includes(url.hostname), (route) => route.abort());
  context.on("weberror", (error) => complaints.push(error.error().message));
  return context;
}

const click = (page, name) => page.getByRole("button", { name, exact: true }).filter({ visible: true }).first().click();
const sees = (page, text) => page.getByText(text).and(page.locator(":not(.unseen)")).filter({ visible: true }).first().waitFor();

async function enterPassword(page, person) {
  await page.locator("[name=login]").fill(person);
  await page.locator("[name=password]").fill("any");
  await click(page, "Sign-in");
  await click(page, "Continue");
}

async function inspect(page) {
  for (const check of [axeFindsNothing, everythingFits]) await check(page);
}

const newest = async () => JSON.parse(await admin("history", "shop/live", "--output", "json")).releases[0];
const flags = `${base}console/flags.html?project=shop&environment=live`;

try {
  step("an administrator follows the manual");
  await admin("env", "create", "shop/live");
  const flag = { state: "ENABLED", variants: { on: true, off: false }, defaultVariant: "on" };
  const published = run(binary, ["publish", "shop/live", "-", "--format", "flagd"]);
  published.child.stdin.end(JSON.stringify({ flags: { checkout: flag, search: flag } }));
  await published;
  const trust = ["--url", issuer.origin, "--client-id", "meridian", "--scope", "email,groups", "--console", base, "--contact", "#platform"];
  await admin("issuer", "set", "company", ...trust);
  await admin("issuer", "allow", "company", "shop-team", "--claim", "groups=shop", "--role", "publisher", "--project", "shop");

  step("the console's listener has no metrics");
  for (const path of ["metrics", "slo", "readyz"]) assert.equal((await fetch(base + path)).status, 404, path);

  step("a person signs in, returns to the same page, and switches a flag");
  const ada = await newProfile();
  const page = await ada.newPage();
  await page.goto(flags);
  await page.getByRole("button", { name: "Sign in with company" }).waitFor();
  await inspect(page);
  await click(page, "Sign in with company");
  const returned = page.waitForRequest((sent) => sent.url().includes("signed-in.html?"));
  const finished = page.waitForRequest(`${base}console/signed-in`).then(async (sent) => ({ body: sent.postData(), ...(await sent.allHeaders()) }));
  await enterPassword(page, "ada");
  await sees(page, "ada@example.com");
  assert.equal(page.url(), flags);
  await page.getByRole("switch", { name: "checkout is active" }).press("Space");
  await page.locator("#publish:enabled").waitFor();
  await page.getByRole("textbox", { name: "Reason" }).fill("a test");
  await page.keyboard.press("Enter");
  await sees(page, "Version 2 is published");
  assert.match((await newest()).author, /^ada@example\.com /);
  assert.doesNotMatch(await page.evaluate(() => document.cookie + JSON.stringify([sessionStorage, localStorage])), /signin-/);
  assert.deepEqual([...new Set((await ada.cookies(`${base}console/`)).map(({ secure }) => secure))], [true]);

  step("a link from another site opens in a new tab, and that site can change nothing");
  // It has the console's host, so the browser sends the cookie with its requests.
  const link = (_, to) => to.setHeader("content-type", "text/html").end(`<a href="${base}">console</a>`);
  const [neighbour, stranger] = [await listenWithTls(link), await listen(link)];
  const tab = await ada.newPage();
  await tab.goto(neighbour.origin);
  await tab.evaluate(async (url) => {
    const change = { method: "POST", credentials: "include", body: '{"enabled": {"flag/search": false}}' };
    await fetch(url, { ...change, mode: "no-cors" });
    await fetch(url, { ...change, headers: { "meridian-console": "1" } }).catch(() => {});
  }, `${base}objects/shop/live`);
  assert.equal((await newest()).version, 2);
  await tab.goto(stranger.origin);
  await tab.getByRole("link", { name: "console" }).click();
  await sees(tab, "Live from");
  [neighbour, stranger].forEach(stop);

  step("a replayed code signs in no other browser, not even with the attempt's cookie");
  const other = await (await newProfile()).newPage();
  await other.goto((await returned).url());
  await sees(other, "was used already");
  const { body, cookie } = await finished;
  const replay = await fetch(`${base}console/signed-in`, { method: "POST", body, headers: { cookie, "meridian-console": "1" } });
  assert.deepEqual([replay.status, replay.headers.getSetCookie()], [401, []]);
  assert.match((await replay.json()).error, /invalid_grant/);

  step("a person without a rule sees the claims and the contact");
  await other.goto(base);
  await click(other, "Sign in with company");
  await enterPassword(other, "eve");
  await sees(other, /ask #platform.*groups=\["<b>guests<\/b>"\]/);
  await everythingFits(other);

  step("the page shows the provider's own words");
  const undecided = await (await newProfile()).newPage();
  await undecided.goto(base);
  await click(undecided, "Sign in with company");
  await undecided.getByRole("link", { name: "Cancel" }).click();
  await sees(undecided, /access_denied.*End-User aborted interaction/);

  step("meridian login through the browser");
  const browsing = spawn(binary, ["login", "prod", "--browser=0", "--endpoints", endpoints, "--output", "json"], { env: envOf("ada") });
  const browsed = once(browsing, "exit");
  await undecided.goto(JSON.parse((await on(createInterface(browsing.stderr), "line").next()).value).confirm.url);
  await enterPassword(undecided, "ada");
  await sees(undecided, "Close this tab");
  assert.deepEqual(await browsed, [0, null]);

  step("meridian login by the device flow");
  const login = spawn(binary, ["login", "prod", "--endpoints", endpoints, "--output", "json"], { env: envOf("ada"), stdio: ["ignore", "inherit", "pipe"] });
  const exited = once(login, "exit");
  const { confirm } = JSON.parse((await on(createInterface(login.stderr), "line").next()).value);
  const phone = await (await newProfile()).newPage();
  await phone.goto(confirm.url);
  await sees(phone, confirm.code);
  await click(phone, "Continue");
  await enterPassword(phone, "ada");
  assert.deepEqual(await exited, [0, null]);
  await as(envOf("ada"), "flag", "resume", "shop/live", "checkout");
  assert.match((await newest()).author, /^ada@example\.com /);

  step("a pipeline signs in with a token of the provider");
  await admin("issuer", "set", "runners", "--url", issuer.origin, "--audience", "meridian-test");
  await admin("issuer", "allow", "runners", "deploy", "--claim", "sub=deploy", "--role", "publisher", "--project", "shop");
  const asked = new URLSearchParams({ grant_type: "client_credentials", resource: "urn:meridian" });
  const given = await fetch(`${issuer.origin}/token`, { method: "POST", body: asked, headers: { authorization: `Basic ${btoa("deploy:of-the-runner")}` } });
  const job = envOf("job", { MERIDIAN_JWT: (await given.json()).access_token });
  await as(job, "login", "ci", "--jwt", "--endpoints", endpoints);
  await as(job, "flag", "disable", "shop/live", "search");
  assert.match((await newest()).author, /^deploy /);

  step("sessions and pasted tokens work while the provider is down");
  stop(issuer);
  await page.reload();
  await sees(page, "ada@example.com");
  assert.match(await as(envOf("ada"), "whoami"), /ada@example\.com/);
  await other.goto(base);
  await other.getByLabel("Operator token").fill(firstToken);
  await click(other, "Sign in");
  await sees(other, "Live from");

  step("signing out ends the token in every tab");
  await as(envOf("ada"), "logout");
  await click(page, "Sign out");
  await sees(page, "Sign in to Meridian");
  await sees(tab, "Sign in to Meridian");
  assert.deepEqual(await ada.cookies(base), []);
  assert.doesNotMatch(await admin("operator", "list"), /ada@example\.com/);
  assert.deepEqual(complaints, []);
} finally {
  await browser.close();
  stop(proxy);
  stop(issuer);
}
