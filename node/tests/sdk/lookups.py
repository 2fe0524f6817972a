"""A node reads real user agents as Server Core does, and finds the right country or none in each layout of table."""

import json
import re
import subprocess

import countries
from clients import INSTALL
from driver import Flag
from harness import TARGET, check
from initialize import ours
from projects import Project
from samples import StatsigProject, rule
from statsig_projects import USER_AGENTS
from testbed import Environment, demo_node

# Intoli's sample of its traffic, Microlink's most common user agents, and a table from the data of the internet's registries.
REAL_TABLES = "@ip-location-db/geo-whois-asn-country-mmdb"
PACKAGES = ["user-agents@2.1.198", "top-user-agents@2.1.138", f"{REAL_TABLES}@2.3.2026061719"]
SAMPLES = TARGET / "sdk-samples/node_modules"

# fmt: off
NAMES = {
    "os_name": ["Android", "Chrome OS", "iOS", "Linux", "Mac OS X", "Other", "Ubuntu", "Windows"],
    "browser_name": [
        "Amazon Silk", "Android", "Chrome", "Chrome Mobile", "Chrome Mobile iOS", "Chrome Mobile WebView", "Edge", "Edge Mobile",
        "Electron", "Firefox", "Firefox iOS", "Firefox Mobile", "Google", "Googlebot", "HeadlessChrome", "Mobile Safari",
        "Mobile Safari UI/WKWebView", "Opera", "Opera Mobile", "Other", "Safari", "Samsung Internet", "Shop", "Yandex Browser",
    ],
}
# fmt: on
UNWRITTEN_VERSIONS = {"0.0.0", "XP", "Vista", "7", "8.1"}

INSIDE = str(countries.NETWORK[9])
# Addresses of Germany's research network. No request goes there.
GERMAN_V4, GERMAN_V6 = "141.76.0.1", "2001:638::1"
PRIVATE = "10.0.0.1"
NO_COUNTRY, LEFT_OUT = "default", None


def project_of(of_type, fields):
    """Each field gets a gate, whose rule's id tells the value that an engine has found."""
    project = StatsigProject()
    for field, values in fields.items():
        rules = [rule(value, [project.condition(of_type, [value], "any", field)], True) for value in values]
        project.add("feature_gates", field, False, rules)
    return Project("lookups", "statsig", project.document)


def found(source, user, fields):
    gates = ours(source, user)["feature_gates"]
    return [gates.get(field, {}).get("rule_id") for field in fields]


def versions_in(texts):
    """Each number of a text, and each of its beginnings."""
    numbers = {number for text in texts for number in re.findall(r"\d+(?:\.\d+)*", text.replace("_", "."))}
    return sorted({".".join(number.split(".")[:parts]) for number in numbers for parts in range(1, 5)} | UNWRITTEN_VERSIONS)


def check_user_agents(client, matrix):
    traffic = [visit["userAgent"] for visit in json.loads((SAMPLES / "user-agents/dist/user-agents.json").read_text())]
    texts = sorted({*traffic, *json.loads((SAMPLES / "top-user-agents/src/index.json").read_text()), *USER_AGENTS})
    differences = []
    # One project for all of them would have thousands of rules.
    for start in range(0, len(texts), 100):
        part = texts[start : start + 100]
        fields = NAMES | dict.fromkeys(["os_version", "browser_version"], versions_in(part))
        environment = matrix.publish(project_of("ua_based", fields))
        users = [{"userID": "ann", "userAgent": text} for text in part]
        with matrix.start(client, environment.secret) as sdk:
            answers = sdk.evaluate([Flag("gate", field) for field in fields], users)
        for user, *theirs in zip(users, *answers, strict=True):
            got, expected = found(environment.public, user, fields), [answer.rule for answer in theirs]
            # Two values that no rule names would look equal.
            if got != expected or "default" in got:
                differences.append(f"{user['userAgent']}: {got}, expected {expected}")
    check(not differences, "\n  ".join([f"{len(differences)} of {len(texts)} user agents differ:", *differences[:10]]))
    print(f"{len(texts)} user agents are read alike")


def tables(directory):
    """Yields a file, and what it gives for some addresses."""
    real = SAMPLES / REAL_TABLES
    yield (
        real / "geo-whois-asn-country.mmdb",
        {GERMAN_V4: "DE", f"::ffff:{GERMAN_V4}": "DE", GERMAN_V6: "DE", PRIVATE: NO_COUNTRY},
    )
    yield real / "geo-whois-asn-country-ipv4.mmdb", {GERMAN_V4: "DE", GERMAN_V6: LEFT_OUT}
    yield real / "geo-whois-asn-country-ipv6.mmdb", {GERMAN_V4: LEFT_OUT, GERMAN_V6: "DE"}
    known, unknown = {INSIDE: "DE", PRIVATE: NO_COUNTRY}, {INSIDE: LEFT_OUT, PRIVATE: LEFT_OUT}
    for name, record, expected in [
        ("maxmind", {"country": {"iso_code": "DE"}}, known),
        ("ipinfo-country", {"country": "DE", "country_name": "Germany"}, known),
        ("ipinfo-lite", {"country": "Germany", "country_code": "DE"}, known),
        ("only-names", {"country": "Germany"}, unknown),
        ("providers", {"asn": "AS64496"}, unknown),
    ]:
        file = directory / f"{name}.mmdb"
        file.write_bytes(countries.table(record))
        yield file, expected


def check_table(binary, file, expected):
    with demo_node(binary, countries={"file": str(file)}) as node:
        environment = Environment(node, "demo/lookups", "statsig")
        codes = sorted({"DE", *expected.values()} - {NO_COUNTRY, LEFT_OUT})
        node.publish(environment.name, project_of("ip_based", {"country": codes}).document, "statsig")
        got = {ip: found(environment.public, {"ip": ip}, ["country"])[0] for ip in expected}
        check(got == expected, f"{file.name} gives {got}, expected {expected}")
        has_error = "countries.file has no code" in node.log.read_text()
        check(has_error != any(expected.values()), f"the log is wrong about {file.name}")


def check_all(client, matrix):
    check_user_agents(client, matrix)
    for file, expected in tables(matrix.directory):
        check_table(matrix.binary, file, expected)


def install():
    return subprocess.run([INSTALL, "npm", "samples", *PACKAGES], stdout=subprocess.PIPE, text=True, check=False)


def run(matrix):
    # The installation has reported a skip otherwise.
    if (SAMPLES.parent / "installed").exists():
        matrix.each(matrix.named("statsig-python"), check_all, matrix)
