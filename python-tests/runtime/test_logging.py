"""Messages of Quark and its handlers in ``logging``. Each test runs in its own process, because loggers are global."""

from support import ends_well

COMMON = """
import logging, logging.config, time, quark
from quark import blocking

class Seen(logging.Handler):
    def emit(self, record):
        seen.append(record)

seen = []

def until(holds):
    end = time.monotonic() + 20
    while not holds():
        assert time.monotonic() < end, [record.getMessage() for record in seen]
        time.sleep(0.001)

def said(text):
    return any(text in record.getMessage() for record in seen)

def fails(request):
    raise ArithmeticError(request.method_name)

def call(silo, method=""):
    try:
        silo.call("T", "1", method)
    except quark.HandlerFailedError:
        pass

silo = blocking.Silo("a", membership="memory://logs", handler=fails)
"""


def test_a_log_level_set_after_the_start_takes_effect():
    ends_well(
        COMMON
        + """
logging.getLogger().addHandler(Seen())
with silo:
    silo.drain()
    assert not said("drain")
    logging.getLogger().setLevel(logging.INFO)
    silo.resume()
    silo.drain()
    until(lambda: said("drain"))
    logging.getLogger("quark.silo").setLevel(logging.ERROR)
assert not said("stopped")
"""
    )


def test_the_fields_of_a_log_message_are_attributes_of_its_record():
    ends_well(
        COMMON
        + """
logging.basicConfig(level=logging.INFO, handlers=[Seen()])
with silo:
    until(lambda: said("silo joined"))
    joined = next(record for record in seen if "silo joined" in record.getMessage())
    assert (joined.name, joined.silo, joined.endpoint) == ("quark.membership", "a", silo.endpoint)
    assert joined.incarnation == 1 and "silo=a" in joined.getMessage()
"""
    )


def test_most_failures_in_quick_succession_are_counted_instead_of_logged():
    ends_well(
        COMMON
        + """
logging.basicConfig(handlers=[Seen()])
with silo:
    for _ in range(500):
        call(silo)
failures = [record for record in seen if record.exc_info]
left_out = [record.args[1] for record in seen if "are not logged" in record.getMessage()]
assert len(failures) < 250 and len(failures) + sum(left_out) == 500
"""
    )


def test_failures_are_logged_after_a_configuration_that_disables_existing_loggers():
    ends_well(
        COMMON
        + """
def configure():
    handlers = {"seen": {"()": Seen}}
    logging.config.dictConfig({"version": 1, "handlers": handlers, "root": {"handlers": ["seen"]}})

configure()
with silo:
    call(silo, "before")
    until(lambda: said("before"))
    configure()
    call(silo, "after")
    until(lambda: said("after"))
    logging.getLogger("quark.handler").disabled = True
    call(silo, "unwanted")
assert not said("unwanted")
"""
    )
