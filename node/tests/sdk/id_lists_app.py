"""An application with an unmodified Statsig SDK for Python: id_lists_app.py URL SDK_KEY GATE USER…

It uses the generation that is installed, and prints the users who pass the gate whenever they change.
"""

import importlib.util
import json
import sys
import time

url, sdk_key, gate, *users = sys.argv[1:]
common = {"disable_all_logging": True, "disable_country_lookup": True}
if importlib.util.find_spec("statsig_python_core"):
    from statsig_python_core import Statsig, StatsigOptions, StatsigUser

    options = StatsigOptions(
        specs_url=f"{url}/v2/download_config_specs",
        log_event_url=f"{url}/v1/log_event",
        enable_id_lists=True,
        id_lists_url=f"{url}/v1/get_id_lists",
        id_lists_sync_interval_ms=1_000,
        output_log_level="none",
        **common,
    )
    sdk = Statsig(sdk_key, options)
    sdk.initialize().wait()
else:
    from statsig import StatsigOptions, StatsigServer, StatsigUser

    sdk = StatsigServer()
    sdk.initialize(sdk_key, StatsigOptions(api=f"{url}/v1/", idlists_sync_interval=1, disable_diagnostics=True, **common))

printed = None
while True:
    passing = [user for user in users if sdk.check_gate(StatsigUser(user), gate)]
    if passing != printed:
        printed = passing
        print(json.dumps(passing), flush=True)
    time.sleep(0.1)
