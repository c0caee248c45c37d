"""Finds the breaks of an interface that the changelog does not announce.

An interface is a list of facts, each written as `NAME: DETAIL`. A break removes a fact, and an addition does not.
"""

import re

_WORD = re.compile(r"[\w-]+")


def unannounced(released: list[str], today: list[str], changelog: str) -> list[str]:
    """Describes the released facts that are gone, except those that an entry under "## Unreleased" names as code.

    An entry must have the last two words of the name, such as `call` and `timeout` for `quark.Silo.call(timeout)`. If
    a whole module, type or function is gone, its name stands for all its parts.
    """
    section = changelog.partition("\n## Unreleased\n")[2].partition("\n## ")[0]
    entries = [set(_WORD.findall(" ".join(entry.split("`")[1::2]))) for entry in re.split(r"\n(?! )", section)]
    present = {name[:length] for name in map(_name, today) for length in range(len(name) + 1)}
    kept, gone = set(today), {}
    for fact in (fact for fact in released if fact not in kept):
        name = _name(fact)
        while name[:-1] not in present and name[:-1]:
            name = name[:-1]
        words = name[1:][-2:] or name  # The first word is that of the package.
        if not any(entry.issuperset(words) for entry in entries):
            gone.setdefault(" and ".join(f"`{word}`" for word in words), []).append(fact)
    return [
        f'Restore this, or name {words} in one entry under "## Unreleased" in CHANGELOG.md:\n  ' + "\n  ".join(facts)
        for words, facts in gone.items()
    ]


def _name(fact: str) -> tuple[str, ...]:
    return tuple(_WORD.findall(fact.partition(": ")[0]))
