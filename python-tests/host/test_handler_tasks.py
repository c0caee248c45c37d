"""Tasks for handlers, which can run their first step immediately: `quark._host.async_handlers`."""

import asyncio
import contextvars
import gc
import sys
from typing import Any, List

import pytest
from quark._host import async_handlers

where: "contextvars.ContextVar[str]" = contextvars.ContextVar("where", default="elsewhere")


def from_the_loop(work: Any) -> None:
    """Calls `work` on an event loop, outside of any task, and runs the callbacks that it schedules."""

    async def main() -> None:
        loop = asyncio.get_running_loop()
        done: "asyncio.Future[None]" = loop.create_future()

        def begin() -> None:
            try:
                work(loop)
            except BaseException as error:
                done.set_exception(error)
            else:
                done.set_result(None)

        loop.call_soon(begin)
        await done
        await asyncio.sleep(0)

    asyncio.run(main())


def context_of_a_handler() -> contextvars.Context:
    context = contextvars.copy_context()
    context.run(where.set, "handler")
    return context


def test_an_eager_task_starts_at_once_in_its_context_and_continues_after_a_wait():
    order: List[Any] = []
    tasks: List[Any] = []

    async def handle() -> None:
        task = asyncio.current_task()
        tasks.append(task)
        order.append(("first", where.get()))
        where.set("inside")
        await asyncio.sleep(0)
        assert asyncio.current_task() is task
        order.append(("second", where.get()))

    def work(loop: asyncio.AbstractEventLoop) -> None:
        async_handlers.start_eagerly(loop, handle(), context_of_a_handler())
        order.append(("begun", where.get()))
        assert asyncio.current_task() is None and not tasks[0].done()
        tasks[0].add_done_callback(lambda task: order.append("done"))

    from_the_loop(work)
    gc.collect()
    assert order == [("first", "handler"), ("begun", "elsewhere"), ("second", "inside"), "done"]
    assert isinstance(tasks[0], asyncio.Task)


def test_a_scheduled_task_starts_after_callbacks_scheduled_earlier():
    order: List[str] = []

    async def handle() -> None:
        order.append(where.get())

    def work(loop: asyncio.AbstractEventLoop) -> None:
        loop.call_soon(order.append, "before")
        async_handlers.schedule(loop, handle(), context_of_a_handler(), async_handlers.has_standard_tasks(loop))
        loop.call_soon(order.append, "behind")

    from_the_loop(work)
    assert order == ["before", "handler", "behind"]


def test_a_keyboard_interrupt_in_the_first_step_is_raised_where_the_task_is_started():
    async def handle() -> None:
        raise KeyboardInterrupt

    def work(loop: asyncio.AbstractEventLoop) -> None:
        try:
            async_handlers.start_eagerly(loop, handle(), context_of_a_handler())
        except KeyboardInterrupt:
            return
        raise AssertionError("nothing was raised")

    from_the_loop(work)


if sys.version_info < (3, 12):  # Later versions of CPython support eager tasks themselves.

    def test_a_task_starts_even_if_ctrl_c_interrupts_its_creation(monkeypatch: pytest.MonkeyPatch) -> None:
        begun: List[str] = []

        async def handle() -> None:
            begun.append(where.get())

        class Interrupted(asyncio.Task):  # type: ignore[type-arg]
            def __init__(self, *arguments: Any, **options: Any) -> None:
                super().__init__(*arguments, **options)
                raise KeyboardInterrupt

        def work(loop: asyncio.AbstractEventLoop) -> None:
            with monkeypatch.context() as patch:
                patch.setattr(asyncio, "Task", Interrupted)
                with pytest.raises(KeyboardInterrupt):
                    async_handlers.start_eagerly(loop, handle(), context_of_a_handler())
            assert begun == [] and "call_soon" not in vars(loop)

        from_the_loop(work)
        assert begun == ["handler"]


def test_callbacks_scheduled_by_finalizers_during_the_creation_of_a_task_run():
    heard: List[int] = []
    begun: List[int] = []

    class Cycle:
        def __init__(self, loop: asyncio.AbstractEventLoop, number: int) -> None:
            self.myself, self.loop, self.number = self, loop, number

        def __del__(self) -> None:
            handle = self.loop.call_soon(heard.append, self.number)
            assert not handle.cancelled()

    async def handle(number: int) -> None:
        begun.append(number)

    def work(loop: asyncio.AbstractEventLoop) -> None:
        threshold = gc.get_threshold()
        for number in range(500):
            # Lets the garbage collector run at a different moment of each task's creation.
            gc.set_threshold(1_000_000)
            Cycle(loop, number)
            gc.set_threshold(gc.get_count()[0] + number % 20)
            async_handlers.start_eagerly(loop, handle(number), context_of_a_handler())
        gc.set_threshold(*threshold)
        gc.collect()

    from_the_loop(work)
    assert begun == list(range(500)) and sorted(heard) == list(range(500))


def test_a_call_soon_method_replaced_by_the_program_is_kept_and_used():
    asked: List[Any] = []
    begun: List[str] = []

    async def handle() -> None:
        begun.append(where.get())

    def work(loop: asyncio.AbstractEventLoop) -> None:
        def call_soon(callback: Any, *arguments: Any, **options: Any) -> Any:
            asked.append(callback)
            return type(loop).call_soon(loop, callback, *arguments, **options)

        loop.call_soon = call_soon  # type: ignore[method-assign]
        assert not async_handlers.has_standard_tasks(loop)
        async_handlers.schedule(loop, handle(), context_of_a_handler(), False)
        assert loop.call_soon is call_soon and len(asked) == 1

    from_the_loop(work)
    assert begun == ["handler"]
