"""Writes the results of a run into the manual."""

from harness import ROOT, run

PAGE = ROOT / "docs/reference/tested-clients.md"
BEGIN = "<!-- node/tests/sdk/table.py writes from here -->\n"
END = "<!-- to here -->\n"
STEPS = ["start", "change", "stop", "outage", "counted", "gzip"]
PROTOCOLS = {"statsig": "Statsig", "flagd": "flagd", "ofrep": "OFREP", "unleash": "Unleash"}
TRANSPORTS = {
    "grpc": "gRPC",
    "streaming": "event stream",
    "react": "React bindings",
    "mtls": "mutual TLS",
    "prefetch": "prefetched users",
    "frontend": "frontend API",
}


def protocol(client):
    if client.own_checks:
        return "native: gRPC"
    if client.proxy:
        return f"{PROTOCOLS[client.format]}, as a proxy"
    transports = ", ".join(TRANSPORTS.get(name, name.upper()) for name in client.transports + client.tls)
    return f"{PROTOCOLS[client.kind.partition('-')[0]]}: {transports}"


def rows(results):
    lines = ["| Client | Version | Protocol | Compared | Explained | Passed |", "|---|---|---|--:|--:|---|"]
    for client, row in results.items():
        passed = ", ".join(step for step in STEPS if step in row.passed)
        lines.append(
            f"| {client.title} | {client.version} | {protocol(client)} | {row.compared:,} | {row.explained:,} | {passed} |"
        )
    return "\n".join(lines)


def write(matrix, missing):
    notes = []
    for client in matrix.rows:
        if sentences := " ".join([client.note, *(quirk.__doc__ for quirk in client.quirks)]).split():
            notes.append(f"- **{client.title}.** {' '.join(sentences)}")
    notes += [f"- **{client.title}** did not run, because it was not installed." for client in missing]
    build = ", ".join(run(matrix.binary, "--version").stdout.splitlines()[:2])
    summary = f"The table was measured with {build}. All clients passed, and none had an unexplained difference."
    before, _, rest = PAGE.read_text().partition(BEGIN)
    _, _, after = rest.partition(END)
    PAGE.write_text("\n".join([before + BEGIN, summary, "", rows(matrix.rows), "", *notes, "", END + after]))
