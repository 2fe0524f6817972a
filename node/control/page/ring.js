// Draws the regions on a globe, with the leader's links. The table beside it is the text alternative.

import { draw } from "./html.js";
import { answers } from "./verdict.js";
import { list, span } from "./words.js";

/**
 * @import {Member} from "./types.js"
 * @typedef {{x: number, y: number, leads: boolean, votes: boolean, state: string}} Dot
 * @typedef {{region: string, label: {x: number, y: number, anchor: string}, dots: Dot[], leads: boolean, note: string}} Region
 */

const RADIUS = 86;
const NODES_APART = 20;
const WIDTH = 420;
const TOP = 132;

let drawn = "";

/** Draws only what has changed.
 * @type {(svg: SVGElement, nodes: Member[], leader?: Member) => void} */
export function drawRing(svg, nodes, leader) {
  const regions = [...Map.groupBy(nodes, ({ region }) => region)];
  const shown = regions.map(([region, nodes], index) => place(region, nodes, leader, index / regions.length));
  const seen = JSON.stringify(shown);
  if (seen === drawn && svg.firstChild) return;
  drawn = seen;
  const others = shown.filter(({ leads }) => !leads).map(({ region }) => region);
  const who = leader ? `${leader.region} leads` : "no leader";
  svg.setAttribute("aria-label", others.length > 0 ? `Map: ${who}; beside it ${list(others)}` : `Map: ${who}`);
  const bottom = Math.max(RADIUS + 8, ...shown.map(({ label }) => label.y + 20));
  svg.setAttribute("viewBox", `${-WIDTH / 2} ${-TOP} ${WIDTH} ${TOP + bottom}`);
  const from = shown.flatMap(({ dots }) => dots).find(({ leads }) => leads);
  svg.replaceChildren(globe(), ...lines(from, shown), ...shown.flatMap(region));
}

/** @type {(region: string, nodes: Member[], leader: Member | undefined, turn: number) => Region} */
function place(region, nodes, leader, turn) {
  // The first one is on top, and the others follow clockwise.
  const angle = 2 * Math.PI * turn - Math.PI / 2;
  const [x, y] = [Math.cos(angle), Math.sin(angle)];
  const dots = nodes.map((node, index) => {
    const aside = (index - (nodes.length - 1) / 2) * NODES_APART;
    return {
      x: Math.round(x * RADIUS - y * aside),
      y: Math.round(y * RADIUS + x * aside),
      leads: node.is_leader,
      votes: node.role === "voter",
      state: answers(node) ? (node.healthy ? "well" : "odd") : "bad",
    };
  });
  const leads = dots.some((dot) => dot.leads);
  const isMiddle = Math.abs(x) < 0.3;
  const label = {
    x: Math.round(x * (RADIUS + 20)),
    y: Math.round(y * (RADIUS + 24)) - (isMiddle && y < 0 ? 8 : 0),
    anchor: isMiddle ? "middle" : x > 0 ? "start" : "end",
  };
  return { region, label, dots, leads, note: note(nodes, leader, leads) };
}

/** @type {(nodes: Member[], leader: Member | undefined, leads: boolean) => string} */
function note(nodes, leader, leads) {
  if (leads) return "leads";
  if (!nodes.some(answers)) return "no answer";
  const trips = leader?.vitals?.round_trips.filter(({ node }) => nodes.some(({ id }) => id === node)) ?? [];
  // Coarse, so that the drawing stays still.
  const nearest = Math.min(...trips.map(({ micros }) => micros / 1_000));
  if (!Number.isFinite(nearest)) return "";
  return nearest < 1 ? "under 1 ms away" : `${span(Math.round(nearest))} away`;
}

function globe() {
  const meridian = (/** @type {number} */ rx) => draw("ellipse", { rx: `${rx}`, ry: `${RADIUS}` });
  const parallel = (/** @type {number} */ y) => {
    const x = Math.sqrt(RADIUS ** 2 - y ** 2);
    return draw("path", { d: `M${-x} ${y}H${x}` });
  };
  const circles = [meridian(RADIUS), meridian(RADIUS * 0.72), meridian(RADIUS * 0.28)];
  return draw("g", { class: "globe" }, ...circles, ...[-RADIUS / 2, 0, RADIUS / 2].map(parallel));
}

/** @type {(from: Dot | undefined, regions: Region[]) => SVGElement[]} */
function lines(from, regions) {
  if (!from) return [];
  const to = regions.filter(({ leads }) => !leads).flatMap(({ dots }) => dots);
  // Bent towards the middle, as the shortest way over a globe looks.
  const bend = (/** @type {Dot} */ dot) => `${(from.x + dot.x) / 4} ${(from.y + dot.y) / 4}`;
  return to.map((dot) => draw("path", { class: `line ${dot.state}`, d: `M${from.x} ${from.y}Q${bend(dot)} ${dot.x} ${dot.y}` }));
}

/** @type {(region: Region) => SVGElement[]} */
function region({ region, label, dots, note }) {
  const circles = dots.flatMap((dot) => {
    const at = { cx: `${dot.x}`, cy: `${dot.y}` };
    const halo = dot.leads ? [draw("circle", { ...at, r: "12", class: "halo" })] : [];
    const kind = `dot ${dot.state}${dot.leads ? " leads" : ""}${dot.votes ? "" : " learns"}`;
    const cross = dot.state === "bad" ? [draw("path", { class: "cross", d: `M${dot.x - 3} ${dot.y - 3}l6 6m0-6l-6 6` })] : [];
    return [...halo, draw("circle", { ...at, r: "7", class: kind }), ...cross];
  });
  const at = { x: `${label.x}`, y: `${label.y}`, "text-anchor": label.anchor };
  return [...circles, draw("text", { ...at, class: "name" }, region), draw("text", { ...at, dy: "14" }, note)];
}
