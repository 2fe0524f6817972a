"""What real SDKs evaluate behind an agent is used, also after a restart of every node."""

import pytest
from harness import CommandError, Node, cluster, install, run, until

PACKAGES = ["statsig-python-core==0.24.2", "statsig==0.72.3", "UnleashClient==6.9.1", "openfeature-provider-ofrep==0.3.0"]
PYTHON = install("pip", "unused-python", *PACKAGES) / "bin/python"

# Each asks for `cart`, and ends in order. Statsig's and Unleash's SDKs then send their reports.
# Statsig's also use `old`, in the ways that they do not report.
PROGRAMS = {
    "statsig": """
from statsig_python_core import Statsig, StatsigOptions, StatsigUser
sdk = Statsig(key, StatsigOptions(specs_url=f"{url}/v2/download_config_specs", log_event_url=f"{url}/v1/log_event"))
sdk.initialize().wait()
assert sdk.check_gate(StatsigUser("u-1"), "cart")
assert '"old"' in sdk.get_client_initialize_response(StatsigUser("u-1"), hash="none")
sdk.shutdown().wait()
""",
    "statsig-legacy": """
from statsig import StatsigOptions, StatsigUser, statsig
statsig.initialize(key, StatsigOptions(api=f"{url}/v1/"))
assert statsig.check_gate(StatsigUser("u-1"), "cart")
assert statsig.check_gate_with_exposure_logging_disabled(StatsigUser("u-1"), "old")
statsig.shutdown()
""",
    "unleash": """
from UnleashClient import UnleashClient
sdk = UnleashClient(f"{url}/api", "shop", custom_headers={"Authorization": key}, cache_directory="unleash")
sdk.initialize_client()
assert sdk.is_enabled("cart", {"userId": "u-1"})
sdk.destroy()
""",
    "flagd": """
from openfeature import api
from openfeature.contrib.provider.ofrep import OFREPProvider
from openfeature.evaluation_context import EvaluationContext
api.set_provider_and_wait(OFREPProvider(url, headers_factory=lambda: {"Authorization": f"Bearer {key}"}))
assert api.get_client().get_boolean_value("cart", False, EvaluationContext("u-1"))
""",
}

# The verdict on `old`, and a part of its reason.
VERDICTS = {"statsig": ("maybe_in_pages", "start values"), "statsig-legacy": ("no_evidence", "legacy SDK")}


@pytest.mark.parametrize("family", PROGRAMS)
def test_evaluated_flag_is_used_after_a_restart_of_every_node(isolated, binary, keep, tmp_path, family):
    shop = keep(cluster(Node.voters([binary] * 3, tmp_path)))
    shop.meridian("project", "create", "shop")
    key = shop.create_environment("shop/live")
    for flag in "cart", "old":
        shop.meridian("flag", "create", "shop/live", flag, "--format", family.split("-")[0], "--share", "100", "--wait")

    def has_verdicts():
        flags = shop.run("flag", "unused", "shop/live", "--for", "1s")["flags"]
        cart, old = sorted(flags, key=lambda flag: flag["id"])
        verdict, why = VERDICTS.get(family, ("not_seen", "reports its use"))
        return (cart["verdict"], old["verdict"]) == ("used", verdict) and why in old["why"]

    with Node.agent(shop, tmp_path / "agent", key) as agent:
        agent.wait_until_ready()
        run(PYTHON, "-c", f"key, url = {key!r}, 'http://{agent.http}'\n{PROGRAMS[family]}")
        until(has_verdicts, "the report")
    for node in shop.nodes:
        node.process.terminate()
    for node in shop.nodes:
        node.process.wait()
        node.launch()
    until(has_verdicts, "the saved record", despite=(CommandError,))
