"""The table of behaviour, in every language: messages and their attempts."""

import asyncio

import pytest

import quark
from behaviour import MARKS, SHORT, Declined, Refused, scenario
from support import LIMIT, until

pytestmark = MARKS


@scenario()
async def a_message_whose_arguments_are_no_list_is_not_stored(stage):
    letter = ("Probe", "ann", "tag", b"5", None, None, None, None)  # No proxy would write it.
    with pytest.raises(quark.InvalidArgumentError, match="must be a list"):
        await asyncio.to_thread(stage.client._jobs(None).enqueue, None, letter, None, None)


@scenario(attempts=1)
async def a_message_whose_arguments_do_not_fit_is_held_and_holds_up_no_other(stage):
    letter = ("Probe", "ann", "run", b"[7]", None, None, None, None)
    await asyncio.to_thread(stage.client._jobs(None).enqueue, None, letter, None, None)
    await quark.enqueue(stage.client.actor("Probe", "ann").run, "add")
    await stage.reaches(1)
    await until("it is logged", lambda: "a message is held" in stage.host.log.read_text())


@scenario()
async def a_turn_sends_no_message_through_its_silo_even_without_waiting(stage):
    for _ in range(20):
        await stage.run("outside")
    await quark.enqueue(stage.client.actor("Probe", "bob").run, "send:eve add")
    await stage.reaches(1, "eve")
    assert (await stage.run(who="bob")).count == 0


@scenario()
async def a_message_is_stored_with_its_turn_or_not_at_all(stage):
    await stage.fails("post fail")
    with pytest.raises(Declined):
        await stage.run("post refuse")
    await stage.run("post delete")
    await stage.run("send:bob refuse")
    await stage.reaches(100)


@scenario()
@scenario(on_failure="stop")
async def a_message_that_fails_is_repeated_with_its_id_before_later_ones(stage):
    await stage.run("send:bob charge add first run:eve fail")
    await stage.run("send:bob add add refuse")
    # The refusal has seen the first message's change, once.
    await stage.reaches(300)
    assert (stage.stored("bob")["count"], stage.stored("card")["count"]) == (1, 1)


@scenario()
async def messages_of_one_sender_that_have_piled_up_take_effect_once_and_in_order(stage):
    held = await stage.held(stage.run(f"{stage.gate}", "bob"))
    for script in ["post post post send:bob add", "send:bob add first run:eve fail", "post post send:bob refuse"]:
        await stage.run(script)
    stage.gate.open()
    await held
    # The refusal has seen all that were sent before it.
    await stage.reaches(700)
    assert stage.stored("bob")["count"] == 7


@scenario()
async def a_message_from_outside_is_stored_once_for_its_key(stage):
    for key, script in (("a", "add"), ("a", "add"), ("b", "add send:bob add")):
        await quark.enqueue(stage.client.actor("Probe", "ann", idempotency_key=key).run, script)
    await stage.reaches(1, "bob")
    await stage.reaches(2)


@scenario(timeout=SHORT)
async def a_message_whose_thread_outlasts_its_timeout_is_not_repeated_beside_it(stage):
    await stage.run(f"send:bob {stage.runs} {stage.gate} add")
    await stage.gate.reached()
    assert (await stage.run(who="bob")).count == 0  # It has waited for the timeout.
    stage.gate.open()
    if stage.host.name in ("rust", "async"):  # Its method was cancelled.
        await stage.reaches(1, "bob")
    else:
        await stage.reaches(1000)
        assert (stage.runs.take(), (await stage.run(who="bob")).count) == ("1", 0)


async def is_given_up(stage, ending, attempts):
    """Checks the attempts of a message, a job, the turn of a job and a reminder that always end with this word."""
    for number, script in enumerate(["send:bob {} add", "job:bob {}", "job:bob {} turn add"], 1):
        await stage.run(f"{script.format(stage.runs)} {ending}")
        await stage.reaches(1000 * number)
        assert stage.runs.take() == attempts, script
    await stage.run(f"soon {stage.runs} add {ending}", "bob")
    await stage.reminder_is_set_aside("bob")
    assert (stage.runs.take(), (await stage.run(who="bob")).count) == (attempts, 0)


@scenario(attempts=3)
async def a_message_a_job_and_a_reminder_are_given_up_after_their_attempts(stage):
    await is_given_up(stage, "fail", "123")


@scenario(attempts=3)
async def an_error_that_is_never_repeated_ends_them_at_once(stage):
    await is_given_up(stage, "fatal", "1")


@scenario(attempts=2)
async def retry_later_drops_the_changes_but_is_no_failure_and_uses_up_no_attempt(stage):
    for number, script in enumerate(
        ["send:patient {} add later", "job:patient {} later turn add", "soon {} add later"], 1
    ):
        await stage.run(script.format(stage.runs), "patient")
        await stage.reaches(number, "patient")
        assert stage.runs.take() == "1234", script
    assert (await stage.run(who="boss")).count == 0
    assert not [line for line in stage.host.log.read_text().splitlines() if "patient" in line]


@scenario(attempts=2)
async def retry_later_in_a_call_is_a_failure_also_for_the_message_that_made_it(stage):
    with pytest.raises(quark.HandlerFailedError, match="RetryLater"):
        await stage.run("later", "eve")
    await stage.until_stored(1, "boss")
    await stage.run(f"send:bob {stage.runs} run:eve later")
    await stage.reaches(1000)
    assert stage.runs.take() == "12"


@scenario()
async def a_silo_does_not_start_with_a_policy_that_cannot_work(stage):
    with pytest.raises(Refused, match=r"pauses=\(2\.0, 1\.0\)"):
        await stage.start("b", attempts=1, pauses=(2000, 1000))
    if stage.host.name != "c":  # There, 0 stands for the default.
        with pytest.raises(Refused, match="attempts=0"):
            await stage.start("b", attempts=0)
        with pytest.raises(Refused, match=r"pauses=\(?0"):
            await stage.start("b", attempts=1, pauses=(0, 1000))


@scenario()
async def the_result_of_a_message_a_job_or_a_reminder_is_not_encoded(stage):
    await quark.enqueue(stage.client.actor("Probe", "ann").nan)
    await stage.run("remind_nan")
    await stage.reaches(2)
    await stage.run("job:ann turn add")
    await stage.run("job:ann turn refuse")
    await stage.reaches(303)
    if stage.host.name != "c":  # It encodes its replies itself.
        for key in (None, "a"):
            with pytest.raises(quark.HandlerFailedError, match="(?i)nan"):
                await stage.client.actor("Probe", "ann", timeout=LIMIT, idempotency_key=key).nan()
