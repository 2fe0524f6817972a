// The open object: what is published, and what the node says about the person's change of it.

import { oneAtATime } from "../html.js";
import { readings } from "./changes.js";
import { namedUsersEdit } from "./named-users.js";

/** @import {Change, Edit} from "./changes.js" */
/** @import {Changed, Finding, Found, Page, Refusal} from "../types.js" */

/** The node checks an edit after this pause in the typing. */
const TYPING_PAUSE_MS = 250;

/** Sends the event `checked` when the node has answered, and `replaced` when a form has to be drawn anew. */
export class Subject extends EventTarget {
  /** @type {Found | null} */
  found = null;
  /** The object with the person's change.
   * @type {Changed | null} */
  preview = null;
  /** Why the change cannot be published.
   * @type {{rule?: string, field?: string, message: string}[]} */
  problems = [];
  /** @type {Finding[]} */
  warnings = [];
  /** What the form shows while there is no edit. It is older than `found` while the person is in the form.
   * @type {Found | null | undefined} */
  #drawn;
  #typing = 0;
  #isEditing = false;
  /** The form shows an edit that is published, and `found` is still from before it. */
  #isPublished = false;

  /**
   * @param {Page} page
   * @param {string} id
   */
  constructor({ session, environment, watch, signal }, id) {
    super();
    this.session = session;
    this.environment = environment;
    this.watch = watch;
    this.id = id;
    let last = this.change;
    const onDraft = () => {
      // The edit was discarded or published.
      if (last && last.edit !== this.change?.edit && !this.#isEditing) {
        // After a merge the form lacks the colleague's edits, so the next edit must not begin from it.
        const isNext = environment.ownVersion === (this.found?.release.version ?? 0) + 1;
        this.#isPublished = !this.change && isNext && !this.#isOvertaken(last);
        if (!this.#isPublished) this.#replace();
      }
      last = this.change;
      clearTimeout(this.#typing);
      this.#typing = setTimeout(this.check, last ? TYPING_PAUSE_MS : 0);
    };
    environment.addEventListener("draft", onDraft, { signal });
    // The page's bar reports a node that does not answer.
    watch.addEventListener("version", () => this.load().catch(() => {}), { signal });
    watch.addEventListener("news", () => this.isBehind && this.#catchUp() && this.check(), { signal });
  }

  get change() {
    return this.environment.draft.get(this.id);
  }

  get object() {
    return this.found?.object ?? null;
  }

  /** Whether a colleague has changed the object since the edit began. The form stays as it is, so `preview` has more than it shows. */
  get isMerged() {
    return this.#isOvertaken(this.change);
  }

  /** @param {Change | undefined} change */
  #isOvertaken(change) {
    return change?.base !== undefined && change.base.text !== this.object?.text;
  }

  /** Whether the form has no edit, and does not show a colleague's change yet. */
  get isBehind() {
    return !this.change && this.#drawn?.object?.digest !== this.object?.digest;
  }

  #replace() {
    this.#drawn = this.found;
    this.dispatchEvent(new Event("replaced"));
  }

  /** Waits until the person has left the form, because a new rule at its top would put another rule under their caret. */
  #catchUp() {
    const isFree = !document.activeElement?.closest("#rules, #json");
    if (isFree) this.#replace();
    return isFree;
  }

  load = oneAtATime(async () => {
    this.found = await this.environment.find(this.id);
    if (this.#isPublished && !this.change) this.#replace();
    else if (this.#drawn !== undefined && this.isBehind) this.#catchUp();
    else this.#drawn = this.found;
    this.#isPublished = false;
    await this.check();
  });

  /**
   * An edit stays based on the version in which it began, so that the leader merges it with a colleague's change.
   * @param {Edit | undefined} edit
   */
  setEdit(edit) {
    // Without an edit, the form has what is published.
    if (!edit) this.#drawn = this.found;
    const { id, change } = this;
    const [found, object] = [this.#drawn, this.#drawn?.object];
    const version = this.#isPublished ? this.environment.ownVersion : (found?.release.version ?? 0);
    const base = object && !this.#isPublished ? { rules: object.rules, text: object.text } : undefined;
    const begun = { id, name: object?.name ?? id, role: object?.role ?? "other", version, base };
    const next = { ...(change ?? begun), edit };
    const abilities = this.session.abilities(this.watch.news.format);
    if (edit?.kind === "rules" && next.base?.rules && abilities)
      next.edit = { ...edit, adjustment: namedUsersEdit(next.base.rules, edit.model, abilities) };
    this.#isEditing = true;
    this.environment.setChange(id, next);
    this.#isEditing = false;
  }

  check = oneAtATime(async () => {
    const { change, environment, id } = this;
    try {
      const changes = environment.changesFor(id);
      // Only the review asks about a conflict.
      const fields = { ...readings(changes, () => "mine"), queue: true, again: true, reason: "a preview" };
      const outcome = change && (await environment.dryRun(changes, fields));
      if (change !== this.change) return;
      this.preview = outcome?.changed.find((it) => it.id === id) ?? null;
      this.warnings = outcome?.warnings.filter(({ rule }) => !rule.startsWith("pin/") && rule !== "queue/undoes") ?? [];
      this.problems = [];
    } catch (error) {
      if (change !== this.change) return;
      const { message, reason, findings = [] } = /** @type {Refusal} */ (error);
      const own = (/** @type {Finding} */ it) =>
        it.id && ![id, change?.name].includes(it.id) ? { message: `${it.id}: ${it.message}` } : it;
      this.preview = null;
      this.warnings = [];
      const isQueued = reason === "object-conflict" && this.watch.news.queue.some(({ ids }) => ids.includes(id));
      if (isQueued) this.problems = [{ message: "another change of it is queued: withdraw that, or wait for it" }];
      else this.problems = findings.length > 0 ? findings.map(own) : [{ message }];
    }
    this.dispatchEvent(new Event("checked"));
  });
}
