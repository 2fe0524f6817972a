// Programs that connect an SDK, and print the value of one flag. Nothing here needs a browser.
//
// Each set-up is the program of the manual, character for character, and so has its example key, flag and addresses.
// node/tests/console/setups.test.mjs keeps the two equal, and node/tests/sdk/setups.py runs them.

import * as flagd from "./setups-flagd.js";
import * as statsig from "./setups-statsig.js";
import * as unleash from "./setups-unleash.js";

/** @import {Addresses} from "../types.js" */

/**
 * `format` is null before the first release.
 * @typedef {Addresses & {secret: string, flag: string, format: string | null, path: string, isPublic: boolean}} Connection
 */

export const SETUPS = { flagd, statsig, unleash };

const EXAMPLES =
  /"(?:secret|client)-…"|os\.environ\["MERIDIAN_SDK_KEY"\]|"checkout"|https:\/\/flags\.example\.com|127\.0\.0\.1|\b740[02]\b/g;

/** @typedef {{code: string, agent?: string}} Snippet `agent` is a command that must run beside the program. */

/** The programs by their titles. An environment without a release gets those of all formats.
 * @type {(connection: Connection) => Record<string, Snippet>} */
export function snippets({ host, grpc_port, http_port, is_tls, secret, flag, format, path, isPublic }) {
  const url = (/** @type {number} */ port) => `${is_tls ? "https" : "http"}://${host}:${port}`;
  // Several SDKs have no option for a private certificate authority, so an agent speaks TLS for them.
  const agent =
    is_tls && !isPublic
      ? `MERIDIAN_SDK_KEY='${secret}' meridian agent --cache-dir agent-cache --endpoints '${url(grpc_port)}' --ca ca.pem`
      : undefined;
  /** @type {Record<string, string>} */
  const values = {
    '"checkout"': JSON.stringify(flag),
    "https://flags.example.com": url(http_port),
    "127.0.0.1": agent ? "127.0.0.1" : host,
    7400: `${agent ? 7400 : grpc_port}`,
    7402: `${agent ? 7402 : http_port}`,
  };
  /** @type {Record<string, Snippet>} */
  const all = {};
  for (const [own, { servers, browser }] of Object.entries(SETUPS).filter(([own]) => own === (format ?? own)))
    for (const [title, code] of Object.entries(isPublic ? { Browser: browser } : servers))
      all[`${title}, ${own}`] = { code: code.replace(EXAMPLES, (example) => values[example] ?? JSON.stringify(secret)), agent };
  const config = `${url(http_port)}/v1/projects/${path.replace("/", "/environments/")}/config`;
  if (!isPublic) all.curl = { code: `curl ${is_tls ? "--cacert ca.pem " : ""}-H 'authorization: Bearer ${secret}' \\\n  '${config}'` };
  return all;
}
