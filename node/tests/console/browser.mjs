// Starts `meridian dev` and Chromium, and gives the tools with which tests use both.

import { execFile, spawn } from "node:child_process";
import { readFile } from "node:fs/promises";
import { createInterface } from "node:readline";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";

import { axeFindsNothing, everythingFits, largeTextFits } from "./accessibility.mjs";

const { chromium } = await import(process.env.DRIVER);
const run = promisify(execFile);

const TIMERS = JSON.parse(await readFile(new URL("../../../chaos/harness/timers.json", import.meta.url)));

/** Timeout of each step. */
const PATIENCE_MS = Number(process.env.PATIENCE_MS ?? TIMERS.deadline_s * 1_000);

export async function start(binary, executablePath, screenshots, { hasElections = false } = {}) {
  const timers = Object.entries(hasElections ? TIMERS.elections : TIMERS.no_elections);
  const variables = Object.fromEntries(timers.map(([name, value]) => [`MERIDIAN_RAFT__${name.toUpperCase()}`, value]));
  const dev = spawn(binary, ["dev", "--base-port", "0", "--output", "json", "--until-stdin-closes"], {
    stdio: ["pipe", "pipe", "inherit"],
    env: { ...process.env, ...variables },
  });
  const { value: line } = await createInterface(dev.stdout)[Symbol.asyncIterator]().next();
  if (!line) throw new Error("meridian dev did not start");
  const cluster = JSON.parse(line);
  // An uncaught error ends the test, whatever it waits for.
  dev.on("exit", (code, signal) => {
    if (!dev.stdin.writableEnded) throw new Error(`meridian dev exited with ${code ?? signal}`);
  });
  const env = {
    ...process.env,
    MERIDIAN_ENDPOINTS: Object.values(cluster.grpc).join(),
    MERIDIAN_TOKEN: cluster.operator_token,
    MERIDIAN_DEADLINE: `${TIMERS.deadline_s}s`,
    MERIDIAN_ATTEMPT_TIMEOUT: `${TIMERS.attempt_timeout_s}s`,
  };
  const meridian = async (...args) => (await run(binary, args, { env, maxBuffer: 1 << 26 })).stdout;

  // Chromium does not run its sandbox for root.
  const args = ["--disable-background-networking", ...(process.getuid() === 0 ? ["--no-sandbox"] : [])];
  const browser = await chromium.launch({ executablePath, args });
  const complaints = [];

  /** A tab, with a pasted token if one is given. */
  async function newTab(token, options) {
    const page = await browser.newPage({ viewport: { width: 1280, height: 800 }, reducedMotion: "reduce", ...options });
    page.setDefaultTimeout(PATIENCE_MS);
    page.on("pageerror", (error) => complaints.push(error.stack));
    page.on("console", (message) => {
      // Some steps cause refused requests and lost nodes on purpose.
      if (message.type() === "error" && !message.text().startsWith("Failed to load resource")) complaints.push(message.text());
    });
    const paste = (token) => {
      if (!localStorage.pasted) sessionStorage.setItem("operator-token", token);
      localStorage.pasted = "once";
    };
    if (token) await page.addInitScript(paste, token);
    if (process.env.FILES_FROM_DISK) await page.route(/\/console\/($|\?|.*\.(html|css|js|svg))/, fromDisk);
    return toolsOf(page);
  }

  function toolsOf(page) {
    /** A control that no dialog covers. */
    const control = (role, name, within = page) =>
      within.getByRole(role, { name, exact: true }).and(page.locator("dialog[open] *, body:not(:has(dialog[open])) *"));
    const sees = (text, within = page) => within.getByText(text).and(page.locator(":not(.unseen)")).filter({ visible: true }).first().waitFor();
    return {
      page,
      control,
      sees,
      /** Uses a control by keyboard. */
      press: (name, role = "button", key = "Enter") => control(role, name).press(key),
      open(path, parameters, region = Object.keys(cluster.admin)[0]) {
        const [project, environment] = path.split("/");
        return page.goto(`http://${cluster.admin[region]}/console/flags.html?${new URLSearchParams({ project, environment, ...parameters })}`);
      },
      /** Opens an address below `/console/`. */
      visit: (address, region = Object.keys(cluster.admin)[0]) => page.goto(`http://${cluster.admin[region]}/console/${address}`),
      async signIn(token) {
        await page.getByLabel("Operator token").fill(token);
        await page.keyboard.press("Enter");
      },
      /** Ends the open review. */
      async publish(result, reason = "a test") {
        await page.locator("#publish:enabled").waitFor();
        await control("textbox", "Reason").fill(reason);
        await page.keyboard.press("Enter");
        if (result) await sees(typeof result === "number" ? `Version ${result} is published` : result);
      },
      /** Checks accessibility on a dark phone and a light desktop, and the layout with large text. */
      async inspect(name) {
        for (const [file, colorScheme, width] of [[`${name}-phone`, "dark", 320], [name, "light", 1280]]) {
          await page.emulateMedia({ colorScheme });
          await page.setViewportSize({ width, height: 800 });
          if (screenshots) await page.screenshot({ path: `${screenshots}/${file}.png` });
          await axeFindsNothing(page);
          await everythingFits(page);
        }
        await largeTextFits(page, screenshots && `${screenshots}/${name}-large.png`);
      },
    };
  }

  return {
    binary,
    cluster,
    env,
    meridian,
    complaints,
    newTab,
    step: (text) => console.log(`== ${text}`),
    tokenOf: async (name, project, role = "publisher", ...flags) =>
      (await meridian("operator", "create", name, "--role", role, "--project", project, ...flags)).trim(),
    /** Posts a change of objects, as a colleague's page does. */
    async post(environment, change, token = cluster.operator_token) {
      const request = { method: "POST", headers: { authorization: `Bearer ${token}` }, body: JSON.stringify(change) };
      const response = await fetch(`http://${Object.values(cluster.admin)[0]}/objects/${environment}`, request);
      if (!response.ok) throw new Error(await response.text());
    },
    /** What an application gets through OFREP, from the node that the tabs use. */
    async evaluate(key, flag, context = { targetingKey: "u-0" }) {
      const request = { method: "POST", headers: { authorization: `Bearer ${key}` }, body: JSON.stringify({ context }) };
      const response = await fetch(`http://${Object.values(cluster.http)[0]}/ofrep/v1/evaluate/flags/${flag}`, request);
      if (!response.ok) throw new Error(await response.text());
      return (await response.json()).value;
    },
    async put(environment, format, document, ...flags) {
      const child = run(binary, ["publish", environment, "-", "--format", format, ...flags], { env });
      child.child.stdin.end(document);
      await child;
    },
    async stop(error) {
      const pages = browser.contexts().flatMap((context) => context.pages());
      if (error) for (const page of pages) console.error(`${page.url()}\n${await page.locator("body").ariaSnapshot()}\n`, complaints);
      await browser.close();
      dev.stdin.end();
      if (error) throw error;
    },
  };
}

function fromDisk(route) {
  const name = new URL(route.request().url()).pathname.replace(/^\/console\/(files\/\w+\/)?/, "").replace(/^((flags|pending|activity|settings)\.html)?$/, "console.html");
  return route.fulfill({ path: fileURLToPath(new URL(`../../control/page/${name}`, import.meta.url)) });
}
