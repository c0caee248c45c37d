"""The form of unions."""

from typing import TYPE_CHECKING, Any, Dict, Iterable, List, Optional, Tuple

from .._runtime.properties import cached_property
from .classes import full_name
from .facts import Facts, part
from .forms import NOTE, Code, Form, Place, Unsupported, Writing, indented, require, unwrapped
from .messages import Unfit, name_of, problem
from .records import Record, note_of

if TYPE_CHECKING:
    from .catalog import Catalog


class Union(Form):
    """One of several forms. Where the data does not tell which, an object names its class in its note, and any other
    value becomes ``{"$quark": {"member": …}, "value": …}``. Within `Any`, the member is a fact.
    """

    def __init__(self, catalog: "Catalog", annotation: Any, members: List[Form]) -> None:
        super().__init__(catalog, annotation, object)
        self.members = [member for member in members if member.cls is not type(None)]
        self._is_optional = len(self.members) < len(members)

    @cached_property
    def _is_clear(self) -> bool:
        """True if the kind of the data decides, which is what msgspec requires of unions."""
        if len(self.members) == 1:
            return True
        is_native = all(unwrapped(member).is_native for member in self.members)
        return is_native and self.codec.decoder_if_any(self.annotation) is not None

    def parts(self) -> Iterable[Form]:
        return self.members

    def placed_parts(self) -> Iterable[Tuple[Place, Form]]:
        places: List[Place] = [()] if self._is_clear else [(), ("value",)]
        return [(place, member) for place in places for member in self.members]

    def own_checks(self, value: str, code: Code) -> List[str]:
        if len(self.members) == 1:
            lines = self.members[0].checks(value, code)
        else:
            members = self.members if self._is_clear else []
            lines = require(" or ".join(f"{code.function(member)}({value})" for member in members) or "False")
        return [f"if {value} is not None:", *indented(lines)] if self._is_optional else lines

    def create(self) -> Any:
        return None if self._is_optional else self.members[0].create()

    def vouches_for(self, value: Any) -> bool:
        return len(self.members) == 1 or self._has_only_named_members

    @cached_property
    def _has_only_named_members(self) -> bool:
        members = [unwrapped(member) for member in self.members]
        names = {member.cls.__name__ for member in members if isinstance(member, Record) and not member.is_told_apart}
        return len(names) == len(members) and not self._is_clear

    def take_apart(self, value: Any, writing: Writing) -> Any:
        member = None if value is None else self._member_for(value)
        if member is None:
            return self.as_it_is(value, writing)
        if self._is_clear:
            return member.dump(value, writing)
        inner = unwrapped(member)
        if isinstance(inner, Record) and not inner.is_told_apart:
            return inner.take_apart(value, writing, is_named=True)
        dumped = member.dump(value, writing)
        try:
            if type(self.put_together(*self.codec.with_facts(dumped))) is type(value):
                return dumped
        except Exception:
            return dumped
        note = {"member": name_of(inner.cls)}
        return {NOTE: note, "value": dumped} if writing.is_typed else writing.tagged(dumped, note)

    def _member_for(self, value: Any) -> Optional[Form]:
        if len(self.members) == 1:
            return self.members[0]
        classes = [(member, unwrapped(member).cls) for member in self.members]
        exact = [member for member, cls in classes if cls is type(value)]
        if len(exact) == 1:
            return exact[0]
        fitting = [member for member in self.members if member.fits(value)]
        related = [member for member, cls in classes if cls is not object and isinstance(value, cls)]
        nested = [member for member in self.members if isinstance(unwrapped(member), Union)]
        return next(iter(fitting + exact + related + nested), None)

    def put_together(self, data: bytes, facts: Facts) -> Any:
        if self._is_optional and data.strip() == self.codec.encode(None):
            return None
        if len(self.members) == 1:
            return self.members[0].load(data, facts)
        fields, members = self.codec.fields(data), self.members
        note = note_of(self.codec, fields, facts)
        named = [member for member in members if _is_named(unwrapped(member).cls, note)]
        if named:
            members = named
            if fields and "member" in note and "member" not in (facts or {}):
                data, facts = bytes(fields["value"]), part(facts, "value", 1)
        elif fields is None:
            kind = type(self.codec.plain(data))
            members = sorted(members, key=lambda member: unwrapped(member).cls is not kind)
        else:
            members = sorted(members, key=lambda member: _distance(member, fields, note))
        errors = []
        for member in members:
            try:
                return member.load(data, facts)
            except Exception as error:
                errors += [] if isinstance(member, Unsupported) else [f"; as {name_of(member.annotation)}: {problem(error)}"]
        raise Unfit(f"expected {' or '.join(name_of(member.annotation) for member in self.members)}{''.join(errors[:1])}")


def _is_named(cls: Any, note: Dict[str, Any]) -> bool:
    return bool(name_of(cls) == note["member"] if "member" in note else "type" in note and full_name(cls) == note["type"])


def _distance(member: Form, fields: Dict[str, Any], note: Dict[str, Any]) -> float:
    """Ranks a member for an object: first the class that the note names, or else by the fields that it would drop."""
    inner = unwrapped(member)
    if not isinstance(inner, Record):
        return 0.5
    if "class" in note:
        return 0 if inner.includes(note["class"]) else 0.25
    return 0 if inner.is_base_in(note) else ("type" in note) / 4 + len(fields.keys() - inner.keys - {NOTE})
