// The review: shows a dry run in words, resolves conflicts, and publishes or queues.

import { commit, SENT } from "../commit.js";
import { openDialog, toast } from "../dialog.js";
import { announce, button, h, redraw, tag } from "../html.js";
import { followedEntry } from "../pending/entry.js";
import { askReason } from "../rollout-steps.js";
import { list, sentence, several } from "../words.js";
import { action, isNumbered, isStop, readings, requestBody } from "./changes.js";
import { conflictReport, isDecidedByField } from "./conflict.js";
import { Decision } from "./decision.js";
import { ownerNotice, textsToCommit } from "./owner.js";
import { adviceFor } from "./refusals.js";
import {
  areTold,
  card,
  changedCard,
  findingsOf,
  logistics,
  quorumAdvice,
  refusal,
  stopWarnings,
  timing,
  warningsNotice,
} from "./report.js";
import { tellResult, unreachedNotice } from "./result.js";
import { alsoTakenBack } from "./rollout.js";
import { stopChoice } from "./safe-value.js";

/** @import {Child} from "../html.js" */
/** @import {Changed, Finding, Listing, Model, Outcome, Page, Queued, Refusal, Rollout} from "../types.js" */
/** @import {Change, Side} from "./changes.js" */
/** @import {Advice} from "./refusals.js" */

/**
 * Changes that are published apart from the draft.
 * @typedef {{title: string, changes: Change[]}} Plan
 */

/**
 * @param {Page} page
 * @param {Plan} [plan] Without it, the review is about the draft.
 */
export function openReview(page, plan) {
  new Review(page, plan).begin();
}

/** For a change that leaves the document as it is.
 * @type {(change: Change) => string} */
function idleText(change) {
  if (change.resume) return "Users get the same as now.";
  return isStop(change) ? "Users get this already. The kill switch keeps it that way." : "This is so already.";
}

/** @type {(refusal: Refusal) => Finding[]} */
const conflictsOf = ({ findings = [] }) => findings.filter(({ rule }) => rule === "objects/conflict");

class Review {
  /** The version that the changes were checked against. The leader refuses them if one of their objects has changed since. */
  #base = 0;
  /** @type {Outcome["queued"]} */
  #queued = null;
  /** The decisions of conflicts, by id. They hold only for `#base`.
   * @type {Map<string, Side>} */
  #choices = new Map();
  /** The ids for which a publish was refused, because they had changed since the review.
   * @type {string[]} */
  #overtaken = [];
  /** @type {{again?: boolean, accept?: string[]}} */
  #overrides = {};
  /** Counts checks, because an earlier one may be answered later. */
  #checks = 0;
  /** @type {Rollout | null} */
  #rollout = null;

  /**
   * @param {Page} page
   * @param {Plan} [plan]
   */
  constructor(page, plan) {
    const { environment } = page;
    this.page = page;
    this.environment = environment;
    this.isDraft = !plan;
    this.changes = plan?.changes ?? environment.unsent;
    this.report = h("div", { class: "report stack" });
    const { changes, isDraft } = this;
    this.decision = new Decision(environment, { changes, isDraft, onChange: () => this.check(), onSubmit: () => this.submit() });
    this.dialog = openDialog(page, plan?.title ?? "Review your changes", this.report, this.decision.form);
  }

  begin() {
    this.show([h("p", { class: "empty" }, "Checking…")]);
    this.check();
  }

  /** @type {(content: (Child | Child[])[], isReady?: boolean) => void} */
  show(content, isReady = false) {
    redraw(this.report, ...content);
    this.decision.show(isReady, this.#queued);
    if (!this.dialog.contains(document.activeElement) || !document.activeElement?.checkVisibility())
      this.dialog.querySelector("h2")?.focus();
  }

  /** A publish has the same fields as its dry run, so it gives the result that the review has shown, or is refused.
   * @type {(text: string, changes?: Change[], choice?: (id: string) => Side | undefined) => object} */
  fields(text, changes = this.changes, choice = (/** @type {string} */ id) => this.#choices.get(id)) {
    const { isNow, reason, schedule } = this.decision;
    return {
      message: text,
      now_reason: isNow ? text : "",
      reason: reason.required ? text : "",
      // No change of a colleague holds up a stop.
      based_on_version: changes.every(isStop) ? 0 : this.#base,
      ...readings(changes, choice),
      ...schedule,
      ...this.#overrides,
    };
  }

  signIn = () => this.page.session.signInAgain("Sign in to publish");

  /** @type {(changes: Change[], choice?: (id: string) => Side | undefined) => Promise<Outcome>} */
  dryRun(changes, choice) {
    return this.environment.dryRun(changes, { ...this.fields("dry run", changes, choice), queue: !this.decision.isNow });
  }

  /** @param {boolean} [isRepeat] */
  async check(isRepeat = false) {
    const turn = ++this.#checks;
    const isCurrent = () => turn === this.#checks;
    this.decision.button.disabled = true;
    this.decision.reason.required = this.decision.isNow || Object.keys(this.#overrides).length > 0;
    try {
      const newest = await this.environment.list({ limit: 1 });
      const isUrgentStop = this.decision.isNow && this.changes.every(isStop);
      this.#rollout = newest.rollout && !isUrgentStop ? await this.environment.rollout() : null;
      if (!isCurrent()) return;
      if (this.#choices.size === 0) this.#base = newest.release?.version ?? 0;
      const outcome = await this.dryRun(this.changes).catch(async (/** @type {Refusal} */ error) => {
        if (error.reason !== "object-conflict") throw error;
        await this.meetConflict(error, isCurrent, isRepeat);
      });
      if (outcome && isCurrent()) this.showOutcome(outcome, newest);
    } catch (error) {
      if (isCurrent()) this.showRefusal(/** @type {Refusal} */ (error), true);
    }
  }

  /** Rejects with the error unless it is about a queued change or a colleague's.
   * @type {(error: Refusal, isCurrent: () => boolean, isRepeat: boolean) => Promise<void>} */
  async meetConflict(error, isCurrent, isRepeat) {
    const { release, queue } = await this.environment.list({ limit: 1 });
    if (!isCurrent()) return;
    // The refusal may only mean that `#base` is out of date.
    if (!isRepeat && (release?.version ?? 0) > this.#base) {
      this.#choices.clear();
      return this.check(true);
    }
    const [finding] = conflictsOf(error);
    const change = this.changes.find(({ id }) => id === finding?.path);
    if (!change) throw error;
    // Its rules may name a new segment.
    const own = this.changes.filter((it) => it === change || (it.role === "segment" && it.edit?.kind === "create"));
    const mine = await this.dryRun(own, () => "mine").catch(() => null);
    if (!isCurrent()) return;
    // Overwriting a colleague's edit does not help if the conflict is with a queued change.
    const queued = !mine && !this.decision.isNow && queue.find(({ ids }) => ids.includes(change.id));
    if (queued) return this.showQueued(queued);
    this.show(conflictReport({ change, finding, mine }, (side) => this.choose(change, side)));
  }

  /** @type {(change: Change, side: Side) => void} */
  choose(change, side) {
    if (side === "mine" || isDecidedByField(change)) {
      this.#choices.set(change.id, side);
      return void this.check();
    }
    const discarded = isNumbered(change) ? this.changes.filter(({ edit }) => edit?.kind === "copy") : [change];
    discarded.forEach((it) => this.replace(it, null));
  }

  /** @type {(change: Change, next: Change | null) => void} */
  replace(change, next) {
    this.changes = this.changes.flatMap((other) => (other === change ? (next ?? []) : other));
    if (this.isDraft) this.environment.setChange(change.id, next);
    if (this.changes.length > 0) this.check();
    else this.conclude("Nothing was published.");
  }

  /** @param {Change | undefined} change */
  discardButton(change) {
    return (
      this.isDraft &&
      change &&
      button("Discard", () => this.replace(change, null), { class: "bare", "aria-label": `Discard the change of ${change.name}` })
    );
  }

  /** Warnings come first, so that no long list of changes hides them.
   * @type {(outcome: Outcome, newest: Listing) => void} */
  showOutcome(outcome, newest) {
    const { pins, owner } = newest;
    const { changed, queued, blocks_for_ms, freshness } = outcome;
    this.#queued = queued;
    // Only an admin can skip an approval.
    const isBound = queued?.change?.waits_for === "approval" && !this.environment.rights.may_administer;
    if (!isBound && ((queued && this.decision.times.hidden) || blocks_for_ms > 0)) this.decision.offerNow();
    if (outcome.warnings.some(({ rule }) => rule === "queue/undoes")) return this.showUndo();
    const idle = this.changes.filter(({ id }) => !changed.some((it) => it.id === id));
    const givenUp = idle.find(({ id }) => this.#choices.get(id) === "theirs");
    if (givenUp) return this.replace(givenUp, null);
    const cards = changed.map((it) => {
      const change = this.changes.find(({ id }) => id === it.id);
      const isStopped = Boolean(outcome.stops?.some(({ id }) => id === it.id));
      return changedCard(it, change, pins, { tool: this.discardButton(change), choice: change && this.valueChoice(it, change), isStopped });
    });
    const idleCards = idle.map((change) =>
      card(
        change.name,
        [],
        this.discardButton(change),
        h("p", { class: "empty" }, freshness.stale ? "This node has it so already, but is out of date." : idleText(change)),
      ),
    );
    const hasTick = cards.some((it) => it.querySelector("[required]"));
    const warnings = outcome.warnings.filter(({ rule }) => rule !== "objects/merged" && !(hasTick && rule === "pin/ended"));
    const { notice, folded } = this.changes.every(isStop) ? stopWarnings(warnings) : { notice: warningsNotice(warnings), folded: null };
    const edited = changed.filter(({ id }) => this.changes.some((change) => change.id === id && !isStop(change) && !change.resume));
    this.show(
      [
        freshness.stale ? quorumAdvice() : this.changes.every(isStop) && unreachedNotice(this.environment, newest),
        this.mergeNotice(outcome),
        queued && this.abortOffer(),
        edited.length > 0 && ownerNotice(owner),
        notice,
        h("ul", { class: "stack" }, cards, idleCards),
        owner === "git" && textsToCommit(edited),
        changed.length > 0 && logistics(outcome, !areTold(outcome, this.changes)),
        folded,
      ],
      true,
    );
    announce(freshness.stale ? this.page.watch.doubt : `Checked. ${timing(outcome)}`);
  }

  /** Absent unless a colleague has changed one of the objects, and the person has not decided about that.
   * @param {Outcome} outcome */
  mergeNotice({ warnings }) {
    const ids = new Set([...this.#overtaken, ...warnings.filter(({ rule }) => rule === "objects/merged").map(({ path }) => path)]);
    const names = this.changes.filter(({ id }) => ids.has(id) && !this.#choices.has(id)).map(({ name }) => name);
    const refused = this.#overtaken.length > 0 ? "Nothing was published. " : "";
    const text = `${refused}A colleague has changed ${list(names)} meanwhile. Their edits stay, and yours are shown on top.`;
    return names.length > 0 && h("p", { class: "notice", role: "alert" }, text);
  }

  /** Absent unless the change stops a flag that is not an ordinary boolean.
   * @type {(changed: Changed, change: Change) => Child} */
  valueChoice({ rules: model }, change) {
    if (!isStop(change) || !model || (model.value_type === "boolean" && change.value === undefined)) return null;
    return this.valueField(model, change, false);
  }

  /** @type {(model: Model, change: Change, isNeeded: boolean) => Child} */
  valueField(model, change, isNeeded) {
    const { session, watch } = this.page;
    const abilities = session.abilities(watch.news.format);
    const choose = (/** @type {string} */ value) => this.replace(change, { ...change, value: value || undefined });
    return abilities && stopChoice({ model, abilities, change, isNeeded }, choose);
  }

  /** A flag whose rules the page cannot show gets the node's commands instead of a field.
   * @param {Refusal} error */
  async askForValues({ message, findings = [] }) {
    const cards = this.changes.map(async (change) => {
      const own = findings.filter(({ path }) => path === change.id);
      const found = own.length > 0 && isStop(change) ? await this.environment.find(change.id).catch(() => null) : null;
      const field = found?.object?.rules && this.valueField(found.object.rules, change, true);
      return card(change.name, [tag(action(change))], this.discardButton(change), field || findingsOf(own));
    });
    this.show([refusal(sentence(message)), h("ul", { class: "stack" }, await Promise.all(cards))]);
  }

  /** Absent unless the running rollout changes one of these objects too.
   * @param {boolean} [isUndo] */
  abortOffer(isUndo = false) {
    const rollout = this.#rollout;
    const carried = this.changes.filter(({ id }) => rollout?.carries?.includes(id));
    if (!rollout || (carried.length === 0 && !isUndo)) return null;
    const onAborted = () => {
      if (isUndo && this.isDraft && this.changes.length === 1) this.environment.setChange(this.changes[0].id, null);
      this.conclude(`The rollout of version ${rollout.version} is aborted.`);
    };
    const abort = async () => (this.environment.rights.may_publish || (await this.signIn())) && askReason(rollout, "abort", onAborted);
    const names = list(carried.map(({ name }) => name)) || "this";
    const ids = carried.map(({ id }) => id);
    return h(
      "div",
      { class: "notice stack", role: "alert" },
      h(
        "p",
        {},
        h("b", {}, `Version ${rollout.version} changes ${names}, and is still rolling out. `),
        `${isUndo ? "An undo would wait" : "A queued change waits"} until all regions have that version.`,
      ),
      h("p", {}, `An abort rolls it back immediately. ${alsoTakenBack(rollout, ids)}`),
      h("div", {}, button("Abort the rollout", abort, { class: isUndo ? "main danger" : "danger" })),
    );
  }

  /** The page never queues an undo. Only a switch can go to all regions instead. */
  showUndo() {
    if (this.changes.some(({ edit }) => edit)) this.decision.nowField.hidden = true;
    else this.decision.offerNow();
    const cards = this.changes.map((change) => card(change.name, [tag(action(change))], this.discardButton(change)));
    this.show([this.abortOffer(true) ?? button("Check again", () => this.check()), this.isDraft && h("ul", { class: "stack" }, cards)]);
  }

  /** @param {Queued} queued */
  showQueued(queued) {
    this.decision.offerNow();
    const { project, environment, signal } = this.page;
    const waiting = followedEntry({ project, environment, onDone: () => this.check() }, signal, ({ number }) => number === queued.number);
    this.show([refusal("Your change conflicts with one in the queue. Remove that one, or wait for it."), waiting]);
  }

  /** @type {(advice: Advice) => Child} */
  wayOut({ way, overrides }) {
    const override = () => {
      Object.assign(this.#overrides, overrides);
      this.check();
    };
    if (way === "override") return button("Continue anyway", override);
    if (way === "runbook") return quorumAdvice();
    if (way === "sign-in") return button("Sign in", async () => (await this.signIn()) && this.check());
    return way !== "correct" && button("Check again", () => this.check());
  }

  /** @type {(error: Refusal, isCheck: boolean) => void} */
  showRefusal(error, isCheck) {
    const { reason, findings = [] } = error;
    const advice = adviceFor(error, {
      environment: this.environment.name,
      isCheck,
      isNow: this.decision.isNow,
      onlyStops: this.changes.every(isStop),
      accepted: this.#overrides.accept ?? [],
    });
    if (advice.way === "undo") return this.showUndo();
    if (findings.some(({ rule }) => rule === "stop/value-needed")) return void this.askForValues(error);
    if (advice.way === "now") this.decision.offerNow();
    const belongs = (/** @type {Finding} */ { id }, /** @type {Change} */ change) => id === change.id || id === change.name;
    const cards = this.changes.map((change) => {
      const own = findings.filter((finding) => belongs(finding, change));
      const open = own.length > 0 && h("a", { href: this.environment.address({ id: change.id }) }, `Open ${change.name}`);
      return card(change.name, [tag(action(change))], this.discardButton(change), own.length > 0 && findingsOf(own), open);
    });
    const others = findings.filter((finding) => !this.changes.some((change) => belongs(finding, change)));
    this.show(
      [
        refusal(`Nothing was published. ${advice.text}`, findingsOf(others)),
        (error.other_facts ?? []).map((fact) => refusal(`Also: ${sentence(fact)}`)),
        reason === "rollout-running" && this.abortOffer(),
        h("div", { class: "buttons" }, this.wayOut(advice)),
        h("ul", { class: "stack" }, cards),
      ],
      advice.way === "unchecked",
    );
  }

  async submit() {
    const { environment, changes, decision } = this;
    // The person then sees the review again, under their own rights.
    if (!environment.rights.may_publish) return void ((await this.signIn()) && this.check());
    const fields = { ...this.fields(decision.reason.value.trim()), queue: Boolean(this.#queued) && !decision.isNow };
    const ids = this.isDraft ? changes.map(({ id }) => id) : [];
    const names = changes.length > 3 ? several(changes.length, "flag") : list(changes.map(({ name }) => name));
    const subject = { what: `Your change of ${names} in ${environment.path}`, draft: { path: environment.path, ids } };
    // An answer to an earlier check must not offer the button again.
    this.#checks += 1;
    this.show([h("p", { class: "empty" }, SENT)]);
    decision.form.hidden = true;
    try {
      /** @type {{answer?: Outcome, version?: number | null}} */
      const { answer, version } = await commit(
        environment.route("objects"),
        (request_id) => requestBody(changes, { ...fields, request_id }),
        subject,
      );
      environment.dropPublished(ids, answer?.release && !answer.queued ? answer.newest_version : version);
      this.conclude(
        answer ? "" : version ? `Version ${version} is published to ${environment.name}.` : "The cluster has accepted your change.",
      );
      if (answer) tellResult(this.page, changes, answer);
    } catch (error) {
      const refused = /** @type {Refusal} */ (error);
      // The bar at the top of the page then has the outcome.
      if (refused.inDoubt || refused.status === 401 || !this.dialog.open) this.dialog.close();
      else if (refused.reason === "object-conflict") {
        this.#overtaken = conflictsOf(refused).map(({ path }) => path);
        this.check();
      } else this.showRefusal(refused, false);
    }
  }

  /** @param {string} text */
  conclude(text) {
    this.dialog.close();
    if (text) toast(text);
    this.page.watch.poll();
    this.page.project.poll();
  }
}
