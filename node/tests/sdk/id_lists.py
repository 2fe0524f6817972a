"""Both generations of Statsig's server SDKs follow an ID list through its life."""

from contextlib import ExitStack

from driver import Flag, wait_for
from projects import Project
from samples import StatsigProject, rule

GATE = Flag("gate", "checkout")
LIST = "Beta_users"
USERS = ["ann", "Jörg", "007", "user-0", "user-179999"]
# More than the megabyte that bounds other admin requests.
MANY = [f"user-{number}" for number in range(180_000)]

# The manual names this fault.
KEEP_DELETED_LIST = {"statsig-legacy-node", "statsig-lite-node", "statsig-legacy-ruby"}
# These ask for lists only every 30 s.
SLOW_POLLERS = {"statsig-legacy-node", "statsig-lite-node"}

# A command, its ids, and the users who are in the list afterwards.
STEPS = [
    ("add", ["ann"], ["ann"]),
    ("add", ["Jörg", "7"], ["ann", "Jörg"]),
    ("remove", ["ann"], ["Jörg"]),
    ("add", MANY, ["Jörg", "user-0", "user-179999"]),
    # These two compact the file, the second to nothing.
    ("set", ["007", *MANY[:2_000]], ["007", "user-0"]),
    ("set", [], []),
    ("add", ["ann"], ["ann"]),
    ("delete", None, []),
    ("add", ["007"], ["007"]),
]


def change(matrix, environment, command, ids):
    words = ["--accept", "removed"] if command in ("set", "delete") else []
    # The steps before it have pinned their ids, and the file undoes them.
    if command == "set":
        words += ["--over", LIST]
    if ids is not None:
        file = matrix.directory / "ids.txt"
        file.write_text("\n".join(ids), encoding="utf-8")
        words.append(str(file))
    matrix.node.meridian("list", command, environment.name, LIST, *words)


def expect(sdk, command, expected):
    if command == "delete" and sdk.client.name in KEEP_DELETED_LIST:
        return

    def passing():
        if sdk.client.name in SLOW_POLLERS:
            sdk.call("sync_id_lists")
        [answers] = sdk.evaluate([GATE], [{"userID": user} for user in USERS])
        return [user for user, answer in zip(USERS, answers, strict=True) if answer.value]

    wait_for(passing, expected, f"the users in the list after `{command}`")


def run(matrix):
    clients = [client for client in matrix.clients if client.kind in ("statsig", "statsig-legacy") and not client.proxy]
    # Server Core for Java loses changes of a list, as the manual says.
    clients = [client for client in clients if client.name != "statsig-java"]
    if not clients:
        return
    project = StatsigProject()
    listed = project.condition("unit_id", LIST, "in_segment_list")
    project.add("feature_gates", GATE.name, False, [rule("listed", [listed], True)])
    environment = matrix.publish(Project("ID list", "statsig", project.document))
    with ExitStack() as stack:
        sdks = matrix.each(
            clients,
            lambda client: stack.enter_context(matrix.start(client, environment.source(client), id_lists=matrix.node.http)),
        )
        for command, ids, expected in STEPS:
            change(matrix, environment, command, ids)
            matrix.each(sdks, lambda client, *step: expect(sdks[client], *step), command, expected)
