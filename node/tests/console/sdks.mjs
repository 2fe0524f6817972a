// Asks unmodified SDKs what users get. node/tests/sdk/run.sh installs them.

import { execFile } from "node:child_process";
import { existsSync } from "node:fs";
import { readFile } from "node:fs/promises";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";

/** Returns a function that starts the SDK at the first region, and gives each user's value. It gives null without the SDK. */
export function sdkOf(format, cluster, key, flag, users) {
  const modules = `${process.env.TARGET}/sdk-${format}-node`;
  if (!existsSync(`${modules}/installed`)) {
    console.log(`SKIPPED: the SDK of ${format} is not there, node/tests/sdk/run.sh installs it`);
    return async () => null;
  }
  const [grpc, http] = [cluster.grpc, cluster.http].map((addresses) => Object.values(addresses)[0]);
  async function run(script, args, input) {
    const path = fileURLToPath(new URL(`../sdk/${script}`, import.meta.url));
    const child = promisify(execFile)(process.execPath, [path, ...args], { env: { NODE_PATH: `${modules}/node_modules` }, timeout: 60_000 });
    child.child.stdin.end(JSON.stringify(input));
    return (await child).stdout;
  }
  return async () => {
    if (format === "unleash") {
      const asked = users.map(({ id, country }) => ({ toggleName: flag, context: { userId: id, properties: { country } } }));
      return JSON.parse(await run("unleash_app.js", [http, key, "polling", "-"], asked));
    }
    const [id, type] = format === "flagd" ? ["targetingKey", "boolean"] : ["userID", "gate"];
    const file = `${process.env.WORK}/evaluated.json`;
    const job = { source: { grpc, http, key }, subjects: [[type, flag]], users: users.map((user) => ({ [id]: user.id, country: user.country })) };
    await run("evaluate.js", [format, file], [job]);
    return JSON.parse(await readFile(file, "utf8"))[0][0].map(([value]) => value);
  };
}
