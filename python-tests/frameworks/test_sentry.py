"""The recipe of docs/operating/monitoring.md, and jobs under Sentry's task factory."""

import re

from support import ROOT, ends_well

[RECIPE] = re.findall(
    r"```python\n(@contextlib.contextmanager\ndef traced.*?)```",
    (ROOT / "docs/operating/monitoring.md").read_text(),
    re.DOTALL,
)

PROGRAM = f"""
import asyncio, contextlib, logging, quark, sentry_sdk

events = []

class Kept(sentry_sdk.Transport):
    def capture_envelope(self, envelope):
        events.extend(filter(None, [envelope.get_event()]))

{RECIPE}
class Mailer(quark.Actor):
    def send(self, how: str) -> None:
        if how != "well":
            raise LookupError("no such user") if how == "badly" else quark.ActorError()

async def main():
    async with quark.Silo(membership="memory://sentry", actors=[Mailer], around=traced) as silo:
        calls = (silo.actor(Mailer, 1).send(how) for how in ("well", "refused", "badly"))
        return await asyncio.gather(*calls, return_exceptions=True)

logging.getLogger().addHandler(logging.NullHandler())
sentry_sdk.init(transport=Kept(), default_integrations=False)
assert [type(end).__name__ for end in asyncio.run(main())] == ["NoneType", "ActorError", "HandlerFailedError"]
assert [event["exception"]["values"][0]["type"] for event in events] == ["LookupError"], events
"""


def test_methods_run_and_only_failures_reach_sentry():
    ends_well(PROGRAM)


WAITING_AGENT = """
import asyncio, quark, sentry_sdk
from quark._fence.waiting_tasks import owns_its_branches
from sentry_sdk.integrations.asyncio import AsyncioIntegration

owns_its_branches(__name__)  # As Pydantic AI does, which waits in this way.

class Nowhere(sentry_sdk.Transport):
    def capture_envelope(self, envelope): ...

@quark.task
async def agent():
    await asyncio.wait([asyncio.create_task(one) for one in (quark.until("approved"), asyncio.Event().wait())])

async def main():
    sentry_sdk.init(transport=Nowhere(), default_integrations=False, integrations=[AsyncioIntegration()])
    async with quark.Silo(membership="memory://sentry", storage="memory://sentry", tasks=[agent]):
        job = await agent.astart()
        while await job.status() != "waiting":
            await asyncio.sleep(0.05)

asyncio.run(asyncio.wait_for(main(), 20))
"""


def test_an_agent_whose_tasks_sentry_wraps_is_suspended():
    ends_well(WAITING_AGENT)
