// Each place with 5,000 flags and 30 environments.

export const FLAGS = 5_000;

const WORDS = ["checkout", "search", "banner", "price", "refund", "login", "basket"];

/** The address of each screen, and an element that shows its data. */
export const SCREENS = {
  list: ["flags.html?project=large&environment=production", "#objects tbody tr"],
  flag: ["flags.html?project=large&environment=production&id=flag/search_1", ".rule"],
  pending: ["pending.html?project=large", ".history li"],
  change: ["pending.html?project=large&environment=production&change=NUMBER", ".before-after"],
  activity: ["activity.html?project=large", ".history li"],
  keys: ["settings.html?project=large&environment=production", ".history li"],
  environments: ["settings.html?project=large&tab=environments", ".history li"],
  cluster: ["?project=large", "#versions tbody tr"],
};

/** Returns the number of the queued change. */
export async function fillLarge({ meridian, post, put }) {
  const flag = (index) => ({
    state: "ENABLED",
    variants: { on: true, off: false },
    defaultVariant: "off",
    metadata: { description: `An experiment of team ${index % 40}` },
    targeting: { if: [{ in: [{ var: "country" }, ["DE", "FR"]] }, { fractional: [["on", index % 100], ["off", 100 - (index % 100)]] }] },
  });
  const flags = Object.fromEntries(Array.from({ length: FLAGS }, (_, index) => [`${WORDS[index % WORDS.length]}_${index}`, flag(index)]));
  await meridian("project", "create", "large");
  for (let index = 1; index < 30; index += 1) {
    await meridian("env", "create", `large/preview-of-team-${index}`);
    await put(`large/preview-of-team-${index}`, "flagd", JSON.stringify({ flags: { search_1: flag(index) } }));
  }
  await meridian("env", "create", "large/production");
  await meridian("key", "create", "large/production", "--label", "orders");
  await put("large/production", "flagd", JSON.stringify({ flags }));
  for (let index = 1; index <= 4; index += 1) await post("large/production", { put: { "flag/search_1": flag(10 * index) }, message: `step ${index}` });
  await post("large/production", { put: { "flag/banner_2": flag(50) }, not_before_ms: Date.now() + 86_400_000 });
  return JSON.parse(await meridian("queue", "list", "large/production", "--output", "json")).queue[0].number;
}

export async function testLarge(tools) {
  tools.step("each screen fits with 5,000 flags and 30 environments");
  const number = await fillLarge(tools);
  const { page, visit, control, sees, inspect } = await tools.newTab(await tools.tokenOf("large-admin", "large", "admin"));
  for (const [name, [address, shown]] of Object.entries(SCREENS)) {
    await visit(address.replace("NUMBER", number));
    await page.locator(shown).first().waitFor();
    await inspect(`large-${name}`);
  }
  await visit(SCREENS.flag[0]);
  await control("combobox", "Environment").selectOption("preview-of-team-17");
  await sees("17 % in");
  await page.close();
}
