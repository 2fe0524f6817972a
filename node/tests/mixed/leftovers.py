"""What only a cluster of 0.6.0 can hold: a staged stop, a queued change, pins in each mode, and keys with their imported rights."""

import json

from harness.checks import until
from harness.client import Client
from harness.loopback import request
from samples import statsig_shop

STAGED, QUEUED, KEYS = "shop/staged", "shop/queued", "shop/keys"
PINNED = {mode: f"shop/{mode}" for mode in ("strict", "default", "warn")}
GOOD = {"cart": True, "search": True, "price": 1}
BAD = GOOD | {"price": 0}
IMPORTED = ["secret-0123456789abcdef0123456789abcdef", "client-0123456789abcdef0123456789abcdef", "*:live.0123456789abcdef012345"]


class Leftovers:
    """The cluster must have the project `shop`, and the policy `slow`, whose only stage is the region of the first node."""

    def __init__(self, admin, nodes):
        self.nodes = nodes
        self.pipeline = Client(admin.binary, admin.grpc, admin.run("operator", "create", "job", "--role", "publisher")["token"])
        for environment in STAGED, QUEUED, *PINNED.values():
            admin.meridian("env", "create", environment)
            self.pipeline.publish(environment, GOOD)
        for environment in STAGED, QUEUED:
            admin.meridian("rollout", "use", environment, "slow")
        admin.meridian("flag", "stop", STAGED, "cart")
        assert self.values(STAGED, "cart") == [False, True, True]
        self.pipeline.publish(QUEUED, GOOD | {"price": 2})
        admin.meridian("flag", "disable", QUEUED, "search", "--queue")
        for mode, environment in PINNED.items():
            admin.meridian("pin", "mode", mode, environment)
            self.pipeline.publish(environment, BAD)
            admin.meridian("rollback", environment)
            admin.meridian("flag", "stop", environment, "cart")
        admin.meridian("env", "create", KEYS)
        admin.publish(KEYS, statsig_shop(), "statsig")
        for secret in IMPORTED:
            admin.meridian("key", "create", KEYS, "--import", secret)

    def values(self, environment, flag):
        return [json.loads(node.meridian("get", environment, "--linearizable"))[flag] for node in self.nodes]

    def check_kept(self):
        """Holds under both releases, from the first upgrade on."""
        until(lambda: self.values(STAGED, "cart") == [False] * 3, "the staged stop is in all regions")
        assert self.values(QUEUED, "price") == [2, 1, 1]
        assert self.values(QUEUED, "search") == [True] * 3
        for environment in PINNED.values():
            assert self.values(environment, "cart") == [False] * 3
            assert self.values(environment, "price") == [1] * 3
        for node in self.nodes:
            for secret in IMPORTED:
                for route in "config", "versions/1":
                    path = f"/v1/projects/shop/environments/keys/{route}"
                    assert request(node.http, path, headers={"authorization": f"Bearer {secret}"}).status == 200, secret

    def check_protected(self):
        """Under the new release, the old command's files undo neither a rollback nor a stop, whatever the mode was."""
        for environment in PINNED.values():
            publish = "publish", environment, "-", "--format", "json"
            refused = self.pipeline.call(*publish, stdin=json.dumps(BAD), code=None)
            assert refused.returncode in (4, 5), refused
            self.pipeline.call(*publish, "--keep-pins", stdin=json.dumps(BAD))
        self.check_kept()

    def check_queue_continues(self, admin):
        for _ in range(2):
            admin.meridian("rollout", "advance", QUEUED, "--reason", "the upgrade is finished")
        until(lambda: self.values(QUEUED, "search")[0] is False, "the queued change has begun")
        assert self.values(QUEUED, "price") == [2] * 3
