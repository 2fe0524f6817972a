// Runs the CDN's function on requests in the form that CloudFront gives it.
const assert = require("node:assert");
const source = require("node:fs").readFileSync(`${__dirname}/../modules/global/uncacheable.js`, "utf8");
const handler = new Function(`${source}; return handler`)();

const config = "/v1/projects/shop/environments/live/config";
const one = { value: "1" };
for (const [given, refused] of [
  [{ headers: { authorization: one, "if-none-match": one } }, null],
  [{ uri: "/v2/download_config_specs/key.json", querystring: { sinceTime: one } }, null],
  [{ headers: { "meridian-at-least-version": one } }, "meridian-at-least-version"],
  [{ headers: { "meridian-max-staleness-ms": one } }, "meridian-max-staleness-ms"],
  [{ headers: { "meridian-linearizable": one } }, "meridian-linearizable"],
  [{ querystring: { since: one } }, "since"],
  [{ querystring: { wait: one } }, "wait"],
  [{ uri: `${config}/stream` }, "streams"],
]) {
  const request = { uri: config, headers: {}, querystring: {}, ...given };
  const result = handler({ request });
  assert(refused ? result.statusCode === 400 && result.body.data.includes(refused) : result === request, JSON.stringify(given));
}
