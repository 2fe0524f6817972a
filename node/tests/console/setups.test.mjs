// The console and the manual show the same set-ups. With UPDATE_REFERENCE=1, this copies the console's into the manual.

import assert from "node:assert/strict";
import { readdirSync, readFileSync, writeFileSync } from "node:fs";
import { test } from "node:test";

import { SETUPS, snippets } from "../../control/page/settings/snippets.js";

const GUIDE = new URL("../../../docs/guide/", import.meta.url);
const BLOCKS = /(?<=^```\w+\n).*?(?=\n```$)/gms;
/** The agent of this page has another port, because `meridian dev` has the default one. */
const PORTS = { "connect.md": "7500" };

const firstLine = (code) => code.split("\n")[0];

test("each block of the manual that begins like a set-up is that set-up", () => {
  const all = Object.values(SETUPS).flatMap(({ servers, browser }) => [...Object.values(servers), browser]);
  const missing = new Set(all.map(firstLine));
  for (const page of readdirSync(GUIDE)) {
    const text = readFileSync(new URL(page, GUIDE), "utf8");
    const current = text.replace(BLOCKS, (block) => {
      missing.delete(firstLine(block));
      return all.find((code) => firstLine(code) === firstLine(block))?.replace("7400", PORTS[page] ?? "7400") ?? block;
    });
    if (process.env.UPDATE_REFERENCE) writeFileSync(new URL(page, GUIDE), current);
    else assert.equal(text, current, `docs/guide/${page} differs from the console: run \`just reference\``);
  }
  assert.deepEqual([...missing], []);
});

const connection = { host: "node.test", grpc_port: 8400, http_port: 8402, secret: "secret-$&", flag: 'a"7400', format: null, path: "a/b" };

test("a snippet has the key, the flag and the address of the node instead of the examples", () => {
  for (const isPublic of [false, true]) {
    const { curl: _, ...programs } = snippets({ ...connection, is_tls: isPublic, isPublic });
    for (const [title, { code, agent }] of Object.entries(programs)) {
      for (const part of ['"secret-$&"', '"a\\"7400"', isPublic ? "https://node.test:8402" : "node.test"]) assert(code.includes(part), title);
      assert.doesNotMatch(code, /…|checkout|127\.0\.0\.1|example|[^"]740[02]|MERIDIAN/, title);
      assert.equal(agent, undefined);
    }
  }
});

test("with TLS, a server's snippet connects to an agent", () => {
  const { code, agent } = snippets({ ...connection, is_tls: true, isPublic: false })["Python, statsig"];
  assert.match(agent, /'secret-\$&' meridian agent .*'https:\/\/node\.test:8400' --ca ca\.pem/);
  assert(code.includes("http://127.0.0.1:7400") && code.includes("http://127.0.0.1:7402/") && !code.includes("node.test"));
});
