"""Finds which of a crate's own modules each file names, by reading the text. It does not expand macros."""

import re
from collections.abc import Iterator

# A path from the crate's root, such as ("crypto", "merkle").
Module = tuple[str, ...]

NOT_CODE = re.compile(r"""//[^\n]*|/\*.*?\*/|\bb?r(#*)".*?"\1|"(?:\\.|[^"\\])*"|'(?:\\.|[^'\\])'""", re.DOTALL)
INLINE_MODULE = re.compile(r"(?ms)^(?:pub\S* )?mod (\w+) \{$(.*?)^\}")
USE = re.compile(r"\buse\s+([^;]+);")


def without_tests(source: str) -> str:
    """The code, without comments, literals and `mod tests`. Other inline modules count as part of the file."""

    def unwrapped(module: re.Match[str]) -> str:
        return "" if module[1] == "tests" else re.sub(r"(?<!::)\bsuper::", "self::", module[2])

    return INLINE_MODULE.sub(unwrapped, NOT_CODE.sub("", source))


def leaves(tree: str) -> Iterator[tuple[str, Module]]:
    """Each name that a `use` binds, with its path."""

    def flattened(group: re.Match[str]) -> str:
        return ",".join(group[1] + leaf.strip() for leaf in group[2].split(",") if leaf.strip())

    groups = 1
    while groups:
        tree, groups = re.subn(r"([\w:]*)\{([^{}]*)\}", flattened, tree)
    for leaf in tree.split(","):
        written, _, alias = leaf.strip().partition(" as ")
        path = tuple(written.removesuffix("::self").split("::"))
        yield alias or path[-1], path


class Crate:
    def __init__(self, sources: dict[Module, str]) -> None:
        self.code = {module: without_tests(source) for module, source in sources.items()}
        self.uses = {
            module: [leaf for tree in USE.findall(code) for leaf in leaves(tree)] for module, code in self.code.items()
        }

    def imports(self, module: Module) -> set[Module]:
        """The modules that `module` names, other than itself and its ancestors."""
        written = re.findall(r"(?<![\w:.])\w+(?:::\w+)*", USE.sub("", self.code[module]))
        # A single word in lower case is more likely a variable.
        paths = {tuple(one.split("::")) for one in written if "::" in one or one[0].isupper()}
        paths.update(path for _, path in self.uses[module])
        found = {self.resolve(module, module, path) for path in paths}
        return {one for one in found if one != module[: len(one)]}

    def resolve(self, user: Module, at: Module, path: Module, seen: tuple[Module, ...] = ()) -> Module:
        """The last module on `path`. Follows the imports and re-exports of `user` and its ancestors."""
        if not path:
            return at
        name, rest = path[0], path[1:]
        step = {"crate": (), "self": at, "super": at[:-1]}.get(name, (*at, name))
        if step in self.code:
            return self.resolve(user, step, rest, seen)
        if at != user[: len(at)] or step in seen:
            return at
        named = [target + rest for bound, target in self.uses[at] if bound == name]
        globs = [target[:-1] + path for bound, target in self.uses[at] if bound == "*"]
        found = (self.resolve(user, at, one, (*seen, step)) for one in named or globs)
        return next((one for one in found if one != user[: len(one)]), at)
