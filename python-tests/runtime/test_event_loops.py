"""Event loops of asyncio and uvloop: several at once, cancelled tasks and timeouts, and the start of handlers in tasks.
Each test runs in its own process with a timeout; the row numbers are those of dev/FAULTS.md."""

import sys

import pytest

from support import ends_well

LOOPS = ["asyncio", "uvloop"]

COMMON = """
import asyncio, contextvars, os, sys, threading, time, weakref, gc, quark
from quark import blocking
from {loops} import run

url = "memory://loops"
entered = []

async def handler(request):
    entered.append(request.method_name)
    if request.method_name == "never":
        await asyncio.get_running_loop().create_future()
    if request.method_name == "fail":
        raise ValueError("as asked")
    return request.payload

async def soon(holds):
    end = time.monotonic() + 20
    while not holds():
        assert time.monotonic() < end
        await asyncio.sleep(0.001)

async def started(**options):
    silo = quark.Silo("a", membership=url, **(options or dict(handler=handler)))
    await silo.start()
    return silo

async def nothing_pending(silo):
    # A stop waits for running handlers. It ends only because there are none.
    await silo.stop(drain=3600)
"""


def program(loops: str, code: str) -> str:
    return COMMON.replace("{loops}", loops) + code


@pytest.mark.parametrize("loops", LOOPS)
@pytest.mark.parametrize("node", ["silo", "client"])
def test_row_26_a_cancelled_task_abandons_its_call(loops: str, node: str):
    ends_well(
        program(
            loops,
            f"""
async def main():
    silo, client = await started(), quark.Client(membership=url)
    await client.start()
    calls = [asyncio.ensure_future({node}.call("T", str(i), "never")) for i in range(100)]
    await soon(lambda: len(entered) == 100)
    for call in calls:
        call.cancel()
    assert all(isinstance(e, asyncio.CancelledError) for e in await asyncio.gather(*calls, return_exceptions=True))
    try:
        await asyncio.wait_for({node}.call("T", "1", "never"), 0.05)
    except asyncio.TimeoutError:
        pass
    assert await asyncio.wait_for({node}.call("T", "1", "", b"x"), 20) == b"x"
    await nothing_pending(client)
    for task in asyncio.all_tasks() - {{asyncio.current_task()}}:
        task.cancel()  # The handlers.
    await nothing_pending(silo)

run(main())
""",
        )
    )


TIMEOUTS_AND_GROUPS = """
import logging
logging.disable()

async def main():
    silo = await started()
    try:
        async with asyncio.timeout(0.05):
            await silo.call("T", "1", "never")
    except TimeoutError as error:
        assert not isinstance(error, quark.QuarkError)
    try:
        async with asyncio.TaskGroup() as group:
            others = [group.create_task(silo.call("T", str(i), "never")) for i in range(10)]
            await soon(lambda: len(entered) == 11)
            group.create_task(silo.call("T", "x", "fail"))
    except BaseExceptionGroup as problems:
        assert [type(error) for error in problems.exceptions] == [quark.HandlerFailedError]
    assert all(task.cancelled() for task in others)
    async with asyncio.TaskGroup() as group:
        calls = [group.create_task(silo.call("T", str(i), "", b"%d" % i)) for i in range(100)]
    assert [call.result() for call in calls] == [b"%d" % i for i in range(100)]
    for task in asyncio.all_tasks() - {asyncio.current_task()}:
        task.cancel()
    await nothing_pending(silo)

run(main())
"""

if sys.version_info >= (3, 11):  # Earlier versions lack `asyncio.timeout` and `asyncio.TaskGroup`.

    @pytest.mark.parametrize("loops", LOOPS)
    def test_row_26_calls_work_with_the_timeouts_and_task_groups_of_asyncio(loops: str):
        ends_well(program(loops, TIMEOUTS_AND_GROUPS))


@pytest.mark.parametrize("loops", LOOPS)
def test_several_loops_and_threads_use_one_silo_at_once(loops: str):
    ends_well(
        program(
            loops,
            """
results = []

async def calling(silo, thread):
    replies = await asyncio.gather(*(silo.call("T", str(i), "", b"%d.%d" % (thread, i)) for i in range(200)))
    results.append(replies == [b"%d.%d" % (thread, i) for i in range(200)])
    events = silo.events()
    waiting = asyncio.ensure_future(events.__anext__())
    waiting.cancel()
    await asyncio.gather(waiting, return_exceptions=True)

async def main():
    silo, client = await started(), quark.Client(membership=url)
    await client.start()
    threads = [threading.Thread(target=lambda n=n: run(calling((silo, client)[n % 2], n))) for n in range(8)]
    for thread in threads:
        thread.start()
    await soon(lambda: not any(thread.is_alive() for thread in threads))
    assert results == [True] * 8
    await client.stop()
    await silo.stop()

run(main())
""",
        )
    )


@pytest.mark.parametrize("loops", LOOPS)
@pytest.mark.parametrize("kind", ["def", "async def"])
def test_handlers_see_the_context_in_which_their_silo_was_started(loops: str, kind: str):
    ends_well(
        program(
            loops,
            f"""
variable = contextvars.ContextVar("variable", default="nothing")

{kind} seen(request):
    found = variable.get().encode()
    variable.set("changed by " + request.actor_id)
    return found

async def main():
    described = quark.Silo("a", membership=url, handler=seen)
    variable.set("at the start")
    await described.start()
    variable.set("later")
    for i in range(20):
        assert await described.call("T", str(i % 4), "") == b"at the start"
    assert variable.get() == "later"
    await described.stop()

run(main())
""",
        )
    )


@pytest.mark.parametrize("loops", LOOPS)
def test_closed_loops_and_their_silos_are_released(loops: str):
    ends_well(
        program(
            loops,
            """
async def life():
    silo = await started()
    assert await silo.call("T", "1", "", b"x") == b"x"
    await silo.stop()
    return weakref.ref(silo), weakref.ref(asyncio.get_running_loop())

def descriptors():
    gc.collect()
    return len(os.listdir("/proc/self/fd"))

run(life())
before = descriptors()
gone = [run(life()) for _ in range(50)]
end = time.monotonic() + 20
while descriptors() > before:  # Another thread closes the sockets of the last silo.
    assert time.monotonic() < end, (before, descriptors())
assert all(silo() is None and loop() is None for silo, loop in gone)
""",
        )
    )


@pytest.mark.parametrize("loops", LOOPS)
def test_a_handler_has_its_own_task_and_context_from_its_first_step_on(loops: str):
    ends_well(
        program(
            loops,
            """
mark = contextvars.ContextVar("mark", default="the loop's")
tasks = []

async def handler(request):
    # Checked before and after the first wait.
    for _ in range(2):
        task = asyncio.current_task()
        tasks.append(task)
        assert task in asyncio.all_tasks() and quark.current_request() is request
        assert mark.get() == "the start's"
        if sys.version_info >= (3, 11):
            async with asyncio.timeout(20):
                if request.method_name == "wait":
                    await asyncio.sleep(0.001)
    mark.set("a handler's")
    return request.payload

async def main():
    mark.set("the start's")
    async with quark.Silo("a", membership=url, handler=handler):
        mark.set("the caller's")
        async with quark.Client(membership=url) as client:
            for method in ("", "wait"):
                calls = [client.call("T", str(i), method, b"x") for i in range(50)]
                assert await asyncio.gather(*calls) == [b"x"] * 50
    assert mark.get() == "the caller's"
    assert len(tasks) == 200 and len(set(tasks)) == 100 and asyncio.current_task() not in tasks

run(main())
""",
        )
    )


@pytest.mark.parametrize("loops", LOOPS)
@pytest.mark.parametrize("caller", ["silo", "client"])
def test_handlers_start_in_the_order_of_requests_however_the_loop_receives_them(loops: str, caller: str):
    ends_well(
        program(
            loops,
            f"""
order = []

async def handler(request):
    order.append(request.method_name)
    return b""

async def main():
    async with quark.Silo("a", membership=url, handler=handler) as silo:
        async with quark.Client(membership=url) as client:
            await client.call("T", "1", "begin")
            order.clear()

            first = asyncio.ensure_future(client.call("T", "1", "first"))
            await asyncio.sleep(0)
            time.sleep(0.2)  # Blocks the loop until the request has arrived. The test cannot observe the arrival.
            # In the next iteration, the call `own` also receives the request `first`, because it is made on the loop's
            # thread. If the silo makes the call, its own request is received at the same time. The request `second`
            # arrives while the loop is blocked again. The loop receives it later, perhaps notified only of `first`.
            own = asyncio.ensure_future({caller}.call("T", "2", "own"))
            second = asyncio.ensure_future(client.call("T", "1", "second"))
            asyncio.get_running_loop().call_soon(time.sleep, 0.2)
            await asyncio.gather(own, second, first)
    assert order.index("first") < order.index("second"), order

run(main())
""",
        )
    )


@pytest.mark.parametrize("loops", LOOPS)
def test_a_reply_does_not_wait_for_the_handler_of_a_request_that_arrived_with_it(loops: str):
    ends_well(
        program(
            loops,
            """
heard = threading.Event()

async def handler(request):
    if request.method_name == "wait":
        assert heard.wait(10), "the reply to the other request was held back"
    return b""

def first(client):
    client.call("T", "1", "reply")
    heard.set()

async def main():
    async with quark.Silo("a", membership=url, handler=handler):
        client = blocking.Client(membership=url)
        await asyncio.to_thread(client.start)
        await asyncio.to_thread(client.call, "T", "1", "reply")
        tasks = []
        for call in ((first, client), (client.call, "T", "2", "wait")):
            tasks.append(asyncio.ensure_future(asyncio.to_thread(*call)))
            await asyncio.sleep(0)
            time.sleep(0.1)  # Both requests arrive, one after the other, while the loop is blocked.
        await asyncio.gather(*tasks)
        await asyncio.to_thread(client.stop)

run(main())
""",
        )
    )


@pytest.mark.parametrize("loops", LOOPS)
def test_a_handler_starts_in_the_iteration_in_which_its_request_is_received(loops: str):
    ends_well(
        program(
            loops,
            """
order = []

async def handler(request):
    order.append("a handler")
    return b""

async def main():
    loop = asyncio.get_running_loop()
    async with quark.Silo("a", membership=url, handler=handler):
        async with quark.Client(membership=url) as client:
            await client.call("T", "1", "m")
            order.clear()
            call = asyncio.ensure_future(client.call("T", "1", "m"))
            await asyncio.sleep(0)
            # Blocks the loop until the request has arrived. The next iteration receives the request and runs the outer
            # call_soon, which schedules the append for the iteration after it. A handler that started only in that
            # iteration would run after the append.
            time.sleep(0.2)
            loop.call_soon(loop.call_soon, order.append, "the iteration after")
            await call
    assert order == ["a handler", "the iteration after"], order

run(main())
""",
        )
    )


@pytest.mark.parametrize("loops", LOOPS)
@pytest.mark.parametrize("factory", ["old", "eager"] if sys.version_info >= (3, 12) else ["old"])
def test_handlers_called_by_their_own_silo_run_in_tasks_of_the_programs_task_factory(loops: str, factory: str):
    # The further arguments that uvloop passes depend on the version of Python.
    more = ", **options" if loops == "uvloop" else ""
    ends_well(
        program(
            loops,
            f"""
made = []

def old(loop, coroutine{more}):
    task = asyncio.Task(coroutine, loop=loop)
    made.append(weakref.ref(task))
    return task

def eager(loop, coroutine, **options):
    options.pop("eager_start", None)
    task = asyncio.eager_task_factory(loop, coroutine, **options)
    made.append(weakref.ref(task))
    return task

async def chain(request):
    left = int(request.payload)
    if left == 0:
        return b"done"
    if request.method_name == "sleep":
        await asyncio.sleep(0)
    return await silo.call("T", str(left), request.method_name, str(left - 1).encode())

async def main():
    global silo
    silo = quark.Silo("a", membership=url, handler=chain)
    await silo.start()
    asyncio.get_running_loop().set_task_factory({factory})
    for method in ["", "sleep"]:
        assert await silo.call("T", "0", method, b"20") == b"done"
    # Repeated calls let the loop run, no matter when their handlers start.
    over = asyncio.get_running_loop().create_future()
    asyncio.get_running_loop().call_later(0.01, over.set_result, None)
    while not over.done():
        assert await silo.call("T", "1", "", b"0") == b"done"
    await silo.stop()
    asyncio.get_running_loop().set_task_factory(None)
    assert len(made) >= 42
    await soon(lambda: gc.collect() >= 0 and all(task() is None for task in made))

run(main())
""",
        )
    )


@pytest.mark.parametrize("loops", LOOPS)
@pytest.mark.parametrize("kind", ["silo", "client"])
def test_repeated_calls_that_fail_at_once_let_the_loop_run(loops: str, kind: str):
    ends_well(
        program(
            loops,
            f"""
async def main():
    silo = await started(handlers=dict(Other=handler))
    client = quark.Client(membership=url)
    await client.start()
    over = False

    async def end():
        nonlocal over
        await asyncio.sleep(0.01)
        over = True

    ending = asyncio.create_task(end())
    failures = 0
    while not over:
        try:
            await {kind}.call("T", "1", "")
        except quark.QuarkError:
            failures += 1
    assert failures > 0
    await ending
    await client.stop()
    await silo.stop()

run(main())
""",
        )
    )


@pytest.mark.parametrize("loops", LOOPS)
def test_a_request_is_answered_if_its_task_is_cancelled_before_it_starts(loops: str):
    ends_well(
        program(
            loops,
            """
async def main():
    silo = await started()
    for _ in range(3):
        call = asyncio.create_task(silo.call("T", "1", "never"))
        # The handler's task exists now, but has not started.
        await asyncio.sleep(0)
        tasks = asyncio.all_tasks() - {asyncio.current_task(), call}
        assert entered == [] and len(tasks) == 1
        tasks.pop().cancel()
        try:
            await asyncio.wait_for(call, 20)
        except quark.QuarkError as error:
            assert error.delivered == "no" or "without an answer" in error.message, error
        else:
            assert False
    await nothing_pending(silo)

run(main())
""",
        )
    )


@pytest.mark.parametrize("loops", LOOPS)
def test_calls_of_tasks_that_resume_together_are_sent_although_one_of_the_tasks_blocks(loops: str):
    ends_well(
        program(
            loops,
            """
seen, sent = [], []

def plain(request):
    seen.append(request.method_name)
    return b""

def wait(method, count):
    end = time.monotonic() + 20
    while seen.count(method) < count:
        assert time.monotonic() < end, (method, seen)
        time.sleep(0.001)

async def one(client, number):
    await client.call("T", number, "first")
    if len(sent) % 5 == 4:
        wait("second", len(sent))  # Blocks the loop and the other tasks, which a task should not do.
    sent.append(number)
    await client.call("T", number, "second")

async def main():
    silo, client = await started(handler=plain), quark.Client(membership=url)
    await client.start()
    tasks = [asyncio.ensure_future(one(client, str(number))) for number in range(100)]
    await asyncio.sleep(0)
    # All replies are then delivered together.
    wait("first", 100)
    await asyncio.gather(*tasks)
    assert seen.count("second") == 100
    await client.stop()
    await nothing_pending(silo)

run(main())
""",
        )
    )



def test_system_exit_raised_by_the_task_factory_is_raised_by_the_call():
    ends_well(
        program(
            "asyncio",
            """
def factory(loop, coroutine, context=None):
    if coroutine.__name__ == "handle":
        coroutine.close()
        raise SystemExit(7)
    return asyncio.Task(coroutine, loop=loop)

async def main():
    silo = await started()
    asyncio.get_running_loop().set_task_factory(factory)
    try:
        await silo.call("T", "1", "")
    except SystemExit as end:
        assert end.code == 7
    else:
        assert False
    asyncio.get_running_loop().set_task_factory(None)
    await silo.stop()

run(main())
""",
        )
    )


@pytest.mark.parametrize("count", [1, 3])
@pytest.mark.parametrize("loops", LOOPS)
def test_the_caller_gets_the_error_that_kept_its_handler_from_starting(loops: str, count: int):
    """The program keeps the exception, which refers to the request. The caller must get the error nevertheless."""
    ends_well(
        program(
            loops,
            """
raised = []

def factory(loop, coroutine, **options):
    if coroutine.__name__ == "handle":
        coroutine.close()
        raised.append(RuntimeError("no tasks today"))
        raise raised[-1]
    return asyncio.Task(coroutine, loop=loop, **options)

async def main():
    silo = await started()
    loop = asyncio.get_running_loop()
    loop.set_task_factory(factory)
    loop.set_exception_handler(lambda loop, context: raised.append(context))
    with blocking.Client(membership=url) as client:
        def call():
            try:
                client.call_many([("T", str(i), "") for i in range(COUNT)], timeout=20)
            except quark.HandlerFailedError as error:
                return str(error)
        message = await loop.run_in_executor(None, call)
    assert message and "RuntimeError: no tasks today" in message, message
    loop.set_task_factory(None)
    await silo.stop()

run(main())
""".replace("COUNT", str(count)),
        )
    )
