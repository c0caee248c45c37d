"""The recipe of docs/operating/monitoring.md, and jobs under Sentry's task factory."""

import re

from support import ROOT, ends_well

[RECIPE] = re.findall(
    r"```python\n(from sentry_sdk.*?)```", (ROOT / "docs/operating/monitoring.md").read_text(), re.DOTALL
)

PROGRAM = f"""
import asyncio, functools, logging, quark, sentry_sdk

events, DSN = [], None

class Kept(sentry_sdk.Transport):
    def capture_envelope(self, envelope):
        events.extend(filter(None, [envelope.get_event()]))

sentry_sdk.init = functools.partial(sentry_sdk.init, transport=Kept(), auto_enabling_integrations=False)
{RECIPE}
class Mailer(quark.Actor):
    def send(self, how: str) -> None:
        if how != "well":
            raise LookupError("no such user") if how == "badly" else quark.ActorError()

@quark.task(retry=quark.Retry(attempts=2, pauses=(0.01, 0.01)))
def export() -> None:
    raise OSError("the disk is full")

async def main():
    async with quark.Silo(membership="memory://one", storage="memory://one", actors=[Mailer], tasks=[export]) as silo:
        calls = (silo.actor(Mailer, 1).send(how) for how in ("well", "refused", "badly"))
        await asyncio.gather(*calls, return_exceptions=True)
        job = await export.astart()
        while len(events) < 2:
            await asyncio.sleep(0.01)
        return job.id

logging.getLogger().addHandler(logging.NullHandler())
job = asyncio.run(main())
of_call, of_job = events
assert of_call["exception"]["values"][0]["type"] == "LookupError"
assert of_job["tags"]["job_id"] == job and "in export" in of_job["extra"]["traceback"], of_job
"""


def test_a_failed_call_and_a_failed_job_are_one_event_each():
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
