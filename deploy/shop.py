"""The task of the deployment examples. `quark run` runs it, and finds the store in QUARK_STORAGE."""

import quark


@quark.task
def send_receipt(customer: str) -> str:
    return f"sent to {customer}"
