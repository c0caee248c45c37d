"""Gives stored positional arguments to the parameters that they were meant for, after a deploy has changed a signature.

1. An argument whose stored name is still a parameter goes to that.
2. Another keeps its position if its parameter was only renamed: no parameter was added, removed or moved.
3. Arguments without a stored name keep their positions, and so do those that ``*args`` takes.
4. ``**kwargs`` takes the keyword of a parameter that is gone, unless another is new, as after a rename.
"""

from collections.abc import Collection, Sequence
from typing import NamedTuple, Optional, Union

from .._values.shapes import Shape

#: The position or the keyword of an argument.
Slot = Union[int, str]


class Names(NamedTuple):
    """The names of a function's parameters."""

    by_position: Sequence[str]
    #: All but ``*args`` and ``**kwargs``.
    declared: Collection[str]
    takes_more_values: bool
    takes_more_names: bool

    def shape(self, values: int) -> Shape:
        """Returns the facts of a call with this many positional arguments."""
        names = self.by_position[:values]
        more = len(self.declared) - len(names)
        shape: Shape = {} if not values else {"names": names, "more": more} if more else {"names": names}
        return {**shape, "others": sorted({*self.declared} - {*names})} if more and self.takes_more_names else shape

    def is_renamed(self, shape: Shape, keyword: str) -> bool:
        """Returns whether a keyword was a parameter of the writer, and a new one may have taken its place."""
        others = shape.get("others", ())
        is_gone = keyword in others and keyword not in self.declared
        return is_gone and not {*self.declared} <= {*others, *shape.get("names", ())}

    def slots(self, shape: Shape, values: int, keywords: Collection[str]) -> list[Optional[Slot]]:
        """Returns where each positional argument goes; None for one that has no parameter."""
        stored: list[Optional[str]] = shape.get("names", [])[:values]
        ours = [*self.by_position, *[None] * values]
        has_moved = any(name in self.declared and name != ours[position] for position, name in enumerate(stored))
        is_as_long = len(self.declared) == len(stored) + shape.get("more", 0)
        found: list[Optional[Slot]] = []
        for position, name in enumerate([*stored, *[None] * (values - len(stored))]):
            own = ours[position]
            if name in self.declared:
                found.append(self.by_position.index(name) if name in self.by_position else name)
            elif has_moved:
                found.append(None)
            elif name is None:
                # What was meant for `*args` must not reach a parameter that was inserted before it.
                found.append(None if "names" in shape and own is not None and self.takes_more_values else position)
            else:
                is_renamed = own is not None and own not in keywords and is_as_long
                found.append(position if is_renamed or (own is None and self.takes_more_values) else None)
        return found
