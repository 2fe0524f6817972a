"""Compares measurements with their targets, and writes them as a table, as JSON and as SVG."""

import argparse
import json
import math
import resource
import signal
import statistics
import sys
import traceback
from collections.abc import Callable, Iterable, Mapping, Sequence
from pathlib import Path
from unittest import SkipTest

COLOURS = ("#16a34a", "#dc2626", "#2563eb", "#d97706", "#7c3aed", "#0891b2", "#475569")
LEFT, RIGHT, TOP, BOTTOM, PANEL_HEIGHT = 70, 850, 44, 214, 250

Figures = dict[str, float]
Series = Mapping[str, Sequence[float]]


def figure(value: float) -> str:
    return f"{value:.0f}" if abs(value) >= 100 else f"{value:.4g}" if abs(value) >= 10 else f"{value:.3g}"


def in_turns(rounds: int, contenders: Mapping[str, Callable[[], Figures]]) -> dict[tuple[str, str], list[float]]:
    """Returns each round's value by contender and figure. The order alternates, so that drift favours no side."""
    values: dict[tuple[str, str], list[float]] = {}
    for number in range(rounds):
        for name in list(contenders)[:: (-1) ** number]:
            for figure, value in contenders[name]().items():
                values.setdefault((name, figure), []).append(value)
    return values


def ratios(values: Sequence[float], baselines: Sequence[float]) -> list[float]:
    """Divides round by round: rates on a shared machine drift, but the ratio of neighbours in time is stable."""
    return [value / baseline for value, baseline in zip(values, baselines, strict=True)]


class Results:
    def __init__(self) -> None:
        self.rows: list[dict[str, object]] = []
        self.details: dict[str, object] = {}
        self.charts: dict[str, list[str]] = {}
        self.unjudged_units: tuple[str, ...] = ()

    def row(
        self,
        what: str,
        rounds: float | Iterable[float],
        unit: str = "",
        *,
        at_least: float = -math.inf,
        at_most: float = math.inf,
        aim: float = math.inf,
        doubt: str = "",
        excuse: str = "",
    ) -> None:
        """Judges the median of the rounds. A `doubt` makes any result inconclusive, an `excuse` only a miss.

        A median between `aim` and `at_most` is reported, and fails no run.

        >>> import contextlib, io
        >>> def exit_code(*rows):
        ...     results = Results()
        ...     with contextlib.redirect_stdout(io.StringIO()):
        ...         for row in rows: results.row("rate", [0.9, 1.3, 1.1], **row)
        ...     return results.exit_code()
        >>> met, missed = {"at_least": 1}, {"at_most": 1}
        >>> exit_code(met), exit_code(missed), exit_code(met | {"excuse": "late"}), exit_code(missed | {"excuse": "late"})
        (0, 1, 0, 2)
        >>> exit_code(met, met | {"doubt": "few"}), exit_code(missed, met | {"doubt": "few"})
        (2, 1)
        >>> exit_code({"aim": 1, "at_most": 1.2}), exit_code({"aim": 0.9, "at_most": 1})
        (0, 1)
        """
        values = list(rounds) if isinstance(rounds, Iterable) else [rounds]
        median = statistics.median(values)
        target = f">= {figure(at_least)}" if at_least > -math.inf else f"<= {figure(at_most)}" if at_most < math.inf else ""
        is_met = at_least <= median <= at_most
        reason = doubt or ("" if is_met else excuse)
        verdict = "INCONCLUSIVE" if reason else "MET" if is_met else "MISSED"
        if verdict == "MET" and median > aim:
            target = f"<= {figure(aim)}"
            verdict = "AIM MISSED"
        if not target or unit in self.unjudged_units:
            verdict = reason = ""
        spread = f"{figure(min(values))} to {figure(max(values))}" if len(values) > 1 else ""
        print(f"{what:<68}{figure(median):>8} {unit:<3} {spread:<17}{target:<10}{verdict} {reason}".rstrip(), flush=True)
        self.rows.append(
            {
                "what": what,
                "median": median,
                "rounds": values,
                "unit": unit,
                "target": target,
                "verdict": verdict,
                "reason": reason,
            }
        )

    def exit_code(self) -> int:
        verdicts = {row["verdict"] for row in self.rows}
        return 1 if "MISSED" in verdicts else 2 if "INCONCLUSIVE" in verdicts else 0

    def chart(self, file: str, title: str, series: Series, groups: Sequence[str] = (), step_s: float = 1) -> None:
        """Adds a panel to a file: bars if there are `groups`, or else lines with a value every `step_s`."""
        highest = max((value for values in series.values() for value in values), default=0) or 1
        magnitude = 10 ** math.floor(math.log10(highest / 5))
        tick = next(factor * magnitude for factor in (1, 2, 3, 5, 10) if 5 * factor * magnitude >= highest)
        count = max(1, *map(len, series.values()))
        width = (RIGHT - LEFT) / count

        def y(value: float) -> float:
            return round(float(BOTTOM - (BOTTOM - TOP) * value / (5 * tick)), 1)

        def text(x: float, y: float, content: str, style: str = 'text-anchor="middle"') -> str:
            return f'<text x="{x:.1f}" y="{y:.1f}" {style}>{content}</text>'

        svg = [text(LEFT, 22, title, 'font-size="15"')]
        for level in (tick * number for number in range(6)):
            svg.append(f'<path d="M{LEFT} {y(level)}H{RIGHT}" stroke="#e5e7eb"/>')
            svg.append(text(LEFT - 6, y(level) + 4, figure(level), 'text-anchor="end"'))
        for index in range(0, count, 1 if groups else math.ceil(count / 8)):
            svg.append(text(LEFT + width * (index + 0.5), BOTTOM + 18, groups[index] if groups else f"{index * step_s:g} s"))
        for number, (name, values) in enumerate(series.items()):
            colour, bar = COLOURS[number % len(COLOURS)], 0.8 * width / len(series)
            svg.append(text(RIGHT + 12, TOP + 18 * number, f"■ {name}", f'fill="{colour}"'))
            if groups:
                for index, value in enumerate(values):
                    x = LEFT + width * (index + 0.1) + bar * (number + 0.5)
                    svg.append(f'<path d="M{x:.1f} {BOTTOM}V{y(value)}" stroke="{colour}" stroke-width="{bar - 2:.1f}"/>')
                    svg.append(text(x, y(value) - 3, figure(value)))
            else:
                points = " ".join(f"{LEFT + width * (index + 0.5):.1f},{y(value)}" for index, value in enumerate(values))
                svg.append(f'<polyline points="{points}" fill="none" stroke="{colour}" stroke-width="1.6"/>')
        panels = self.charts.setdefault(file, [])
        panels.append("\n".join([f'<g transform="translate(0 {PANEL_HEIGHT * len(panels)})">', *svg, "</g>\n"]))

    def draw(self, directory: Path) -> None:
        directory.mkdir(parents=True, exist_ok=True)
        for file, panels in self.charts.items():
            (directory / file).write_text(
                f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 1040 {PANEL_HEIGHT * len(panels)}" font-size="12" '
                f'font-family="sans-serif">\n<rect width="100%" height="100%" fill="#fff"/>\n{"".join(panels)}</svg>\n',
                encoding="utf-8",
            )


Part = Callable[[argparse.Namespace, Results], None]


def main(parser: argparse.ArgumentParser, parts: Mapping[str, Part], *, enforce: bool) -> int:
    """Runs a benchmark. With `enforce`, the exit code is 1 for a missed target. It is 2 without a verdict."""
    parser.add_argument("binary", help="the meridian program")
    parser.add_argument("--parts", default=",".join(parts), help="default: %(default)s")
    parser.add_argument("--report", type=Path, metavar="DIR", help="write report.json and the charts here")
    parser.add_argument("--plots", type=Path, metavar="DIR", help="write the charts here")
    parser.add_argument("--without-times", action="store_true", help="show times without judging them, for a busy machine")
    args, results = parser.parse_args(), Results()
    if unknown := set(args.parts.split(",")) - set(parts):
        parser.error(f"unknown parts: {', '.join(unknown)}")
    if args.without_times:
        results.unjudged_units = ("ms", "s", "x")
    # Load generators and bare servers inherit the limit, and need a descriptor for each connection.
    _, descriptors = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (descriptors, descriptors))
    # Unwinds the `with` blocks, which end all child processes.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(2))
    try:
        for part in args.parts.split(","):
            parts[part](args, results)
    except SkipTest as reason:
        print(f"SKIPPED {parser.prog}: {reason}")
        return 0
    except Exception:  # noqa: BLE001 (an uncaught exception would exit with 1, which means a missed target)
        traceback.print_exc()
        return 2
    finally:
        for directory in filter(None, (args.report, args.plots)):
            results.draw(directory)
        if args.report:
            (args.report / "report.json").write_text(json.dumps({"rows": results.rows} | results.details))
    if not enforce:
        return 0
    print(("PASS", "FAIL", "INCONCLUSIVE")[results.exit_code()])
    return results.exit_code()
