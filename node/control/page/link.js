// The node's server-sent events, read with `fetch` because `EventSource` cannot send a token.
// @ts-nocheck

import { credentials } from "./api.js";

/** A node sends a message every second. After this much silence, the connection counts as lost. */
const SILENT_AFTER_MS = 3_500;

const PAUSE_FIRST_MS = 250;
const PAUSE_LONGEST_MS = 4_000;

/** Statuses that a retry does not change. */
const FINAL = [400, 401, 403, 404];

export class Link {
  #closing = null;

  /**
   * Calls `hear(about, told)` with each message, and `turn(state, why)` when the connection becomes `live`,
   * is `lost`, or is `refused` permanently.
   */
  constructor({ hear, turn }) {
    Object.assign(this, { hear, turn });
  }

  /** Subscribes to a project, or to the first one, until the link is closed or reopened. */
  async open(project, token) {
    this.close();
    const closing = (this.#closing = new AbortController());
    let pause = PAUSE_FIRST_MS;
    while (!closing.signal.aborted) {
      try {
        await this.#listen(project, token, closing.signal, () => (pause = PAUSE_FIRST_MS));
      } catch (why) {
        if (closing.signal.aborted) return;
        if (FINAL.includes(why.status)) return this.turn("refused", why);
        this.turn("lost", why);
      }
      await new Promise((resolve) => setTimeout(resolve, pause));
      pause = Math.min(2 * pause, PAUSE_LONGEST_MS);
    }
  }

  close() {
    this.#closing?.abort();
  }

  async #listen(project, token, closing, heard) {
    const silence = new AbortController();
    const silent = () => silence.abort(new Error("it says nothing"));
    let timer = setTimeout(silent, SILENT_AFTER_MS);
    try {
      const path = project ? `events/${encodeURIComponent(project)}` : "events";
      const headers = credentials(token);
      const signal = AbortSignal.any([closing, silence.signal]);
      const answer = await fetch(path, { headers, signal, cache: "no-store" });
      if (!answer.ok) throw await refusal(answer);
      for await (const { about, told } of messages(answer.body)) {
        clearTimeout(timer);
        timer = setTimeout(silent, SILENT_AFTER_MS);
        if (about === "end") throw Object.assign(new Error(told.error), told);
        heard();
        this.turn("live");
        this.hear(about, told);
      }
      throw new Error("it ended the connection");
    } finally {
      clearTimeout(timer);
    }
  }
}

async function refusal(answer) {
  // A proxy that misses the node sends no JSON.
  const { error, hint } = await answer.json().catch(() => ({}));
  return Object.assign(new Error(error ?? answer.statusText), { status: answer.status, hint, isFromNode: Boolean(error) });
}

async function* messages(body) {
  const reader = body.pipeThrough(new TextDecoderStream()).getReader();
  let rest = "";
  for (;;) {
    const { done, value } = await reader.read();
    if (done) return;
    const whole = (rest + value).split("\n\n");
    rest = whole.pop();
    for (const message of whole) {
      const [, about, told] = /^event: (\w+)\ndata: (.*)$/.exec(message) ?? [];
      if (about) yield { about, told: JSON.parse(told) };
    }
  }
}
