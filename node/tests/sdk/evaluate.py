"""Evaluates projects with an unmodified SDK: evaluate.py KIND RESULT_FILE < JOBS

A job has a `source`, `subjects` as pairs of type and name, and `users`. The result has one evaluation for each job, subject and
user. Each function imports its own SDK, because only one is installed.
"""

import json
import logging
import sys


def statsig_user(user):
    names = {"userID": "user_id", "customIDs": "custom_ids", "appVersion": "app_version", "userAgent": "user_agent"}
    return {names.get(name, name): value for name, value in user.items()}


def statsig(source, subjects, users):
    from statsig_python_core import Statsig, StatsigOptions, StatsigUser

    options = StatsigOptions(
        specs_url=f"http://{source['http']}/v2/download_config_specs",
        log_event_url=f"http://{source['http']}/v1/log_event",
        id_lists_url=f"http://{source['http']}/v1/get_id_lists",
        enable_id_lists=source.get("has_id_lists", False),
        environment="staging",
        init_timeout_ms=30_000,
        disable_all_logging=True,
        disable_country_lookup=True,
        disable_disk_access=True,
        output_log_level="none",
    )
    sdk = Statsig(source["key"], options)
    sdk.initialize().wait()
    get = {"gate": sdk.get_feature_gate, "config": sdk.get_dynamic_config, "layer": sdk.get_layer}
    users = [StatsigUser(**statsig_user(user)) for user in users]
    for kind, name in subjects:
        results = (get[kind](user, name) for user in users)
        yield [[result.get_value() if kind == "layer" else result.value, result.rule_id] for result in results]
    sdk.shutdown().wait()


def statsig_legacy(source, subjects, users):
    from statsig import StatsigOptions, StatsigServer, StatsigUser

    sdk, api = StatsigServer(), f"http://{source['http']}/v1/"
    sdk.initialize(source["key"], StatsigOptions(api, tier="staging", disable_all_logging=True, disable_country_lookup=True))
    get = {"gate": sdk.get_feature_gate, "config": sdk.get_config, "layer": sdk.get_layer}
    users = [StatsigUser(**statsig_user(user)) for user in users]
    for kind, name in subjects:
        results = (get[kind](user, name, log_exposure=False) for user in users)
        yield [[result.get_values() if kind == "layer" else result.value, result.rule_id] for result in results]
    sdk.shutdown()


def flagd(source, subjects, users):
    from openfeature import api
    from openfeature.contrib.provider.flagd import FlagdProvider
    from openfeature.contrib.provider.flagd.config import ResolverType
    from openfeature.evaluation_context import EvaluationContext

    if "file" in source:
        provider = FlagdProvider(resolver_type=ResolverType.FILE, offline_flag_source_path=source["file"])
    else:
        host, port = source["grpc"].split(":")
        provider = FlagdProvider(
            host, int(port), resolver_type=ResolverType.IN_PROCESS, selector=source["key"], deadline_ms=30_000
        )
    api.set_provider_and_wait(provider)
    users = [EvaluationContext(user.pop("targetingKey"), user) for user in users]
    for kind, name in subjects:
        get = getattr(api.get_client(), f"get_{'float' if kind == 'number' else kind}_details")
        results = (get(name, None, user) for user in users)
        yield [[result.value, result.variant, result.reason, result.error_code] for result in results]
    api.shutdown()


logging.disable()
evaluate = {"statsig": statsig, "statsig-legacy": statsig_legacy, "flagd": flagd}[sys.argv[1]]
with open(sys.argv[2], "w") as file:
    file.write(json.dumps([list(evaluate(**job)) for job in json.load(sys.stdin)]))
