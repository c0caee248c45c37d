import json
import urllib.request

from django.conf import settings
from django.db.models import Sum

import quark
import quark.django

from .models import Invoice, Statement

WEBHOOKS = quark.Limit("webhooks", at_once=2)


@quark.task(retry=quark.Retry(attempts=20, pauses=(1, 3600)))
async def announce(seller: str, number: int) -> None:
    await quark.step("post", post, {"seller": seller, "number": number}).limit(WEBHOOKS[seller])


def post(event: object) -> None:
    # A crash can repeat the request, so it has a key that is the same in each attempt.
    headers = {"Content-Type": "application/json", "Idempotency-Key": quark.operation_id()}
    request = urllib.request.Request(settings.WEBHOOK_URL, json.dumps(event).encode(), headers)
    urllib.request.urlopen(request, timeout=10).close()


@quark.cron("0 3 * * *", zone="Europe/Berlin")
@quark.task
@quark.django.atomic
def close_day() -> None:
    statement = Statement.objects.create()
    Invoice.objects.filter(statement=None).update(statement=statement)
    statement.cents = Invoice.objects.filter(statement=statement).aggregate(sum=Sum("order__cents", default=0))["sum"]
    statement.save()
