// Refuses the requests that a cache would answer wrongly. Terraform fills in the address of the nodes.
function handler(event) {
  const request = event.request;
  const demands = ["meridian-at-least-version", "meridian-max-staleness-ms", "meridian-linearizable"];
  const refused =
    demands.find((name) => request.headers[name]) ||
    ["since", "wait"].find((name) => request.querystring[name]) ||
    (request.uri.endsWith("/config/stream") && "streams");
  if (!refused) return request;
  return {
    statusCode: 400,
    statusDescription: "Bad Request",
    headers: { "content-type": { value: "text/plain" }, "cache-control": { value: "no-store" } },
    body: { encoding: "text", data: "the CDN serves cached configs and does not support " + refused + ": send this request to ${origin}\n" },
  };
}
