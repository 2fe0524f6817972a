// The modules of the flags page that need no browser.

import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";

import { readings, requestBody, shareOf, unsendable } from "../../control/page/flags/changes.js";
import { countries, countryCode } from "../../control/page/flags/countries.js";
import { isProduction } from "../../control/page/flags/environment.js";
import { tabsOf } from "../../control/page/flags/kinds.js";
import { changedLines, folded } from "../../control/page/flags/lines.js";
import { namedUsersEdit } from "../../control/page/flags/named-users.js";
import { adviceFor } from "../../control/page/flags/refusals.js";
import { Watch } from "../../control/page/flags/watch.js";
import { underWay } from "../../control/page/rollout-state.js";
import { verdict } from "../../control/page/verdict.js";

test("a request keeps the numbers and the order of a text", () => {
  const text = '{"z": 12345678901234567890, "10": 1.0}';
  const changes = [
    { id: 'entry/"a"', edit: { kind: "text", text }, active: false },
    { id: "flag/b", name: "b", edit: { kind: "create", model: { rules: [] } }, format: "flagd" },
    { id: "flag/c", edit: { kind: "delete" } },
  ];
  const body = requestBody(changes, { queue: true });
  assert(body.includes(text));
  const { text: _, ...rest } = JSON.parse(body);
  assert.deepEqual(rest, { active: { 'entry/"a"': false }, create: { b: { rules: [] } }, put: { "flag/c": null }, format: "flagd", queue: true });
});

test("a text that would change the request is not sent", () => {
  for (const text of ["", "null", '{}, "flag/other": null', "{“a”: 1}"]) {
    assert.equal(unsendable({ id: "entry/a", edit: { kind: "text", text } }).length, 1, text);
  }
});

test("a share is read as people type it, or not at all", () => {
  for (const [typed, share] of [["10", 10], [" 12,5 % ", 12.5], ["0.01", 0.01], ["150", 150]]) assert.equal(shareOf(typed), share);
  for (const typed of ["", "ten", "-1", "1e2", "1,000", "0x10"]) assert.equal(shareOf(typed), typed);
});

test("a country has its current code", () => {
  for (const [typed, code] of [["germany", "DE"], ["de", "DE"], ["UK", "GB"], ["Serbia", "RS"], ["Narnia", "Narnia"]]) {
    assert.equal(countryCode(typed), code);
  }
  // ISO 3166-1, and Kosovo.
  assert.equal(countries().size, 250);
});

test("an unknown name counts as production", () => {
  for (const name of ["production", "live", "eu", "latest", "devices", "prod-test"]) assert(isProduction(name), name);
  for (const name of ["staging", "dev", "qa2", "eu-staging", "pre-prod"]) assert(!isProduction(name), name);
});

test("the tab of the flags comes before a larger one of experiments", () => {
  const counts = [["experiment", "flag", 56], ["feature_gate", "flag", 9], ["store", "other", 1]].map(([kind, role, count]) => ({ kind, role, count }));
  assert.deepEqual(tabsOf(counts, true).map(({ label, count }) => `${label} ${count}`), ["Flags 9", "Segments 0", "Experiments 56", "Other 1"]);
});

test("a difference has both texts, and no needless line", () => {
  assert.deepEqual(changedLines("a\nb\nc\nd\ne", "a\nx\nc\ne\ne"), [" a", "-b", "+x", " c", "-d", "+e", " e"]);
  assert.deepEqual(changedLines("", "a"), ["+a"]);
  assert.deepEqual(changedLines("a\na", "a"), [" a", "-a"]);
  assert.deepEqual(folded(changedLines("1\n2\n3\n4\n5\n6\n7", "1\n2\n3\n4\n5\n6")), [" …", " 3", " 4", " 5", " 6", "-7"]);
});

const STAGES = [["eu"], []].map((regions) => ({ regions, bake_ms: 1_000, result: "" }));

test("the headline names the region in trouble, and is well only if all is known", () => {
  const nodes = ["eu", "us", "ap"].map((region, id) => ({ id, region, role: "voter", is_leader: id === 0, healthy: true, service: "serving" }));
  const cluster = { status: { nodes }, diagnoses: [], freshness: { stale: false } };
  const held = (stage) => [{ hold: "why", stage, stages: STAGES }];
  for (const [news, rollouts, expected] of [
    [{}, [], "eu leads, all is well"],
    [{}, undefined, "eu leads"],
    [{ status: { nodes: [] } }, [], "This node is not in a cluster yet"],
    [{ freshness: { stale: true } }, [], "This node is out of date"],
    [{}, held(2), "1 rollout held in us and ap"],
    [{ diagnoses: [{ severity: "needs_human", seen: "a disk is read-only", nodes: [2] }] }, held(1), "1 problem in ap, 1 rollout held in eu"],
    [{ diagnoses: [{ severity: "needs_human", seen: 'key "node 1" is lost' }] }, [], "1 problem"],
  ]) {
    assert.equal(verdict({ ...cluster, ...news }, rollouts).text, expected);
  }
});

test("a flag beyond the listed ones may be under way", () => {
  const rollout = { state: "baking", operator: "", stage: 1, stages: STAGES, carries: ["flag/a"], carries_total: 1 };
  assert.equal(underWay(rollout, "flag/b"), "");
  assert.equal(underWay({ ...rollout, carries_total: 2 }, "flag/b"), "Perhaps only in eu, stage 1 of 2");
  assert.equal(underWay({ ...rollout, stage: 2 }, "flag/a"), "In all regions, stage 2 of 2");
});

test("views are drawn anew when the rollout no longer carries a flag", { timeout: 60_000 }, async (context) => {
  globalThis.document = new EventTarget();
  const polling = new AbortController();
  context.after(() => polling.abort());
  const news = { rollout: {}, pins: [], queue: [] };
  let rollout = { state: "baking", operator: "", stage: 1, stages: STAGES, carries: ["flag/a"], carries_total: 1 };
  const watch = new Watch({ list: async () => news, rollout: async () => rollout }, news, polling.signal);
  await once(watch, "version");

  rollout = { ...rollout, carries: [], carries_total: 0 };
  await Promise.all([once(watch, "version"), watch.poll()]);
  assert.equal(underWay(watch.rollout, "flag/a"), "");
});

test("each change is sent with the version in which it was read, unless it is a stop or a new flag", () => {
  const changes = [
    { id: "flag/a", version: 3, edit: { kind: "rules", model: {}, adjustment: { deny: { users: ["u"] } } } },
    { id: "flag/b", version: 5, resume: true },
    { id: "flag/c", version: 5, active: false },
    { id: "flag/d", name: "d", version: 5, edit: { kind: "create", model: {} } },
  ];
  const { adjust, rules, read_in_version, keep } = JSON.parse(requestBody(changes, readings(changes, (id) => ({ "flag/b": "mine" })[id])));
  assert.deepEqual([adjust, rules], [{ "flag/a": { deny: { users: ["u"] } } }, undefined]);
  assert.deepEqual([read_in_version, keep], [{ "flag/a": 3, "flag/b": 5 }, { "flag/b": "mine" }]);
});

test("a form that only adds or removes the users of one list becomes a daily edit", () => {
  // `on:a,b` gives on to the users a and b, `DE` gives on to a country, and `DE-a` keeps the user a out of that rule.
  const condition = (attribute, operator, values) => ({ kind: "attribute", attribute, operator, values: values.split(",").filter(Boolean) });
  const rule = (text) => {
    const [[gives, users], [country, denied]] = [text.split(":"), text.split("-")];
    if (users !== undefined) return { conditions: [condition("id", "is_one_of", users)], share: 100, gives };
    const guard = denied === undefined ? [] : [condition("id", "is_none_of", denied)];
    return { conditions: [condition("country", "is_one_of", country), ...guard], share: 100, gives: "on" };
  };
  const booleans = { value_type: "boolean", variants: [{ name: "on", value: "true" }, { name: "off", value: "false" }] };
  const numbers = { value_type: "number", variants: [{ name: "on", value: "9" }, { name: "off", value: "1" }] };
  const [first, any, unnamed] = [{ names_variants: true }, { falls_through: true }, {}];
  for (const [abilities, values, base, edited, expected] of [
    [first, booleans, "on:a DE", "on:a,b,c DE", { allow: { users: ["b", "c"] } }],
    [first, booleans, "DE", "off:b DE", { deny: { users: ["b"] } }],
    [first, booleans, "off:a,b on:c", "off:a on:c", { remove_denied: { users: ["b"] } }],
    [first, booleans, "on:a DE", "DE", { remove_allowed: { users: ["a"] } }],
    [first, booleans, "off:a on:c", "on:c,a", { allow: { users: ["a"] } }],
    [first, booleans, "DE on:a", "DE on:a,b", undefined],
    [first, booleans, "on:a DE", "on:a,b FR", undefined],
    [first, booleans, "on:a DE", "on:b DE", undefined],
    [first, booleans, "on:a off:b", "on:a,c off:b,d", undefined],
    [first, booleans, "off:a on:b", "off:a on:b,a", undefined],
    [first, booleans, "on:a", "on:a,b off:", undefined],
    [first, booleans, "DE-a", "DE-a,b", undefined],
    [any, booleans, "DE on:a", "DE on:a,b", { allow: { users: ["b"] } }],
    [any, booleans, "DE FR", "DE-a FR-a", { deny: { users: ["a"] } }],
    [any, booleans, "DE-a,b FR-a,b", "DE-a FR-a", { remove_denied: { users: ["b"] } }],
    [any, booleans, "DE-a FR-a", "DE-a,b FR-a", undefined],
    [first, numbers, "on:a", "on:a,b", { allow: { users: ["b"], value: { text: "on" } } }],
    [unnamed, numbers, "on:a", "on:a,b", { allow: { users: ["b"], value: { text: "9" } } }],
    [first, numbers, "on:a,b", "on:a", undefined],
  ]) {
    const model = (line) => ({ kind: "flag", ...values, rules: line.split(" ").map(rule) });
    assert.deepEqual(namedUsersEdit(model(base), model(edited), { attributes: ["id"], ...abilities }), expected, `${base} to ${edited}`);
  }
});

test("a refusal gets the advice of the first remedy that the page knows", () => {
  const situation = { environment: "live", isCheck: true, isNow: false, onlyStops: false, accepted: ["size"] };
  const advice = (fields) => adviceFor({ message: "it is so: use --flag", fact: "it is so", status: 409, ...fields }, situation);
  for (const [fields, way, text] of [
    [{ remedies: ["now", "abort"] }, "undo", /^It is so\.$/],
    [{ remedies: ["wait", "replace", "now", "queue"], reason: "rollout-running" }, "check", /^It is so\. Check again to queue/],
    [{ remedies: ["narrow"], reason: "rollout-running" }, "check", /Check again to queue/],
    [{ remedies: ["over", "now"] }, "now", /All regions now/],
    [{ remedies: ["keep-pins", "again"], reason: "reverted-before" }, "override", /rolled back/],
    [{ remedies: ["queue", "now"], reason: "approval-needed" }, "check", /^live needs approvals/],
    [{ remedies: ["over", "keep-pins", "queue", "expect-version", "rollback", "constructor"] }, "check", /use --flag/],
    [{ status: 403 }, "sign-in", /Your changes are kept/],
    [{ findings: [{ field: "rules[0].share" }] }, "correct", /Correct this first/],
  ]) {
    assert.equal(advice(fields).way, way, JSON.stringify(fields));
    assert.match(advice(fields).text, text);
  }
  assert.deepEqual(advice({ remedies: ["accept"], findings: [{ rule: "change/removed" }] }).overrides, { accept: ["size", "removed"] });
});
