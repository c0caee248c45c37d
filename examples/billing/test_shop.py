import pytest
import quark.django

from shop import tasks
from shop.models import Invoice, Order, Statement

pytestmark = pytest.mark.django_db


@pytest.fixture
def posted(monkeypatch):
    events = []
    monkeypatch.setattr(tasks, "post", events.append)
    return events


def place(client, reference, cents):
    return client.post(f"/orders/{reference}", {"seller": 1, "customer": "ann", "cents": cents}).status_code


def test_orders_get_numbers_and_the_nightly_run_sums_them_up(posted, client):
    for reference, cents, status in [("a", 100, 201), ("b", 999_999, 402), ("c", 20, 201), ("c", 20, 201)]:
        assert place(client, reference, cents) == status
    quark.django.settle()
    assert sorted(Invoice.objects.values_list("number", "order__reference")) == [(1, "a"), (2, "c")]
    assert sorted(event["number"] for event in posted) == [1, 2]

    quark.django.advance(hours=50)
    assert [statement.cents for statement in Statement.objects.order_by("pk")][:2] == [120, 0]


def test_a_deleted_order_holds_up_no_other(posted, client):
    assert place(client, "a", 100) == place(client, "b", 100) == 201
    Order.objects.get(reference="a").delete()
    quark.django.settle()
    assert list(Invoice.objects.values_list("number", "order__reference")) == [(1, "b")]
