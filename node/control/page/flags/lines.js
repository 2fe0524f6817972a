// The difference of two texts, line by line. Nothing here needs a browser.

/** Bounds the table of the comparison. Beyond it, all lines between the common start and end count as changed. */
const MAX_CELLS = 1_000_000;

const CONTEXT_LINES = 4;

/**
 * @param {string} before
 * @param {string} after
 * @returns {string[]} All lines, each after `+`, `-` or a space.
 */
export function changedLines(before, after) {
  const [old, now] = [before, after].map((text) => (text ? text.split("\n") : []));
  let start = 0;
  while (start < old.length && old[start] === now[start]) start += 1;
  let end = 0;
  while (end < Math.min(old.length, now.length) - start && old.at(-1 - end) === now.at(-1 - end)) end += 1;
  const same = (/** @type {string} */ line) => ` ${line}`;
  return [
    ...old.slice(0, start).map(same),
    ...aligned(old.slice(start, old.length - end), now.slice(start, now.length - end)),
    ...old.slice(old.length - end).map(same),
  ];
}

/**
 * Replaces the unchanged lines that are far from a change by an ellipsis.
 * @param {string[]} lines
 */
export function folded(lines) {
  const isNear = lines.map((_, index) =>
    lines.slice(Math.max(0, index - CONTEXT_LINES), index + CONTEXT_LINES + 1).some((line) => line[0] !== " "),
  );
  return lines.flatMap((line, index) => (isNear[index] ? line : index === 0 || isNear[index - 1] ? " …" : []));
}

/** Keeps the longest common subsequence.
 * @type {(old: string[], now: string[]) => string[]} */
function aligned(old, now) {
  if (old.length * now.length > MAX_CELLS) return [...old.map((line) => `-${line}`), ...now.map((line) => `+${line}`)];
  const common = Array.from({ length: old.length + 1 }, () => new Uint16Array(now.length + 1));
  for (let a = old.length - 1; a >= 0; a -= 1) {
    for (let b = now.length - 1; b >= 0; b -= 1)
      common[a][b] = old[a] === now[b] ? common[a + 1][b + 1] + 1 : Math.max(common[a + 1][b], common[a][b + 1]);
  }
  const lines = [];
  for (let a = 0, b = 0; a < old.length || b < now.length;) {
    if (old[a] === now[b]) {
      lines.push(` ${old[a++]}`);
      b += 1;
    } else if (b === now.length || (a < old.length && common[a + 1][b] >= common[a][b + 1])) lines.push(`-${old[a++]}`);
    else lines.push(`+${now[b++]}`);
  }
  return lines;
}
