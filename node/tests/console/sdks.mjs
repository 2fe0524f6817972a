// Asks unmodified SDKs what users get. node/tests/sdk/run.sh installs them.

import { execFile } from "node:child_process";
import { existsSync } from "node:fs";
import { readFile } from "node:fs/promises";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";

const USERS = {
  statsig: ({ id, country }) => ({ userID: id, country }),
  flagd: ({ id, country }) => ({ targetingKey: id, country }),
  unleash: ({ id, country }) => ({ userId: id, properties: { country } }),
};

/** Returns a function that starts the SDK at a region, and gives each user's value. It gives null without the SDK. */
export function sdkOf(format, cluster, key, flag, users, region = Object.keys(cluster.grpc)[0]) {
  const modules = `${process.env.TARGET}/sdk-${format}-node`;
  if (!existsSync(`${modules}/installed`)) {
    console.log(`SKIPPED: the SDK of ${format} is not there, node/tests/sdk/run.sh installs it`);
    return async () => null;
  }
  const [grpc, http] = [cluster.grpc, cluster.http].map((addresses) => addresses[region]);
  const driver = fileURLToPath(new URL("../sdk/drivers/node/main.js", import.meta.url));
  const source = format === "flagd" ? { transport: "grpc", address: grpc } : { transport: "http", address: http };
  const requests = [
    { do: "start", sdk: "1", key, timeout_ms: 30_000, ...source },
    { do: "evaluate", sdk: "1", flags: [{ type: format === "flagd" ? "boolean" : "gate", name: flag }], users: users.map(USERS[format]) },
  ];
  return async () => {
    const file = `${process.env.WORK}/answers`;
    const run = promisify(execFile)(process.execPath, [driver, format, file], { env: { NODE_PATH: `${modules}/node_modules` }, timeout: 60_000 });
    run.child.stdin.end(requests.map((request) => `${JSON.stringify(request)}\n`).join(""));
    await run;
    const answers = await readFile(file, "utf8");
    const { result } = JSON.parse(answers.split("\n")[1]);
    if (!result) throw new Error(`the SDK of ${format} failed: ${answers}`);
    return result[0].map(({ value }) => value);
  };
}
