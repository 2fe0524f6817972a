"""Writes a table of countries in MaxMind's format, with one network."""

from ipaddress import IPv4Network

NETWORK = IPv4Network("203.0.113.0/24")


def encode(value):
    if isinstance(value, str):
        return bytes([2 << 5 | len(value)]) + value.encode()
    if isinstance(value, dict):
        return bytes([7 << 5 | len(value)]) + b"".join(encode(key) + encode(item) for key, item in value.items())
    return value


def table(record):
    nodes = NETWORK.prefixlen
    tree = b""
    for depth in range(nodes):
        # A record names the next node, or no data, or the first byte of the data.
        records = [nodes, nodes]
        records[int(NETWORK.network_address) >> 31 - depth & 1] = depth + 1 if depth + 1 < nodes else nodes + 16
        tree += b"".join(record.to_bytes(3, "big") for record in records)
    short = {"record_size": 24, "ip_version": 4, "binary_format_major_version": 2, "binary_format_minor_version": 0}
    metadata = {name: bytes([5 << 5 | 1, number]) for name, number in short.items()} | {
        "node_count": bytes([6 << 5 | 1, nodes]),
        "build_epoch": bytes([1, 2, 1]),
        "languages": bytes([0, 4]),
        "database_type": "Test-Country",
        "description": {},
    }
    return tree + bytes(16) + encode(record) + b"\xab\xcd\xefMaxMind.com" + encode(metadata)
