"""Random Statsig projects with all that the model of rules does not write: layers, holdouts, overrides and odd types."""

from random_rules import ID_LIST, LISTED
from samples import StatsigProject, rule

# fmt: off
VALUES = [
    "", "a", "A", "ab", "groß", "GROSS", "true", "1", "1.0", "1.2.3", "1.10", "2.0.0-rc1", "1.x", "1700000000", "1700000000000",
    "2023-11-14T22:13:20Z", "2023-11-14 22:13:20", "2023-11-14", 0, 1, 1.5, 2.0, -3, 1700000000, 1700000000001, True, False,
    ["a"], ["a", "B"], [1, "1.0"], [],
]
OF_LISTS = [
    "any", "none", "any_case_sensitive", "none_case_sensitive", "str_starts_with_any", "str_ends_with_any", "str_contains_any",
    "str_contains_none", "array_contains_any", "array_contains_none", "array_contains_all", "not_array_contains_all",
]
OF_VALUES = [
    "eq", "neq", "gt", "gte", "lt", "lte", "before", "after", "on",
    "version_gt", "version_gte", "version_lt", "version_lte", "version_eq", "version_neq",
]
# fmt: on
FIELDS = ["plan", "Plan", "level", "email", "appVersion", "app_version", "userID", "locale"]
ID_TYPES = ["userID", "userID", "stableID", "companyID"]
TARGETS = ["web", "ios"]

WEBKIT = "AppleWebKit/537.36 (KHTML, like Gecko)"
IPHONE = "Mozilla/5.0 (iPhone; CPU iPhone OS 17_5 like Mac OS X) AppleWebKit/605.1.15 (KHTML, like Gecko)"
MAC = "Mozilla/5.0 (Macintosh; Intel Mac OS X 10_15_7)"
WINDOWS = f"Mozilla/5.0 (Windows NT 10.0; Win64; x64) {WEBKIT} Chrome/126.0.0.0 Safari/537.36"
ANDROID = f"Mozilla/5.0 (Linux; Android 14; Pixel 8) {WEBKIT}"
# lookups.py adds real traffic, which has few apps and no robots.
USER_AGENTS = [
    WINDOWS,
    f"{WINDOWS} Edg/126.0.2592.87",
    "Mozilla/5.0 (Windows NT 10.0; Win64; x64; rv:128.0) Gecko/20100101 Firefox/128.0",
    f"{MAC} {WEBKIT} Chrome/126.0.0.0 Safari/537.36",
    f"{MAC} AppleWebKit/605.1.15 (KHTML, like Gecko) Version/17.5 Safari/605.1.15",
    "Mozilla/5.0 (Macintosh; Intel Mac OS X 10.15; rv:121.0) Gecko/20100101 Firefox/121.0",
    f"Mozilla/5.0 (X11; Linux x86_64) {WEBKIT} Chrome/126.0.0.0 Safari/537.36",
    f"Mozilla/5.0 (X11; Linux x86_64) {WEBKIT} HeadlessChrome/126.0.0.0 Safari/537.36",
    "Mozilla/5.0 (X11; Ubuntu; Linux x86_64; rv:128.0) Gecko/20100101 Firefox/128.0",
    f"Mozilla/5.0 (X11; CrOS x86_64 14541.0.0) {WEBKIT} Chrome/126.0.0.0 Safari/537.36",
    f"{ANDROID} Chrome/126.0.0.0 Mobile Safari/537.36",
    f"{ANDROID} Chrome/126.0.0.0 Safari/537.36",
    f"{ANDROID} Chrome/126.0.0.0 Mobile Safari/537.36 EdgA/126.0.0.0",
    f"{ANDROID} Chrome/126.0.0.0 Mobile Safari/537.36 (compatible; Googlebot/2.1; +http://www.google.com/bot.html)",
    f"{WINDOWS} OPR/112.0.0.0",
    "Dalvik/2.1.0 (Linux; U; Android 14; Pixel 8 Build/AP2A)",
    "Dart/3.5 (dart:io)",
    "Shop/2.1 CFNetwork/1496.0.7 Darwin/23.5.0",
    f"Mozilla/5.0 (Linux; Android 14; Pixel 8; wv) {WEBKIT} Version/4.0 Chrome/126.0.6478.71 Mobile Safari/537.36",
    f"{ANDROID} SamsungBrowser/25.0 Chrome/121.0.0.0 Mobile Safari/537.36",
    "Mozilla/5.0 (Android 14; Mobile; rv:128.0) Gecko/128.0 Firefox/128.0",
    f"{IPHONE} Version/17.5 Mobile/15E148 Safari/604.1",
    f"{IPHONE} CriOS/126.0.6478.54 Mobile/15E148 Safari/604.1",
    f"{IPHONE} FxiOS/128.0 Mobile/15E148 Safari/605.1.15",
    f"{IPHONE} Mobile/15E148",
    "Mozilla/5.0 (iPad; CPU OS 17_5 like Mac OS X) AppleWebKit/605.1.15 (KHTML, like Gecko) Version/17.5 Mobile/15E148 Safari/604.1",
]


class RandomProject(StatsigProject):
    def __init__(self, dice):
        super().__init__()
        self.dice = dice
        self.gates, self.experiments = ["holdout"], []
        for number in range(30):
            self.add_gate(number)
            if number % 3 == 0:
                self.add_experiment(f"experiment-{number}")
        for number in range(10):
            self.add_config(f"config-{number}")
            self.add_layer(f"layer-{number}")
        self.add_overrides()
        self.document["sdk_keys_to_app_ids"] = {f"client-of-{target}": target for target in TARGETS}
        self.add_store()

    def add_store(self):
        """Each gate that the store reads has a witness in all targets, which shows its value to a key that lacks the gate."""
        parameters = {"title": {"ref_type": "static", "param_type": "string", "value": "Shop"}}
        for name in self.gates[:10]:
            parameters[name] = {"ref_type": "gate", "param_type": "number", "gate_name": name, "pass_value": 1, "fail_value": 0}
            rules = [rule("passes", [self.condition("pass_gate", name)], True)]
            self.add("feature_gates", f"witness-{name}", False, rules, targetAppIDs=TARGETS)
        self.document["param_stores"] = {"store": {"parameters": parameters, "targetAppIDs": TARGETS}}

    def random_condition(self):
        pick = self.dice.choice
        scalars = [value for value in VALUES if not isinstance(value, list)]
        makers = [
            lambda: self.condition("user_field", self.dice.sample(scalars, 3), pick(OF_LISTS), pick(FIELDS)),
            lambda: self.condition("user_field", self.dice.sample(scalars, 9), pick(OF_LISTS), pick(FIELDS)),
            lambda: self.condition("user_field", pick([*scalars, None]), pick(OF_VALUES), pick(FIELDS)),
            lambda: self.condition("user_field", pick(scalars), pick(OF_VALUES), pick(FIELDS)),
            lambda: self.condition("user_field", pick(["^a", r"\d\.\d", "ß$"]), "str_matches", pick(FIELDS)),
            lambda: self.condition(pick(["pass_gate", "fail_gate"]), pick(self.gates)),
            lambda: self.condition(pick(["pass_gate", "fail_gate"]), pick(self.gates)),
            lambda: self.condition("user_bucket", 500, "lt", additionalValues={"salt": pick("ab")}, idType=pick(ID_TYPES)),
            lambda: self.condition("unit_id", ID_LIST, pick(["in_segment_list", "not_in_segment_list"])),
            lambda: self.condition("unit_id", ["c-1", "C-2"], "any", idType="companyID"),
            lambda: self.condition("environment_field", [pick(["staging", "production"])], "any", "tier"),
            lambda: self.condition("ip_based", ["DE"], pick(["any", "none"]), "country"),
            lambda: self.condition("current_time", 1_700_000_000_000, pick(["before", "after"])),
            lambda: self.condition("target_app", ["web"], "any"),
            lambda: (
                self.condition("experiment_group", ["Test"], "any", pick(self.experiments)) if self.experiments else self.everyone
            ),
        ]
        return pick(makers)()

    def rules(self, value):
        dice = self.dice
        return [
            rule(
                f"rule-{dice.getrandbits(24)}",
                [self.random_condition() for _ in range(dice.choice([1, 1, 2]))],
                value(),
                dice.choice([100, 100, 100, 50, 33.3, 0]),
                idType=dice.choice(ID_TYPES),
                salt=dice.choice([None, "salt"]),
            )
            for _ in range(dice.randrange(1, 4))
        ]

    def parameters(self):
        return {name: self.dice.choice(VALUES) for name in self.dice.sample(["colour", "size", "title"], 2)}

    def traits(self):
        dice = self.dice
        return {"idType": dice.choice(ID_TYPES), "enabled": dice.random() < 0.9, "targetAppIDs": [dice.choice(TARGETS)]}

    def add_gate(self, number):
        name = f"segment:{number}" if number % 5 == 0 else f"gate-{number}"
        traits = {"entity": "segment"} if number % 5 == 0 else self.traits()
        rules = [rule("held", [self.held_out], False)][: number % 2] + self.rules(lambda: self.dice.random() < 0.8)
        self.add("feature_gates", name, self.dice.random() < 0.2, rules, **traits)
        self.gates.append(name)

    def add_config(self, name):
        self.add("dynamic_configs", name, self.parameters(), self.rules(self.parameters), **self.traits())

    def add_experiment(self, name):
        groups = [
            rule(
                group,
                [self.condition("user_bucket", bound, "lt", additionalValues={"salt": name})],
                self.parameters(),
                groupName=group,
                isExperimentGroup=True,
            )
            for group, bound in [("Control", 400), ("Test", 800)]
        ]
        traits = self.traits() | {"entity": self.dice.choice(["experiment", "experiment", "autotune"])}
        for key, values in {
            "isActive": [True, False],
            "hasSharedParams": [True, False],
            "explicitParameters": [["size"]],
        }.items():
            if self.dice.random() < 0.8:
                traits[key] = self.dice.choice(values)
        self.add("dynamic_configs", name, self.parameters(), self.rules(self.parameters)[:1] + groups, **traits)
        self.experiments.append(name)

    def add_layer(self, name):
        rules = self.rules(self.parameters) + self.rules(self.parameters)
        for chosen in self.dice.sample(rules, 2):
            chosen["configDelegate"] = self.dice.choice(self.experiments)
        traits = self.traits() | {"entity": "layer", "useNewLayerEval": self.dice.random() < 0.5}
        self.add("layer_configs", name, self.parameters(), rules, **traits)

    def add_overrides(self):
        stages = {"half": rule("half", [self.everyone], True, 50), "some": rule("some", [self.held_out], True)}
        started = [{"rule_name": "some", "start_time": 1}, {"rule_name": "half", "start_time": 4_000_000_000_000}]
        self.document["override_rules"] = stages
        self.document["overrides"] = {
            "gate-7": [{"new_config_name": "gate-2", "rules": [{"rule_name": "half", "start_time": 1}]}],
            "config-3": [{"new_config_name": "config-1", "rules": started}],
        }


def random_user(dice):
    def some(pools):
        return {name: dice.choice(pool) for name, pool in pools.items() if dice.random() < 0.7}

    texts = [value for value in VALUES if isinstance(value, str)]
    return some({"email": texts, "appVersion": texts, "locale": texts, "country": ["DE", "de", "FR"]}) | {
        "userID": dice.choice([*LISTED[:5], *(f"user-{dice.getrandbits(32)}" for _ in range(20))]),
        "customIDs": some({"stableID": [f"device-{dice.getrandbits(32)}"], "companyID": ["c-1", "c-2", "c-3"]}),
        "custom": some(dict.fromkeys(["plan", "Plan", "level", "email", "app_version"], VALUES)),
        "privateAttributes": some(dict.fromkeys(["plan", "level", "locale"], VALUES)),
    }
