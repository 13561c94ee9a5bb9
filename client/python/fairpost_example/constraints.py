"""Checks NameConstraints (RFC 5280 §4.2.1.10), which limit the names for which a CA may issue certificates."""

import re

from . import der
from .cbor import require

# GeneralName types, by their tags.
ADDRESS, DNS, X400, DIRECTORY, URI, IP = 0x81, 0x82, 0xA3, 0xA4, 0x86, 0x87
TEXTS = ADDRESS, DNS, URI
# String types in names, by their tags. CAs write TeletexStrings in Latin-1.
ENCODINGS = dict.fromkeys((0x0C, 0x12, 0x13, 0x16, 0x1A), "utf-8") | {
    0x14: "latin-1",
    0x1C: "utf-32-be",
    0x1E: "utf-16-be",
}


def check(limits: bytes, owners: list[tuple[bytes, list[tuple[int, bytes]]]]) -> None:
    """Checks that all names in `owners`, each a subject and its alternative names, satisfy the constraints."""
    tags = 0xA0, 0xA1
    permitted, excluded = map(_trees, der.fields(limits, *tags, optional=tags))
    for subject, others in owners:
        # The subject is a name, too, if it is not empty.
        for kind, name in ([(DIRECTORY, der.sequence(subject))] if subject else []) + others:
            allowing, forbidding = ([tree for of, tree in trees if of == kind] for trees in (permitted, excluded))
            if not allowing and not forbidding:
                continue
            require(kind in WITHIN, "a name of a kind whose constraints are not evaluated")
            within = WITHIN[kind]
            # No short-circuiting, since each constraint must be well-formed.
            allowed = [within(name, tree, False) for tree in allowing]
            forbidden = [within(name, tree, True) for tree in forbidding]
            require((not allowed or any(allowed)) and not any(forbidden), "a name is constrained")


def _trees(subtrees: bytes | None) -> list[tuple[int, bytes]]:
    """The names that NameConstraints permit or exclude."""
    found = []
    for _, subtree in der.values(subtrees or b""):
        trees = der.values(subtree)
        require(len(trees) == 1, "a constraint with a minimum or maximum")
        found += trees
    return found


LABEL = rb"(?!-)[a-z0-9_-]{1,63}(?<!-)"
# The last label must not be a number.
DOMAIN = rb"(?:" + LABEL + rb"\.)*(?![0-9]+\Z)" + LABEL
NAME = DOMAIN + rb"|\*\." + LABEL + rb"\." + DOMAIN


def _dns_within(name: bytes, tree: bytes, excluded: bool) -> bool:
    """Whether a permitted or excluded subtree matches a DNS name. With a leading dot it matches subdomains only."""
    name, tree = name.lower(), tree.lower()
    require(len(name) <= 253 and re.fullmatch(NAME, name) is not None, "no DNS name")
    is_tree = re.fullmatch(rb"(?:\.?(?:" + DOMAIN + rb"))?", tree) is not None
    require(len(tree) <= 253 and is_tree, "no constraint on DNS names")
    if len(name) > len(tree):
        return tree == b"" or name.endswith(tree if tree[:1] == b"." else b"." + tree)
    if excluded and name[:1] == b"*":
        # The wildcard stands for any one label.
        return name[1:] == b"." + tree[1:].partition(b".")[2]
    return name == tree


def _ip_within(name: bytes, tree: bytes, _excluded: bool) -> bool:
    """Whether a constraint (an address and a netmask) matches an address. Stops at the first mismatch."""
    require(len(name) in (4, 16) and len(tree) in (8, 32), "no IP address, or no constraint on them")
    if len(tree) != 2 * len(name):
        return False
    ended = False
    for byte, address, mask in zip(name, tree[: len(name)], tree[len(name) :]):
        free = mask ^ 0xFF
        require(free & (free + 1) == 0 and not (ended and mask), "a mask that is none")
        if (byte ^ address) & mask:
            return False
        ended = ended or free != 0
    return True


def _address_within(name: bytes, tree: bytes, excluded: bool) -> bool:
    """Whether a constraint matches a mail address, ignoring case.

    A constraint is an address, a host or, with a leading dot, all hosts below a domain.
    """
    name, tree = name.lower(), tree.lower()
    if b"@" not in name:
        return excluded
    host = name.rpartition(b"@")[2]
    if tree == b"":
        return True
    if tree[:1] == b".":
        return len(host) > len(tree) and host.endswith(tree)
    # Some CAs write a host with a leading @.
    return (name if b"@" in tree[1:] else host) == tree.removeprefix(b"@")


def _directory_within(name: bytes, tree: bytes, _excluded: bool) -> bool:
    """Whether a distinguished name begins with the constraint."""
    beginning = _comparable(tree)
    return _comparable(name)[: len(beginning)] == beginning


def _comparable(name: bytes) -> list[list[tuple]]:
    """Returns the attributes in each SET of a name, with string type, ASCII case and spaces normalized."""
    sets = []
    (content,) = der.fields(name, der.SEQUENCE)
    for kind, attributes in der.values(content or b""):
        require(kind == der.SET, "a name that is none")
        found = []
        for attribute, content in der.values(attributes):
            parts = der.values(content)
            require(
                attribute == der.SEQUENCE and len(parts) == 2 and parts[0][0] == der.OID, "an attribute that is none"
            )
            (_, oid), (tag, value) = parts
            try:
                text = value.decode(ENCODINGS[tag]).encode()
                found.append((oid, 0, re.sub(rb"[ \t\n\f\r]+", b" ", text).strip(b" ").lower()))
            except (KeyError, UnicodeDecodeError):
                found.append((oid, tag, value))
        sets.append(sorted(found))
    return sets


WITHIN = {ADDRESS: _address_within, DNS: _dns_within, DIRECTORY: _directory_within, IP: _ip_within}
