// Who gets what after each step of a queued change, and the kill switches that stand against it.

import { beforeAndAfter } from "../flags/report.js";
import { h, icon, moment, nameOf, since } from "../html.js";
import { person } from "../words.js";
import { endsWithRepeat } from "./state.js";

/** @import {Pin, Queued} from "../types.js" */

/** @type {(entry: Queued, steps: Queued["steps"]) => HTMLElement} */
export function stepList(entry, steps) {
  const { ids, steps_done, ramp } = entry;
  const real = endsWithRepeat(entry) ? steps.slice(0, -1) : steps;
  const items = real.map(({ not_before_ms, changes }, index) => {
    const title = [real.length + steps_done > 1 && `Step ${steps_done + index + 1}`, not_before_ms && `From ${moment(not_before_ms)}`];
    const words = changes.flatMap(({ description, before, after }, at) =>
      before === after
        ? h("p", {}, h("bdi", {}, description || `${nameOf(ids[at])} stays as it is.`))
        : [h("p", {}, h("bdi", {}, description)), beforeAndAfter(before || "does not exist", after || "does not exist")],
    );
    return h("li", { class: "step" }, title.some(Boolean) && h("b", {}, title.filter(Boolean).join(" · ")), words);
  });
  const end = `The ramp ends when ${ramp?.shares.at(-1)} % has baked${ramp?.check ? " and passed the check" : ""}.`;
  return h("ol", { class: "stack" }, items, real !== steps && h("li", {}, end));
}

/** Says who has stopped each of these objects, and why.
 * @type {(pins: Pin[], ids: string[]) => HTMLElement[]} */
export const stopNotices = (pins, ids) =>
  pins
    .filter(({ id, gives }) => gives !== undefined && ids.includes(id))
    .map(({ id, by, time_ms, reason, ends_with }) =>
      h(
        "p",
        { class: "notice stopped" },
        icon("stop"),
        h(
          "span",
          {},
          h("b", {}, h("bdi", {}, nameOf(id)), " was stopped"),
          ` by ${person(by)} `,
          since(time_ms),
          reason && [": ", h("q", {}, reason)],
          ends_with
            ? `. The rollout of version ${ends_with} ends that kill switch.`
            : ". That kill switch holds until the flag is resumed.",
        ),
      ),
    );
