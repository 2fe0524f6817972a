"""Starts real nodes and other programs for tests and benchmarks. It needs only the standard library. README.md is the guide."""

# These imports are the interface.
# ruff: noqa: F401
# mypy: implicit-reexport
from .background import repeating
from .checks import Failed, check, until
from .client import TOKEN, Client
from .cluster import Cluster, cluster, demo_cluster, lone_node
from .loopback import fetch, request, reserve_address, reserve_ports
from .manual import example
from .needs import ROOT, TARGET, UNAVAILABLE, build, install, isolate, require
from .nginx import nginx
from .node import NO_SHEDDING, REGIONS, Node
from .packets import set_slow_start_after_idle
from .processes import ENVIRONMENT, CommandError, Daemon, Process, run, running, started, tail
from .regions import CONTINENTS_MS, RoundTrips, at_distances, name_of
from .relay import Relay
from .timers import ELECTIONS, NO_ELECTIONS
