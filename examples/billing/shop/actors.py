import quark
import quark.django

from .models import Invoice, Order
from .tasks import announce


class Ledger(quark.Actor[int]):
    """The invoices of one seller. The state is the last number."""

    @quark.django.atomic  # The row, the number and the task are stored together, or not at all.
    def invoice(self, order_id: int) -> None:
        # The order may have been deleted since. An error would hold up the seller's later invoices.
        if Order.objects.select_for_update().filter(pk=order_id).first() is None:
            return
        self.state += 1
        Invoice.objects.create(order_id=order_id, number=self.state)
        self.enqueue(announce, self.id, self.state)

    def last_number(self) -> int:
        return self.state
