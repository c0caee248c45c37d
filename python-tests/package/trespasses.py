"""Finds the places where source code uses a private name of an object, or changes an object, that may not be Quark's.

The source itself shows that `self`, and what is imported from Quark, belong to Quark. Any other owner is known only by
the last word of its expression, so `self._level.actor._x` is a use of `actor._x`. `test_fence.py` judges those.
"""

import ast
import re
from collections import defaultdict
from typing import NamedTuple

#: Python's manual has these, despite their underscores.
OF_NAMED_TUPLES = {"_asdict", "_field_defaults", "_fields", "_make", "_replace"}
DOCUMENTED = {"_thread", "os._exit", "sys._current_frames", "sys._getframe"}
#: These are private, reveal what is, or patch, although they have no underscore.
UNDOCUMENTED = {
    *("atomic_blocks", "run_on_commit", "savepoint_ids", "savepoint_state"),
    *("cell_contents", "get_referents", "get_referrers", "mock"),
}
#: No library has names that begin like these.
MARKS = ("_quark", "_of_django", "_is_of_quark")
#: The classes of these modules have no private parts that a subclass could use.
PLAIN_BASES = ("abc.", "collections.abc.", "typing.", "typing_extensions.")
#: Stands for a name that is computed, and for an owner that the code does not name.
UNKNOWN = "?"


class Use(NamedTuple):
    owner: str
    name: str
    #: It sets or deletes a public attribute.
    is_patch: bool
    line: int


def is_private(name):
    return name in UNDOCUMENTED or re.fullmatch(r"_+[a-zA-Z]\w*", name) is not None and not name.endswith("__")


def string_of(node):
    return node.value if isinstance(node, ast.Constant) and isinstance(node.value, str) else None


def is_stored(node):
    return isinstance(getattr(node, "ctx", None), (ast.Store, ast.Del))


def word_of(node):
    """Returns the last name in an expression, apart from arguments and keys."""
    while isinstance(node, (ast.Call, ast.Subscript, ast.Await)):
        if not isinstance(node, ast.Call):
            node = node.value
        else:
            node = node.args[-1] if word_of(node.func) in ("cast", "type") and node.args else node.func
    return getattr(node, "id", None) or getattr(node, "attr", UNKNOWN)


def name_from(node):
    """Returns the name of an attribute that an expression gives, or its beginning: `_?` for `"_" + name`."""
    if (whole := string_of(node)) is not None:
        return whole
    first = node.values[0] if isinstance(node, ast.JoinedStr) and node.values else getattr(node, "left", None)
    return (string_of(first) or "") + UNKNOWN


def slots_of(kind):
    assignments = [one for one in kind.body if isinstance(one, ast.Assign) and word_of(one.targets[0]) == "__slots__"]
    return [node for one in assignments for node in ast.walk(one.value) if string_of(node)]


def members_of(kind):
    """Yields the names and the lines of what the body of a class defines."""
    for node in kind.body:
        if isinstance(node, (ast.FunctionDef, ast.AsyncFunctionDef, ast.ClassDef)):
            yield node.name, node.lineno
        elif isinstance(node, (ast.Assign, ast.AnnAssign)):
            yield from ((word_of(one), node.lineno) for one in ast.walk(node) if is_stored(one))
    yield from ((node.value, node.lineno) for node in slots_of(kind))


class Package:
    """Takes the source of each file by its path."""

    def __init__(self, sources):
        self._modules = {path: _Module(ast.parse(source)) for path, source in sources.items()}
        self._top_names = {"", "quark", *(re.split(r"[/.]", path)[0] for path in sources)}
        self._declared, self._bases, self._extend_libraries = defaultdict(set), defaultdict(set), set()
        for module in self._modules.values():
            for kind in module.classes:
                self._declared[kind.name] |= {name for name, _ in members_of(kind)}
                stored = [node for node in ast.walk(kind) if isinstance(node, ast.Attribute) and is_stored(node)]
                self._declared[kind.name] |= {node.attr for node in stored if word_of(node.value) in ("self", "cls")}
                for base in kind.bases:
                    path = module.library_path(base.value if isinstance(base, ast.Subscript) else base)
                    if path is None:
                        self._bases[kind.name].add(word_of(base))
                    elif not path.startswith(PLAIN_BASES):
                        self._extend_libraries.add(kind.name)

    def uses(self, path):
        """Returns the uses in one file whose owner the source does not show to be Quark's."""
        module = self._modules[path]
        found = [*module.private_imports, *self._uses_within(module, module.tree, kind=None, judged=set())]
        return [use for use in found if not self._is_harmless(use)]

    @staticmethod
    def _is_harmless(use):
        is_documented = use.name in OF_NAMED_TUPLES or {use.name, f"{use.owner}.{use.name}"} & DOCUMENTED
        return is_documented or use.name.startswith(MARKS)

    def _own_names(self, kind):
        """A class that extends one of a library has none, because any name could be that of its base."""
        lineage = [kind]
        for one in lineage:
            lineage += self._bases[one] - set(lineage)
        if self._extend_libraries.intersection(lineage):
            return set()
        return {name for one in lineage for name in self._declared[one]}

    def _uses_within(self, module, node, kind, judged):
        """`kind` names the enclosing class. `judged` has the strings whose owner is known."""
        if isinstance(node, ast.ClassDef):
            kind, own = node.name, self._own_names(node.name)
            judged.update(slots_of(node))
            members = [(name, line) for name, line in members_of(node) if is_private(name) and name not in own]
            yield from (Use(kind, name, False, line) for name, line in members)
        for owner, name, is_change in module.accesses(node):
            if not isinstance(name, str):
                judged.add(name)
                name = name_from(name)
            is_secret = is_private(name) or name.startswith("_") and name.endswith(UNKNOWN)
            if (is_secret or is_change) and (word := self._doubted(module, owner, kind, name, is_secret)):
                yield Use(word, name, not is_secret, node.lineno)
        if isinstance(node, ast.keyword) and is_private(node.arg or ""):
            yield Use(UNKNOWN, node.arg, False, node.lineno)
        if node not in judged and re.fullmatch(r"[\w.:]+", string_of(node) or ""):
            parts = re.split("[.:]", node.value)
            is_own_type = re.match("_[A-Z]", parts[0]) and parts[0] in module.bound
            if parts[0] not in self._top_names and not is_own_type:
                yield from (Use(UNKNOWN, part, False, node.lineno) for part in parts if is_private(part))
        for child in ast.iter_child_nodes(node):
            yield from self._uses_within(module, child, kind, judged)

    def _doubted(self, module, owner, kind, name, is_secret):
        """Returns the word for an owner, or None if the attribute is Quark's own."""
        if path := module.library_path(owner):
            return path
        word = word_of(owner)
        if kind and word in ("self", "cls", "super"):
            is_own = name in self._own_names(kind) if is_secret else name != "__class__"
            return None if is_own else kind
        is_own = isinstance(owner, ast.Name) and word in module.own and word not in self._extend_libraries
        return None if is_own else word


class _Module:
    """What the names in one file stand for."""

    def __init__(self, tree):
        nodes = list(ast.walk(tree))
        self.tree, self.private_imports = tree, []
        self.classes = [node for node in nodes if isinstance(node, ast.ClassDef)]
        self._libraries, self._dictionaries, own = {}, {}, {kind.name for kind in self.classes}
        for node in nodes:
            for alias in node.names if isinstance(node, (ast.Import, ast.ImportFrom)) else ():
                path = f"{getattr(node, 'module', None) or ''}.{alias.name}".strip(".")
                name = alias.asname or alias.name.partition(".")[0]
                if getattr(node, "level", 0) or path.partition(".")[0] == "quark":
                    own.add(name)
                else:
                    self._libraries[name] = path if alias.asname or isinstance(node, ast.ImportFrom) else name
                    parts = filter(is_private, path.split("."))
                    self.private_imports += [Use("import", part, False, node.lineno) for part in parts]
        for node in nodes:
            if isinstance(node, (ast.Assign, ast.AnnAssign, ast.NamedExpr)):
                self._note_alias(node.targets[0] if isinstance(node, ast.Assign) else node.target, node.value)
        variables = {node.id for node in nodes if isinstance(node, ast.Name) and is_stored(node)}
        variables |= {node.arg for node in nodes if isinstance(node, ast.arg)}
        self.own, self.bound = own - variables, own | variables

    def _note_alias(self, target, value):
        if isinstance(target, ast.Name):
            if path := self.library_path(value):
                self._libraries.setdefault(target.id, path)
            elif owner := self._owner_of_dictionary(value):
                self._dictionaries[target.id] = owner

    def library_path(self, node):
        """Returns `asyncio.tasks` for that expression, also through an alias; None for what is not of a library."""
        if isinstance(node, ast.Attribute):
            path = self.library_path(node.value)
            return path and f"{path}.{node.attr}"
        return self._libraries.get(node.id) if isinstance(node, ast.Name) else None

    def _owner_of_dictionary(self, node):
        if isinstance(node, ast.Call) and word_of(node.func) == "vars" and node.args:
            return node.args[0]
        if isinstance(node, ast.Attribute) and node.attr in ("__dict__", "__globals__"):
            return node.value
        return self._dictionaries.get(node.id) if isinstance(node, ast.Name) else None

    def accesses(self, node):
        """Yields each attribute that a node names: its owner, its name or the node for that, and whether it changes."""
        if isinstance(node, ast.Attribute):
            yield node.value, node.attr, is_stored(node)
        elif isinstance(node, ast.Subscript):
            if owner := self._owner_of_dictionary(node.value):
                yield owner, node.slice, is_stored(node)
            elif is_stored(node) and self.library_path(node.value):
                yield node.value, UNKNOWN, True
        elif isinstance(node, ast.Call):
            yield from self._accesses_of_call(node.func, node.args)

    def _accesses_of_call(self, function, arguments):
        if word_of(function) == "partial" and arguments:
            function, *arguments = arguments
        word = word_of(function)
        if verb := re.fullmatch(r"(?:\w*_)?(get|has|set|del)attr(?:_\w*)?", word):
            is_bound = word.endswith("__") and len(arguments) < (3 if verb[1] == "set" else 2)
            arguments = [getattr(function, "value", None), *arguments] if is_bound else arguments
            if len(arguments) >= 2:
                yield arguments[0], arguments[1], verb[1] in ("set", "del")
        elif isinstance(function, ast.Attribute) and (owner := self._owner_of_dictionary(function.value)):
            if word in ("get", "pop", "setdefault") and arguments:
                yield owner, arguments[0], word != "get"
            elif word in ("clear", "update"):
                yield owner, UNKNOWN, True
