"""The rules in tests/tiers.txt, which say in which tiers a test runs."""

from fnmatch import fnmatchcase

MARKS = ("system", "slow", "long", "random", "ci")


class Tiers:
    def __init__(self, text: str) -> None:
        self.rules = [tuple(words) for line in text.splitlines() if (words := line.partition("#")[0].split())]
        for rule in self.rules:
            if len(rule) != 3 or rule[0] not in MARKS:
                raise ValueError(f"expected one of {', '.join(MARKS)}, a program and a test: {' '.join(rule)}")
        self.unused = set(self.rules)

    def of(self, program: str, test: str, is_ignored: bool = False) -> list[str]:
        """The test's own tier, followed by the others that run it too."""
        matching = {rule for rule in self.rules if fnmatchcase(program, rule[1]) and fnmatchcase(test, rule[2])}
        self.unused -= matching
        marks = {rule[0] for rule in matching} | ({"system"} & set(test.split("::")[:-1]))
        if is_ignored:
            marks.add("system")
        if "slow" in marks:
            marks |= {"system", "ci"}
        if "long" in marks:
            return ["long"]
        tiers = ["system" if "system" in marks else "default"]
        if {"system", "ci"} <= marks:
            tiers.append("ci")
        if "random" in marks:
            tiers.append("long")
        return tiers

    def excludes(self, tier: str, program: str) -> bool:
        """Whether the rules alone show that the program has no test in this tier."""
        marks = {rule[0] for rule in self.rules if fnmatchcase(program, rule[1]) and rule[2] == "*"}
        if tier == "default":
            return bool(marks & {"system", "slow", "long"})
        return tier in ("system", "ci") and "long" in marks

    def check_all_used(self) -> None:
        if self.unused:
            raise ValueError(f"no test matches: {'; '.join(sorted(' '.join(rule) for rule in self.unused))}")
