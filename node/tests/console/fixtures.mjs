// Flags for tests, in flagd's format.

export const flag = (more) => ({ state: "ENABLED", variants: { on: true, off: false }, defaultVariant: "off", ...more });

export const share = (percent) => flag({ targeting: { fractional: [["on", percent], ["off", 100 - percent]] } });

export const USERS = Array.from({ length: 200 }, (_, index) => ({ id: `u-${index}`, country: "DE" }));

/** Creates a project with one environment, and returns an SDK key of it. */
export async function environmentWith({ meridian, put }, path, document, format = "flagd") {
  await meridian("project", "create", path.split("/")[0]);
  await meridian("env", "create", path);
  await put(path, format, JSON.stringify(document));
  return (await meridian("key", "create", path)).trim();
}
