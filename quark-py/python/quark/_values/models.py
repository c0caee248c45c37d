"""The forms of pydantic's models and types. pydantic is imported only by programs that use it."""

import typing
from typing import TYPE_CHECKING, Any, Dict, Iterable, List, Set, Tuple

from .._runtime.properties import cached_property
from .codecs import validated
from .facts import Facts
from .forms import Code, Converted, Form, Place, Writing, require
from .messages import Unfit
from .records import Constant, Field, Members, Record

if TYPE_CHECKING:
    from .catalog import Catalog


class Model(Record):
    """A model. pydantic encodes and validates it. Its output is meant for display, though, so fields that do not come
    back from it, such as secrets and excluded fields, are encoded by their own forms.

    The note of an argument also lists the ``unset`` fields, so that they count for the digest of its key.
    """

    runs_code = is_opaque = True

    def __init__(self, catalog: "Catalog", annotation: Any, cls: Any) -> None:
        super().__init__(catalog, cls, cls)
        self._extra = cls.model_config.get("extra") or "ignore"
        self._is_root = getattr(cls, "__pydantic_root_model__", False)
        self.is_closed = self._extra == "forbid" or self._is_root
        validators = cls.__pydantic_decorators__.model_validators.values()
        self.takes_all = self._extra == "allow" or any(one.info.mode in ("before", "wrap") for one in validators)
        self._notes_unset = catalog.is_for_arguments and self._extra == "ignore" and not self._is_root

    def declared(self) -> Iterable[Field]:
        self.cls.model_rebuild(raise_errors=False)
        uses_aliases = self.cls.model_config.get("validate_by_alias", True)
        for name, info in self.cls.model_fields.items():
            aliases = getattr(info.validation_alias, "choices", [info.validation_alias]) if uses_aliases else []
            key = next((alias for alias in aliases if isinstance(alias, str)), name)
            default = info.default_factory or (None if info.is_required() else Constant(info.default))
            yield Field(name, key, self.catalog.form(info.annotation, default), default)

    def placed_parts(self) -> Iterable[Tuple[Place, Form]]:
        if self._is_root:
            return [((), self.fields[0].form)]
        shown = [((self._shown_as[field.key],), field.form) for field in self.fields if field.key in self._shown_as]
        return [*super().placed_parts(), *shown]

    @cached_property
    def _shown_as(self) -> Dict[str, str]:
        """For fields that pydantic writes under another key than it reads: the key that it writes."""
        shown = {field.key: self.cls.model_fields[field.name].serialization_alias or field.name for field in self.fields}
        return {key: other for key, other in shown.items() if other not in self.keys}

    @cached_property
    def known_keys(self) -> Set[str]:
        return set().union(*self._spellings.values(), *({name, one.alias} for name, one in self.cls.model_computed_fields.items()))

    @cached_property
    def _spellings(self) -> Dict[str, Set[Any]]:
        """For each field, the members that pydantic reads or writes for it."""
        config, found = self.cls.model_config, {}
        for field in self.fields:
            info = self.cls.model_fields[field.name]
            aliases = getattr(info.validation_alias, "choices", [info.validation_alias])
            by_name = [field.name] if config.get("populate_by_name") or config.get("validate_by_name") else []
            found[field.name] = {field.key, self._shown_as.get(field.key), *by_name, *(getattr(one, "path", [one])[0] for one in aliases)}
        return found

    def lacks_field(self, stored: Members) -> bool:
        return any(keys.isdisjoint(stored) and not self.cls.model_fields[name].exclude for name, keys in self._spellings.items())

    @cached_property
    def is_native(self) -> bool:  # type: ignore[override]
        return not self._shown_as

    def own_checks(self, value: str, code: Code) -> List[str]:
        lines = super().own_checks(value, code) if self.is_native else ["return False"]
        if self._extra == "allow":
            extra = code.name()
            lines += [f"{extra} = {value}.__pydantic_extra__", *self.catalog.anything.checks(extra, code)]
        return lines + require(f"len({value}.model_fields_set) == {len(self.fields)}") * self._notes_unset

    def members(self, value: Any, writing: Writing) -> Tuple[Any, Members]:
        note: Members
        if not writing.is_careful:
            members, note = self._with_both_keys(_shown(value)), {}
        elif self._is_root:
            members, note = self.fields[0].form.dump(value.root, writing), {}
        else:
            was_in_model, writing.is_in_model = writing.is_in_model, True
            try:
                members, note = self._tried_out(value, writing)
            finally:
                writing.is_in_model = was_in_model
        unset = [field.name for field in self.fields if self._notes_unset and field.name not in value.model_fields_set]
        return members, {**note, "unset": unset} if unset else note

    def _with_both_keys(self, members: Any) -> Any:
        for key, shown in self._shown_as.items() if isinstance(members, dict) else ():
            if shown in members:
                members[key] = members.pop(shown) if self.is_closed else members[shown]
        return members

    def _tried_out(self, value: Any, writing: Writing) -> Tuple[Members, Members]:
        """Returns the members from which the value comes back, with as much of pydantic's own output as possible."""
        note: Members = {}
        try:
            # Computed fields are for callers in other languages, and stay unless the model would refuse or keep them.
            shown = {**(_shown(value) if self._extra == "ignore" else {}), **_shown(value, round_trip=True)}
            members = self._with_both_keys(shown)
        except Exception:
            members = {}
        left_out = [field for field in self.without_null if getattr(value, field.name) is None]
        for field in left_out:
            members.pop(field.key, None)
            members.pop(self._shown_as.get(field.key, field.key), None)

        def replace(fields: Iterable[Field]) -> None:
            for field in (field for field in fields if field not in left_out):
                members[field.key] = self.dump_field(field, getattr(value, field.name), writing, note)
                if self._shown_as.get(field.key) in members:
                    members[self._shown_as[field.key]] = members[field.key]

        try:
            changed = self.changed_fields(value, members, note)
        except Unfit:  # Such as a secret whose mask is too short.
            replace(field for field in self.fields if field.key not in members or _may_be_masked(field.form))
            try:
                changed = self.changed_fields(value, members, note)
            except Unfit:
                changed = self.fields
        replace(changed)
        if changed:
            kept = [field.name for field in self.changed_fields(value, members, note)]
            note.update({"kept": kept} if kept else {})
        return members, note

    def put_together(self, data: bytes, facts: Facts) -> Any:
        if self._is_root or self.codec.fields(data) is None:
            return validated(self.cls.model_validate_json, self.codec.plain(data))
        return super().put_together(data, facts)

    def build(self, members: Members, note: Members, facts: Facts) -> Any:
        for key, shown in self._shown_as.items():
            if shown in members:  # A stored value may have only this key.
                members[key] = members.pop(shown)
        plain = {key: self.codec.plain(member) for key, member in members.items()}
        value = validated(self.cls.model_validate_json, plain)
        value.model_fields_set.difference_update(note.get("unset", ()))
        return value

    def restore(self, value: Any, name: str, item: Any) -> None:
        vars(value)[name] = item


def _shown(model: Any, round_trip: bool = False) -> Any:
    return model.model_dump(mode="json", by_alias=True, round_trip=round_trip, warnings=False)


def _may_be_masked(form: Form) -> bool:
    return any(part.is_secret or isinstance(part, Record) or part.cls is float for part in form.reachable())


class Secret(Converted):
    """``SecretStr``, ``SecretBytes`` and ``Secret[…]``."""

    is_secret = True

    def __init__(self, catalog: "Catalog", annotation: Any, cls: Any) -> None:
        bases = [base.__name__ for base in cls.__mro__]
        given = [*typing.get_args(annotation), *typing.get_args(getattr(cls, "__orig_bases__", [None])[0]), Any][0]
        inner = str if "SecretStr" in bases else bytes if "SecretBytes" in bases else given
        super().__init__(catalog, cls, catalog.form(inner), cls.get_secret_value)

    def take_apart(self, value: Any, writing: Writing) -> Any:
        if not writing.is_typed and writing.hides_secrets:
            raise Unfit(f"the {self.cls.__name__} would be shown as plain text; annotate it")
        return super().take_apart(value, writing)


class Adapted(Form):
    """Another class that tells pydantic how to convert it, such as ``HttpUrl``."""

    is_native = False

    @cached_property
    def _adapter(self) -> Any:
        from pydantic import TypeAdapter

        return TypeAdapter(self.annotation)

    def take_apart(self, value: Any, writing: Writing) -> Any:
        return self._adapter.dump_python(value, mode="json", warnings=False)

    def put_together(self, data: bytes, facts: Facts) -> Any:
        return validated(self._adapter.validate_json, self.codec.plain(data))


class SelfConverting(Form):
    """A class that is no model, but has its methods ``model_dump`` and ``model_validate_json``."""

    def take_apart(self, value: Any, writing: Writing) -> Any:
        return value.model_dump(mode="json", by_alias=True)
