"""Assigns each test to exactly one tier, by the rules in tests/tiers.txt. tools/test runs the examples as tests."""

from fnmatch import fnmatchcase


def assign(rules: str, tests: dict[str, list[str]], plain: set[str]) -> dict[str, dict[str, list[str]]]:
    """Returns each tier's tests by program. `plain` names the programs that a plain `cargo test` runs.

    >>> assign("system p b*", {"p": ["a", "b", "c::system::d"]}, set())
    {'default': {'p': ['a']}, 'system': {'p': ['b', 'c::system::d']}, 'long': {}}
    >>> assign("random p a", {"p": ["a"]}, {"p"})
    {'default': {'p': ['a']}, 'system': {}, 'long': {'p': ['a']}}
    >>> assign("system p renamed", {"p": ["a"]}, set())
    Traceback (most recent call last):
    ValueError: no test matches: system p renamed
    >>> assign("system p a", {"p": ["a"]}, {"p"})
    Traceback (most recent call last):
    ValueError: p a is in the system tier, but `cargo test` runs its program
    """
    lines = [tuple(words) for line in rules.splitlines() if (words := line.partition("#")[0].split())]
    for line in lines:
        if len(line) != 3 or line[0] not in ("system", "long", "random"):
            raise ValueError(f"expected system, long or random, a program and a test: {' '.join(line)}")
    unused = set(lines)
    tiers: dict[str, dict[str, list[str]]] = {"default": {}, "system": {}, "long": {}}
    for program, names in tests.items():
        for name in names:
            matching = {line for line in lines if fnmatchcase(program, line[1]) and fnmatchcase(name, line[2])}
            unused -= matching
            marks = {line[0] for line in matching} | ({"system"} & set(name.split("::")[:-1]))
            tier = next((tier for tier in ("long", "system") if tier in marks), "default")
            if tier != "default" and program in plain:
                raise ValueError(f"{program} {name} is in the {tier} tier, but `cargo test` runs its program")
            for chosen in {tier, "long"} if "random" in marks else {tier}:
                tiers[chosen].setdefault(program, []).append(name)
    if unused:
        raise ValueError(f"no test matches: {'; '.join(sorted(' '.join(line) for line in unused))}")
    return tiers
