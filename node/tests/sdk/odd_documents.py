"""No SDK drops a document that the leader accepts without the warning `document/not-portable`.

It gives each member of a sample each odd value. The accepted changes are packed into few documents, in which each SDK must
still find one plain flag. A document that fails is halved until the change is found.
"""

import copy
import itertools
import json
from collections import defaultdict
from dataclasses import dataclass

from driver import Flag
from following import FLAGS, WITNESS, document, user
from harness import Failed, check
from odd_samples import DROPPED, MISSING, OBJECTS, ODD_VALUES, TOP_LEVEL
from projects import Project

# An SDK that has dropped a document waits this long for another.
TIMEOUT_MS = 10_000


@dataclass
class Change:
    words: str
    # Top-level members. Those that the plain document has as a list or a map are added to it.
    part: dict
    # A document takes one change of each slot.
    slot: object


def paths(tree, above=()):
    if isinstance(tree, dict | list):
        for step in tree if isinstance(tree, dict) else range(len(tree)):
            yield (*above, step)
            yield from paths(tree[step], (*above, step))


def changed(tree, path, value):
    tree = owner = copy.deepcopy(tree)
    for step in path[:-1]:
        owner = owner[step]
    if value is MISSING:
        del owner[path[-1]]
    else:
        owner[path[-1]] = value
    return tree


def changes(document_format):
    top_level = TOP_LEVEL[document_format]
    for path, value in itertools.product(paths(top_level), ODD_VALUES):
        yield Change(f"{path} = {value!r:.40}", changed({path[0]: top_level[path[0]]}, path, value), path[0])
    objects = OBJECTS[document_format]
    positions = [position for position, path in enumerate(paths(objects(0))) if len(path) > 2]
    for number, (position, value) in enumerate(itertools.product(positions, ODD_VALUES), 1000):
        path = list(paths(objects(number)))[position]
        yield Change(f"{path} = {value!r:.40}", changed(objects(number), path, value), number)


def assemble(document_format, parts):
    whole = document(document_format, True)
    whole.pop("hashed_sdk_key_used", None)
    for name, value in (member for part in parts for member in part.items()):
        if isinstance(whole.get(name), dict):
            whole[name] |= value
        elif isinstance(whole.get(name), list):
            whole[name] += value
        else:
            whole[name] = value
    return whole


def has_finding(environment, document_format, part):
    command = ["publish", environment.name, "-", "--format", document_format, "--validate-only"]
    ran = environment.node.call(*command, stdin=json.dumps(assemble(document_format, [part])), code=None)
    check(ran.returncode in (0, 5), f"meridian publish --validate-only: {ran.stderr}")
    return ran.returncode == 5 or "document/not-portable" in ran.stdout + ran.stderr


def loads(client, matrix, environment):
    try:
        with matrix.start(client, environment.source(client), timeout_ms=TIMEOUT_MS) as sdk:
            [[answer]] = sdk.evaluate([Flag(FLAGS[client.format].type, WITNESS)], [user(client.format, "staff")])
            return answer.value is True
    except Failed:
        return False


def dropping(matrix, clients, parts):
    """The clients that drop the document with these parts."""
    document_format = clients[0].format
    environment = matrix.publish(Project("odd", document_format, assemble(document_format, parts)))
    return [client for client, has_loaded in matrix.each(clients, loads, matrix, environment).items() if not has_loaded]


def causes(matrix, clients, pack):
    clients = dropping(matrix, clients, [change.part for change in pack])
    if not clients:
        return []
    middle = len(pack) // 2
    found = middle and causes(matrix, clients, pack[:middle]) + causes(matrix, clients, pack[middle:])
    return found or [f"{', '.join(client.name for client in clients)}: {'; '.join(change.words for change in pack[:3])}"]


def faults(matrix, document_format, clients):
    environment = matrix.publish(Project("plain", document_format, assemble(document_format, [])))
    for part in (TOP_LEVEL[document_format], OBJECTS[document_format](0)):
        check(not has_finding(environment, document_format, part), f"the unchanged sample has a finding: {part}")
    for client in clients:
        for part in DROPPED.get(client.name, []):
            if not has_finding(environment, document_format, part):
                yield f"no finding for {part!r:.200}"
            if not dropping(matrix, [client], [part]):
                yield f"{client.name} reads {part!r:.200}, so the warning is wrong"
    tried = list(changes(document_format))
    slots = defaultdict(list)
    for change in tried:
        if not has_finding(environment, document_format, change.part):
            slots[change.slot].append(change)
    print(f"{document_format}: {sum(map(len, slots.values()))} of {len(tried)} odd documents are accepted as portable")
    for pack in itertools.zip_longest(*slots.values()):
        yield from causes(matrix, clients, [change for change in pack if change])


def run(matrix):
    by_format = defaultdict(list)
    for client in matrix.clients:
        if not client.has_public_key and not client.proxy:
            by_format[client.format].append(client)
    found = [fault for document_format, clients in by_format.items() for fault in faults(matrix, document_format, clients)]
    check(not found, "\n  ".join(["SDKs and findings disagree:", *found]))
