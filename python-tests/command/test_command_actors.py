"""`quark actors`, and `quark call` for methods of actors, with silos in the process of the tests."""

import dataclasses
import json
from typing import Any, Dict, Iterator, List

import pytest

import quark
from quark._command import actors, arguments, error_messages, options
from command_for_tests import CLUSTER, gossip, printed, wrong


@dataclasses.dataclass
class Basket:
    items: Dict[str, int] = dataclasses.field(default_factory=dict)


class Cart(quark.Actor[Basket]):
    def add(self, item: str, quantity: int = 1) -> int:
        self.state.items[item] = self.state.items.get(item, 0) + quantity
        return sum(self.state.items.values())

    def find(self, item: str) -> Any:
        return self.state.items.get(item)


class Closed(quark.ActorError):
    day: str
    until: int = 9


class Till(quark.Actor):
    def pay(self, total: float) -> bool:
        if total == 0:
            raise Closed("Monday")
        return total > 0

    def close(self) -> None: ...


@pytest.fixture(scope="module")
def url() -> Iterator[str]:
    """The URL of a cluster in which both silos run `Cart`, and one also serves all other types with a handler."""
    first = quark.blocking.Silo("a", membership="gossip://127.0.0.1:0", cluster=CLUSTER, actors=[Cart, Till])
    with first:
        found = gossip(first)
        with quark.blocking.Silo(
            "b", membership=found, cluster=CLUSTER, actors=[Cart], handler=lambda request: request.payload
        ):
            next(event for event in first.events(since=()) if event.silo.silo_id == "b")
            yield found


@pytest.mark.parametrize(
    "words, payload",
    [
        ([], ""),
        (['"apple"', "3"], '["apple", 3]'),
        (["apple", "3"], '["apple", 3]'),
        (["true", "null", '"3"', "-1.50", '{"a": [1]}'], '[true, null, "3", -1.50, {"a": [1]}]'),
        (["", "-", "@", 'a "b"', "été"], '["", "-", "@", "a \\"b\\"", "été"]'),
        (["apple", "quantity=3"], '{"": ["apple"], "quantity": 3}'),
        (["item=a=b", "quantity="], '{"": [], "item": "a=b", "quantity": ""}'),
        (['"a=b"', "1=2"], '["a=b", "1=2"]'),
    ],
)
def test_words_are_arguments_as_json_or_else_text(words: List[str], payload: str):
    assert arguments.payload(options.parse(["call", "Cart", "ann", "add", *words])).decode() == payload


def test_the_result_of_a_method_is_printed_as_a_line_and_null_as_nothing(url: str):
    at = ["--membership", url]
    assert printed("call", "Cart", "ann", "add", "apple", "3", *at) == "3\n"
    assert printed("call", "Cart", "ann", "add", *at, "pear", "quantity=2") == "5\n"
    assert printed("call", "Cart", "ann", "find", "plum", *at) == ""


def test_arguments_that_cannot_be_sent_are_refused(url: str):
    at = ["--membership", url]
    twice = wrong("call", "Cart", "ann", "add", "item=a", "item=b", *at, code=2)
    assert twice == "quark: item is given twice (hint: quark call --help)"
    latin = wrong("call", "Cart", "ann", "add", "caf\udce9", *at, code=2)
    assert latin == "quark: arguments must be UTF-8 (hint: quark call --help)"


def test_a_refusal_is_printed_with_its_class_and_fields(url: str):
    assert wrong("call", "Till", "1", "pay", "0", "--membership", url) == "quark: Closed: day='Monday', until=9"


def test_only_an_exception_that_a_silo_logs_is_printed_with_a_hint_to_its_log():
    given = options.parse(["call", "Till", "1", "pay"])
    assert error_messages.line(quark.HandlerFailedError("ValueError: no"), given).endswith("the log of its silo has more)")
    assert error_messages.line(quark.HandlerFailedError("the till is closed"), given) == "HANDLER_FAILED: the till is closed"


def test_types_with_a_handler_get_one_payload_as_it_is(url: str):
    at = ["--membership", url]
    assert printed("call", "Other", "1", "echo", "quantity=3", *at) == "quantity=3"
    assert printed("call", "Other", "1", "echo", "-", *at, input="null") == "null"
    several = wrong("call", "Other", "1", "echo", "a", "b", "c", *at, code=2)
    assert several.startswith("quark: unrecognized arguments: b c: only the types that `quark actors` lists take several")


def test_a_static_list_of_silos_leaves_the_payload_of_actors_as_it_is():
    with quark.blocking.Silo("a", membership="static://", cluster=CLUSTER, actors=[Cart]) as silo:
        at = ["--membership", f"static://a@{silo.endpoint}"]
        assert printed("call", "Cart", "ann", "add", '["apple", 3]', *at) == "3"
        assert wrong("actors", *at, code=2).startswith("quark: static:// tells only the addresses of silos;")


CART = """\
Cart on a, b
  add(item: str, quantity: int = 1) -> int
  find(item: str) -> Any
"""
TILL = """\
Till on a
  pay(total: float) -> bool
  close() -> None
"""


def test_actor_types_are_shown_with_their_silos_and_methods(url: str):
    assert printed("actors", "--membership", url) == f"{CART}\n{TILL}"
    assert printed("actors", "Cart", "--membership", url) == CART
    said = json.loads(printed("actors", "Till", "--json", "--membership", url))
    methods = [
        {"name": "pay", "signature": "(total: float) -> bool"},
        {"name": "close", "signature": "() -> None"},
    ]
    assert said == {"cluster": CLUSTER, "types": [{"type": "Till", "silos": ["a"], "methods": methods}]}


def test_an_unknown_actor_type_is_refused_with_the_names_of_the_others(url: str):
    refused = wrong("actors", "Other", "--membership", url, code=2)
    assert refused == "quark: no silo runs actors of type Other; there are Cart, Till (hint: quark actors --help)"


def test_a_cluster_without_actors_says_so():
    assert printed("actors", "--membership", "memory://empty") == f"no silo in cluster {CLUSTER} runs actors\n"


def test_types_that_do_not_answer_are_shown_without_methods(
    url: str, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
):
    late = quark.QuarkTimeoutError("no reply")
    monkeypatch.setattr(quark.blocking.Client, "call_many", lambda _, calls, **__: [late] * len(calls))
    given = options.parse(["actors", "--membership", url, "--cluster", CLUSTER])
    with pytest.raises(quark.QuarkTimeoutError, match="no reply"):
        given.run(given)
    assert capsys.readouterr().out == "Cart on a, b\nTill on a\n"


def test_methods_of_many_types_are_shown_only_on_request():
    kinds = [type(f"Type{number:02}", (Cart,), {}) for number in range(actors.FEW + 1)]
    cluster = f"{CLUSTER}-many"
    with quark.blocking.Silo("a", membership="gossip://127.0.0.1:0", cluster=cluster, actors=kinds) as silo:
        at = ["--membership", gossip(silo), "--cluster", cluster]
        assert printed("actors", *at) == "".join(f"{kind.__name__} on a\n" for kind in kinds)
        assert printed("actors", "Type07", *at).startswith("Type07 on a\n  add(")
        assert all(kind["methods"] for kind in json.loads(printed("actors", "--json", *at))["types"])
