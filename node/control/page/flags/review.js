// The review: shows a dry run in words, resolves conflicts, and publishes or queues.

import { commit, isSignedIn, objectsBySwitch, requestId } from "../api.js";
import { announce, write } from "../dom.js";
import { askReason } from "../rollout-steps.js";
import { signIn } from "../sign-in.js";
import { list, sentence, several, stoppedBy } from "../words.js";
import { action, isStop, requestBody, stopOf } from "./changes.js";
import { openDialog, toast } from "./dialog.js";
import { button, checkbox, h, redraw, tag } from "./html.js";
import { ownerNotice, textsToCommit } from "./owner.js";
import { queuedCard } from "./queue.js";
import { beforeAndAfter, card, changedCard, findingsOf, logistics, refusal, stopWarnings, timing } from "./report.js";
import { alsoTakenBack } from "./rollout.js";
import { stopChoice } from "./safe-value.js";

/** @import {Change} from "./changes.js" */
/** @import {Child} from "./html.js" */
/** @import {Changed, Finding, Listing, Model, Outcome, Page, Queued, Refusal, Rollout} from "./types.js" */

/**
 * Changes that are published apart from the draft.
 * @typedef {{title: string, changes: Change[]}} Plan
 */

/**
 * A request whose outcome is not known yet. The tab keeps it, and sends no other until it is.
 * @typedef {Plan & {body: string}} Sent
 */

/**
 * @param {Page} page
 * @param {Plan} [plan] Without it, the review is about the draft.
 */
export function openReview(page, plan) {
  new Review(page, plan).begin();
}

/** Asks again for the outcome of a request from before a reload, or opens the review that the address asks for.
 * @param {Page} page */
export function resumeInDoubt(page) {
  const { environment, address } = page;
  if (address.has("review")) history.replaceState(null, "", environment.address({ id: address.get("id") }));
  if (environment.recall("sending") || (address.has("review") && environment.draft.size > 0)) openReview(page);
}

/** For a change that leaves the document as it is.
 * @type {(change: Change) => string} */
function idleText(change) {
  if (change.resume) return "Users get the same as now.";
  return isStop(change) ? "Users get this already. The kill switch keeps it that way." : "This is so already.";
}

async function becomePublisher() {
  return (await signIn("Sign in to publish")) && dispatchEvent(new Event("signed-in"));
}

class Review {
  /** The version that the changes were checked against. */
  #base = 0;
  #isQueued = false;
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
    /** @type {Sent | null} */
    this.sent = environment.recall("sending");
    this.isDraft = !plan;
    /** The person has asked for this, and must not take the outcome of the earlier request for its outcome. */
    this.next = this.sent && plan;
    this.changes = (this.sent ?? plan)?.changes ?? [...environment.draft.values()];
    this.title = (this.sent ?? plan)?.title ?? "Review your changes";

    this.report = h("div", { class: "report stack" });
    // A leader of 0.6.0 stages a stop without this.
    const urgent = { checked: this.changes.every(isStop), onchange: () => this.check() };
    this.nowField = checkbox(
      ["All regions now", h("small", {}, "For emergencies: it skips the stages and the queue, and needs a reason.")],
      urgent,
    );
    this.now = /** @type {HTMLInputElement} */ (this.nowField.firstChild);
    this.nowField.hidden = !this.now.checked;
    const keepReason = () => this.isDraft && environment.remember("reason", this.reason.value);
    const value = this.isDraft ? environment.recall("reason") : "";
    this.reason = h("input", {
      value,
      maxlength: "200",
      pattern: ".*\\S.*",
      autocomplete: "off",
      placeholder: "Your colleagues read it in the history",
      oninput: keepReason,
    });
    this.publish = h("button", { id: "publish", class: "main" });
    const onsubmit = (/** @type {Event} */ event) => {
      event.preventDefault();
      this.submit();
    };
    this.form = h(
      "form",
      { id: "decision", "aria-label": "Publish", onsubmit },
      this.nowField,
      h("label", { class: "field" }, "Reason", this.reason),
      this.publish,
    );
    this.dialog = openDialog(page, this.title, this.report, this.form);
  }

  begin() {
    this.show([h("p", { class: "empty" }, "Checking…")]);
    if (this.sent) this.send(this.sent, true);
    else this.check();
  }

  /** @type {(content: (Child | Child[])[], mayPublish?: boolean) => void} */
  show(content, mayPublish = false) {
    redraw(this.report, ...content);
    this.form.hidden = Boolean(this.sent) || (!mayPublish && this.nowField.hidden);
    this.publish.disabled = !mayPublish;
    write(this.publish, `${this.#isQueued ? "Queue for" : "Publish to"} ${this.environment.name}`);
    if (!this.dialog.contains(document.activeElement) || !document.activeElement?.checkVisibility())
      this.dialog.querySelector("h2")?.focus();
  }

  /** @type {(text: string, more: object) => object} */
  fields(text, more) {
    return {
      message: text,
      now_reason: this.now.checked ? text : "",
      reason: this.reason.required ? text : "",
      ...this.#overrides,
      ...more,
    };
  }

  /** @type {(changes: Change[], version: number) => Promise<Outcome>} */
  dryRun(changes, version) {
    return this.environment.dryRun(changes, this.fields("dry run", { based_on_version: version, queue: !this.now.checked }));
  }

  async check() {
    const turn = ++this.#checks;
    this.publish.disabled = true;
    this.reason.required = this.now.checked || Object.keys(this.#overrides).length > 0;
    try {
      const newest = await this.environment.list({ limit: 1 });
      const isUrgentStop = this.now.checked && this.changes.every(isStop);
      this.#rollout = newest.rollout && !isUrgentStop ? await this.environment.rollout() : null;
      const queue = newest.rollout && !this.now.checked ? newest.queue : [];
      const { outcome, conflict, queued } = await this.compare(newest.release?.version ?? 0, queue);
      if (turn !== this.#checks) return;
      // No change of a colleague holds up a stop.
      this.#base = this.changes.every(isStop) ? 0 : (newest.release?.version ?? 0);
      if (queued) this.showQueued(queued);
      else if (conflict) await this.showConflict(conflict.change, conflict.findings);
      else if (outcome) this.showOutcome(outcome, newest);
    } catch (error) {
      if (turn === this.#checks) this.showRefusal(/** @type {Refusal} */ (error), true);
    }
  }

  /**
   * Each change has a version of its own and a request has one. So the node first compares all with the oldest, and if
   * that shows a conflict, each with its own.
   * @param {number} newest
   * @param {Queued[]} queue The changes that these would join.
   * @returns {Promise<{outcome?: Outcome, queued?: Queued, conflict?: {change: Change, findings: Finding[]}}>}
   */
  async compare(newest, queue) {
    const older = this.changes.filter((change) => !isStop(change) && change.version < newest);
    const isConflict = (/** @type {unknown} */ error) => /** @type {Refusal} */ (error).reason === "object-conflict";
    try {
      return { outcome: await this.dryRun(this.changes, Math.min(newest, ...older.map(({ version }) => version))) };
    } catch (error) {
      if (!isConflict(error)) throw error;
    }
    const queued = queue.find(({ ids }) => this.changes.some(({ id }) => ids.includes(id)));
    if (queued) return { queued };
    for (const change of older) {
      /** @type {Refusal | null} */
      const error = await this.dryRun([change], change.version).then(
        () => null,
        (error) => error,
      );
      if (error && isConflict(error))
        return {
          conflict: { change, findings: error.findings?.length ? error.findings : [{ path: "", rule: "", message: error.message }] },
        };
      if (error && (error.status ?? 500) >= 500) throw error;
    }
    return { outcome: await this.dryRun(this.changes, newest) };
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
  showOutcome(outcome, { pins, owner }) {
    const { changed, queued, blocks_for_ms, freshness } = outcome;
    this.#isQueued = Boolean(queued);
    if (queued || blocks_for_ms > 0) this.nowField.hidden = false;
    if (outcome.warnings.some(({ rule }) => rule === "queue/undoes")) return this.showUndo();
    const cards = changed.map((it) => {
      const change = this.changes.find(({ id }) => id === it.id);
      const isStopped = Boolean(outcome.stops?.some(({ id }) => id === it.id));
      return changedCard(it, change, pins, {
        tool: this.discardButton(change),
        choice: change && this.valueChoice(it, change, outcome),
        isStopped,
      });
    });
    const idle = this.changes.filter(({ id }) => !changed.some((it) => it.id === id));
    const idleCards = idle.map((change) =>
      card(
        change.name,
        [],
        this.discardButton(change),
        h("p", { class: "empty" }, freshness.stale ? "This node has it so already, but is out of date." : idleText(change)),
      ),
    );
    const hasTick = cards.some((it) => it.querySelector("[required]"));
    const warnings = outcome.warnings.filter(({ rule }) => !(hasTick && rule === "pin/ended"));
    const { notice, folded } = this.changes.every(isStop)
      ? stopWarnings(warnings)
      : {
          notice:
            warnings.length > 0 && h("div", { class: "notice" }, h("b", {}, several(warnings.length, "warning")), findingsOf(warnings)),
          folded: null,
        };
    const edited = changed.filter(({ id }) => this.changes.some((change) => change.id === id && !isStop(change) && !change.resume));
    this.show(
      [
        queued && this.abortOffer(),
        edited.length > 0 && ownerNotice(owner),
        notice,
        h("ul", { class: "stack" }, cards, idleCards),
        owner === "git" && textsToCommit(edited),
        changed.length > 0 && logistics(outcome),
        folded,
      ],
      true,
    );
    announce(freshness.stale ? this.page.watch.doubt : `Checked. ${timing(outcome)}`);
  }

  /** Absent unless the change stops a flag that is not an ordinary boolean.
   * @type {(changed: Changed, change: Change, outcome: Outcome) => Child} */
  valueChoice({ id, rules: model }, change, { warnings }) {
    if (!isStop(change) || !model || (model.value_type === "boolean" && change.value === undefined)) return null;
    // A leader of 0.6.0 guesses the value, and warns of that.
    const isNeeded = warnings.some(({ rule, path }) => ["stop/guessed", "stop/unforced"].includes(rule) && path === id);
    return this.valueField(model, change, isNeeded);
  }

  /** @type {(model: Model, change: Change, isNeeded: boolean) => Child} */
  valueField(model, change, isNeeded) {
    const { session, watch } = this.page;
    const abilities = session.formats.find(({ name }) => name === watch.news.format)?.form;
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
    const abort = async () => (this.page.session.may_publish || (await becomePublisher())) && askReason(rollout, "abort", onAborted);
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
    this.nowField.hidden = this.changes.some(({ edit }) => edit);
    const cards = this.changes.map((change) => card(change.name, [tag(action(change))], this.discardButton(change)));
    this.show([this.abortOffer(true) ?? button("Check again", () => this.check()), this.isDraft && h("ul", { class: "stack" }, cards)]);
  }

  /** @param {Queued} queued */
  showQueued(queued) {
    this.nowField.hidden = false;
    this.show([
      refusal("A flag can have one queued change. Withdraw this one, or wait for it."),
      queuedCard(this.page, queued, () => this.check()),
    ]);
  }

  /** @type {(change: Change, findings: Finding[]) => Promise<void>} */
  async showConflict(change, findings) {
    const onTop = { ...change, version: this.#base };
    const mine = await this.dryRun([onTop], this.#base).then(
      ({ changed }) => changed[0],
      () => null,
    );
    const keepsSwitch = change.active === undefined && change.edit?.kind !== "restore" && change.edit?.kind !== "delete";
    this.nowField.hidden = !this.now.checked;
    this.show([
      h(
        "div",
        { class: "notice", role: "alert" },
        h("b", {}, `${change.name} has changed since you saw it.`),
        findings.map(({ message }) => h("p", {}, h("bdi", {}, message))),
      ),
      mine?.before && beforeAndAfter(mine.before, mine.after, ["Theirs", "Yours"]),
      h(
        "p",
        {},
        `“Take theirs” discards your change. “Put mine on top” replaces theirs${keepsSwitch ? ", and leaves the switch as it is now" : ""}. You review the result before you publish.`,
      ),
      h(
        "div",
        { class: "buttons" },
        button("Take theirs", () => this.replace(change, null)),
        button("Put mine on top", () => this.replace(change, onTop)),
      ),
    ]);
  }

  /** The node's messages name options of commands, so the page words the common refusals itself.
   * @type {(error: Refusal, isCheck: boolean) => void} */
  showRefusal(error, isCheck) {
    const { message, fact = message, remedies = [], reason: cause, findings = [], status = 500 } = error;
    if (remedies.includes("abort")) return this.showUndo();
    if (findings.some(({ rule }) => rule === "stop/value-needed")) return void this.askForValues(error);
    /** @type {(fields: object) => HTMLElement} */
    const goOn = (fields) =>
      button("Continue anyway", () => {
        Object.assign(this.#overrides, fields);
        this.check();
      });
    let text = sentence(message);
    /** @type {Child} */
    let way = button("Check again", () => this.check());
    // Other readers can fill the queue of dry runs, and must not keep a stop out.
    const mayPublish = isCheck && status >= 500 && this.changes.every(isStop);
    if (mayPublish) text = `The check is not possible now: ${message}. You can stop without it.`;
    else if (message.startsWith("quorum lost")) way = h("a", { href: "../runbooks/quorum-lost.md" }, "Runbook");
    else if (!isCheck && status === 503) text = `Try again, or use the console of another node. This one says: ${message}.`;
    else if (cause === "rollout-running") {
      text = `${sentence(fact)} ${this.now.checked ? "Queue your change instead of “All regions now”." : "Check again to queue your change."}`;
    } else if (remedies.includes("now")) {
      text = `${sentence(fact)} Publish it separately, or choose “All regions now”.`;
      this.nowField.hidden = false;
    } else if (remedies.includes("again")) {
      text = cause === "reverted-before" ? "The same change was rolled out before, and rolled back." : sentence(fact);
      way = goOn({ again: true });
    } else if (remedies.includes("accept")) {
      text = "This change looks like a mistake.";
      way = goOn({ accept: [...(this.#overrides.accept ?? []), ...findings.map(({ rule }) => rule.split("/").at(-1))] });
    } else if (status === 401 || status === 403) {
      text = `${text} Your changes are kept.`;
      way = button("Sign in", async () => (await becomePublisher()) && this.check());
    } else if (findings.some(({ field }) => field)) {
      text = "Correct this first.";
      way = null;
    }
    const belongs = (/** @type {Finding} */ { id }, /** @type {Change} */ change) => id === change.id || id === change.name;
    const cards = this.changes.map((change) => {
      const own = findings.filter((finding) => belongs(finding, change));
      const open = own.length > 0 && h("a", { href: this.environment.address({ id: change.id }) }, `Open ${change.name}`);
      return card(change.name, [tag(action(change))], this.discardButton(change), own.length > 0 && findingsOf(own), open);
    });
    const others = findings.filter((finding) => !this.changes.some((change) => belongs(finding, change)));
    this.show(
      [
        refusal(`Nothing was published. ${text}`, findingsOf(others)),
        cause === "rollout-running" && this.abortOffer(),
        h("div", { class: "buttons" }, way),
        h("ul", { class: "stack" }, cards),
      ],
      mayPublish,
    );
  }

  async submit() {
    if (!isSignedIn() && !(await becomePublisher())) return;
    const body = requestBody(
      this.changes,
      this.fields(this.reason.value.trim(), {
        based_on_version: this.#base,
        queue: this.#isQueued && !this.now.checked,
        request_id: requestId(),
      }),
    );
    this.sent = { title: this.title, changes: this.changes, body };
    this.environment.remember("sending", this.sent);
    this.send(this.sent, false);
  }

  /** @type {(sent: Sent, isRepeat: boolean) => Promise<void>} */
  async send(sent, isRepeat) {
    this.show([h("p", { class: "empty" }, "Publishing…")]);
    /** @type {{outcome?: Outcome, error?: Refusal}} */
    const { outcome, error } = await commit(this.environment.route("objects"), sent.body, isRepeat).then(
      (outcome) => ({ outcome }),
      (error) => ({ error }),
    );
    if (error && !this.dialog.open)
      toast(
        error.inDoubt
          ? "Your change may have been published. The next review asks again."
          : `Nothing was published. ${sentence(error.message)}`,
      );
    if (error?.inDoubt) {
      const again = async () => (![401, 403].includes(error.status ?? 0) || (await becomePublisher())) && this.send(sent, true);
      const text = `${sentence(error.message)} Your change may have been published. Asking again is safe: it is never published twice.`;
      return this.show([refusal(text), h("div", { class: "buttons" }, button("Ask again", again))]);
    }
    this.sent = null;
    this.environment.remember("sending", null);
    if (outcome) this.finish(outcome);
    else if (error?.reason === "object-conflict") this.check();
    else if (error) this.showRefusal(error, false);
  }

  /** @param {Outcome} outcome */
  finish(outcome) {
    const { environment, changes } = this;
    const { release, newest_version, queued, blocks_for_ms } = outcome;
    if (release && !queued) environment.ownVersion = newest_version;
    for (const change of changes) {
      // The person may have changed an object again while the answer was on its way.
      const drafted = environment.draft.get(change.id);
      if (drafted && (!drafted.edit || JSON.stringify(drafted.edit) === JSON.stringify(change.edit)))
        environment.setChange(change.id, null);
    }
    if (this.isDraft) environment.remember("reason", "");
    if (queued) return this.conclude(`Queued. ${timing(outcome)}`);
    const stops = outcome.stops ?? [];
    if (!release && stops.length > 0) return this.conclude("The flag is stopped. Users get the same as before.");
    if (!release && outcome.warnings.some(({ rule }) => rule === "stop/waits"))
      return this.conclude("The flag stays stopped in each region until the running rollout reaches it.");
    if (!release && changes.some(({ resume }) => resume)) return this.conclude("The flag is resumed. Users get the same as before.");
    if (!release) return this.conclude("All of this is so already. Nothing was published.");
    const stopped =
      changes.every(isStop) &&
      blocks_for_ms === 0 &&
      stops.length === changes.length &&
      `${list(changes.map(({ name }) => name))} ${changes.length > 1 ? "are" : "is"} stopped`;
    const published = `Version ${release.version} is published to ${environment.name}.`;
    this.conclude(`${published} ${stopped ? `${stopped}.` : timing(outcome)}`);
    if (stopped) {
      environment.arrival(release.version).then(
        ({ unconfirmed: gap, clients }) =>
          toast(`${published} ${stopped}${gap ? `, but ${gap}` : " in all regions"}${clients ? `; ${clients}` : ""}.`),
        () => toast(`${published} ${stopped}, but this node cannot determine which regions have the kill switch.`),
      );
    }
    this.stillStopped(outcome).then(
      (text) => text && toast(`${published} ${text} ${timing(outcome)}`),
      () => toast(`${published} ${timing(outcome)} The node does not report whether a colleague has stopped a flag meanwhile.`),
    );
  }

  /** An edit keeps a stop, also one from after the review, so users may not get what the review has promised.
   * @param {Outcome} outcome */
  async stillStopped({ changed, newest_version }) {
    const isEdit = (/** @type {Change} */ { id, edit, active }) =>
      edit &&
      active === undefined &&
      !["create", "delete"].includes(edit.kind) &&
      changed.some((it) => it.id === id && !it.switch && (it.before || edit.kind !== "copy"));
    const edited = new Set(this.changes.filter(isEdit).map(({ id }) => id));
    if (edited.size === 0) return "";
    const off = await objectsBySwitch(this.environment.route("objects"), newest_version, false);
    const [first, ...others] = off.filter(({ id }) => edited.has(id));
    if (!first) return "";
    const which = others.length > 0 ? `${first.name} and ${several(others.length, "other flag")} are` : `${first.name} is`;
    const [state, way] = stopOf(first.pins) ? ["stopped", "resume it"] : ["off", "switch it on"];
    return `${which} still ${state}${others.length > 0 ? "" : stoppedBy(first)}. Your change reaches no user until you ${way}.`;
  }

  /** @param {string} text */
  conclude(text) {
    this.dialog.close();
    toast(text);
    this.page.watch.poll();
    if (this.next) openReview(this.page, this.next);
  }
}
