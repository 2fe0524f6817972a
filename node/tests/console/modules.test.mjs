// The modules of the flags page that need no browser.

import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";

import { requestBody, shareOf, unsendable } from "../../control/page/flags/changes.js";
import { countries, countryCode } from "../../control/page/flags/countries.js";
import { isProduction } from "../../control/page/flags/environment.js";
import { tabsOf } from "../../control/page/flags/kinds.js";
import { changedLines, folded } from "../../control/page/flags/lines.js";
import { mergeModels, mergeTexts } from "../../control/page/flags/merge.js";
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

test("a merge keeps the rules of both people, and finds each stored rule by the colleague's id", () => {
  // `DE:10` is a rule. The node numbers the stored ones by position, and the form keeps the ids of the base.
  const rule = (text, id) => ({ id, conditions: [{ kind: "attribute", values: [text.split(":")[0]] }], share: Number(text.split(":")[1]), gives: "on" });
  const model = (rules) => ({ description: "", variants: [], targets: [], otherwise: "off", rules });
  const stored = (line) => model(line.split(" ").filter(Boolean).map((text, index) => rule(text, `#${index}`)));
  const base = stored("DE:10 FR:20");
  const edited = (line) => model(line.split(" ").map((text) => rule(text, { DE: "#0", FR: "#1" }[text.split(":")[0]] ?? "")));
  for (const [mine, theirs, expected, conflicts] of [
    ["DE:50 FR:20", "DE:10 FR:5", "DE:50#0 FR:5#1", []],
    ["DE:10 FR:50", "US:1 DE:10 FR:20", "US:1#0 DE:10#1 FR:50#2", []],
    ["DE:10 FR:50", "FR:20", "FR:50#0", []],
    ["DE:10 FR:50", "FR:20 DE:10", "FR:50#0 DE:10#1", []],
    ["FR:20 DE:10", "DE:5 FR:20", "FR:20#1 DE:5#0", []],
    ["IT:1 DE:10 FR:20", "DE:10 FR:20 US:1", "IT:1 DE:10#0 FR:20#1 US:1#2", []],
    ["DE:10 FR:20 US:1", "DE:10 FR:20 US:1", "DE:10#0 FR:20#1 US:1#2", []],
    ["DE:50 FR:20", "AT:10 FR:20", "AT:50#0 FR:20#1", []],
    ["DE:50 FR:20", "DE:5 FR:7", "DE:50#0 FR:7#1", ["the percentage of rule 1"]],
    ["DE:50 FR:20", "FR:20", "DE:50 FR:20#0", ["rule 1"]],
    ["FR:20", "DE:5 FR:20", "FR:20#1", ["rule 1"]],
  ]) {
    const result = mergeModels({ base, mine: edited(mine), theirs: stored(theirs), prefer: "mine" }, true);
    const rules = result.merged.rules.map(({ conditions, share, id }) => `${conditions[0].values}:${share}${id}`);
    assert.deepEqual([rules.join(" "), result.conflicts], [expected, conflicts], `${mine} on ${theirs}`);
  }
});

test("values without names of their own are merged where they are given", () => {
  // The node names the values by their order, and equal ones once.
  const model = (inCountry, otherwise, country = "DE") => {
    const variants = [...new Set([otherwise, inCountry])].map((value, index) => ({ name: `value-${index}`, value }));
    return { variants, otherwise: "value-0", rules: [{ id: "r", conditions: [country], share: 100, gives: variants.at(-1).name }] };
  };
  for (const [mine, theirs, expected, conflicts] of [
    [model("1", "2", "FR"), model("1", "3"), ["1", "3", "FR"], []],
    [model("5", "2"), model("1", "1"), ["5", "1", "DE"], []],
    [model("5", "4"), model("6", "2"), ["6", "4", "DE"], ["the value of rule 1"]],
  ]) {
    const { merged, conflicts: found } = mergeModels({ base: model("1", "2"), mine, theirs, prefer: "theirs" }, false);
    const valueOf = (name) => merged.variants.find((it) => it.name === name).value;
    assert.deepEqual([[valueOf(merged.rules[0].gives), valueOf(merged.otherwise), merged.rules[0].conditions[0]], found], [expected, conflicts]);
  }
});

test("texts are merged line by line", () => {
  for (const [mine, theirs, expected, conflicts] of [
    ["A b c", "a B c", "A B c", 0],
    ["a b x c", "b c", "b x c", 0],
    ["A B c", "a X C", "A B C", 1],
    ["a B c", "a B c", "a B c", 0],
    ["a c", "a B c", "a c", 1],
  ]) {
    const lines = (text) => text.replaceAll(" ", "\n");
    const result = mergeTexts({ base: lines("a b c"), mine: lines(mine), theirs: lines(theirs), prefer: "mine" });
    assert.deepEqual([result.merged, result.conflicts.length], [lines(expected), conflicts], `${mine} on ${theirs}`);
  }
});
