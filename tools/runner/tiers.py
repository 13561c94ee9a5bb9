"""The tiers in which a test runs: those of its #[ignore], else those of its program or script in tests/tiers.txt."""

from fnmatch import fnmatchcase

IGNORED_TIERS = (["system"], ["system", "ci"], ["system", "long"], ["system", "ci", "long"], ["long"])
DEFAULT_TIERS = (["default"], ["default", "long"])
# `make test-long` repeats the tests in modules with these names, for longer and with a new seed.
REPEATED_MODULES = {"fuzzing", "also_long"}


def parse(text: str) -> list[str]:
    return [tier.strip() for tier in text.split(",")]


class Tiers:
    def __init__(self, text: str) -> None:
        self.rules: dict[str, list[str]] = {}
        for words in filter(None, (line.partition("#")[0].split() for line in text.splitlines())):
            if len(words) != 2 or parse(words[0]) not in IGNORED_TIERS + DEFAULT_TIERS:
                raise ValueError(f"tests/tiers.txt: expected tiers and a program or script: {' '.join(words)}")
            self.rules[words[1]] = parse(words[0])
        self.unused = set(self.rules)

    def of_program(self, name: str) -> list[str]:
        """The tiers of a script, or of a program's tests that name none."""
        pattern = next((pattern for pattern in self.rules if fnmatchcase(name, pattern)), None)
        if pattern is None:
            return ["default"]
        self.unused.discard(pattern)
        return self.rules[pattern]

    def of_test(self, program: str, test: str, ignore_reason: str | None = None) -> list[str]:
        """The test's own tier, followed by the others that run it too."""
        program_tiers = self.of_program(program)
        modules = set(test.split("::")[:-1])
        # A module named `system` only groups tests, so each must still name its tier.
        if ignore_reason is None and "system" not in modules:
            is_repeated = "long" not in program_tiers and REPEATED_MODULES & modules
            return [*program_tiers, "long"] if is_repeated else program_tiers
        if (tiers := parse((ignore_reason or "").partition(":")[0])) not in IGNORED_TIERS:
            choices = " or ".join(f'"{", ".join(tiers)}"' for tiers in IGNORED_TIERS)
            raise ValueError(f'{program} {test}: write #[ignore = "TIERS: REASON"], where TIERS is {choices}')
        return tiers

    def check_all_used(self) -> None:
        if self.unused:
            raise ValueError(f"tests/tiers.txt: no such program or script: {', '.join(sorted(self.unused))}")
