"""Kinds of interpreters. Quark supports only the main interpreter, with a GIL; importing it in another one raises an error."""

import sysconfig
from pathlib import Path

import quark
from support import ends_well, run_child


def test_every_module_has_the_syntax_of_this_interpreter_and_the_command_can_be_imported():
    for file in Path(quark.__file__).parent.rglob("*.py"):
        compile(file.read_bytes(), file, "exec")
    ends_well(
        """
        import importlib, pkgutil, quark._command
        for module in pkgutil.walk_packages(quark._command.__path__, "quark._command."):
            importlib.import_module(module.name)
        """
    )


def test_the_import_fails_in_a_subinterpreter_without_affecting_the_main_one():
    ends_well(
        """
        import os, quark
        from quark import blocking
        try:
            import _interpreters as interpreters
            ways = [lambda: interpreters.create("isolated"), lambda: interpreters.create("legacy")]
        except ImportError:
            import _xxsubinterpreters as interpreters
            ways = [lambda: interpreters.create(isolated=True), lambda: interpreters.create(isolated=False)]

        def imported(interpreter):
            reader, writer = os.pipe()
            interpreters.run_string(interpreter, f'''if True:
                import os
                try:
                    import quark
                except ImportError as error:
                    text = str(error)
                else:
                    text = "imported"
                os.write({writer}, text.encode())
                ''')
            interpreters.destroy(interpreter)
            os.close(writer)
            with open(reader) as reader:
                return reader.read()

        with blocking.Silo("a", membership="memory://a", handler=lambda request: request.payload) as silo:
            for way in ways:
                text = imported(way())
                assert "subinterpreter" in text, text
                assert silo.call("T", "1", "", b"x", timeout=20) == b"x"
        """
    )


def test_actors_run_in_an_interpreter_without_epoll_as_on_macos():
    ends_well(
        """
        import selectors
        vars(selectors).pop("EpollSelector", None)
        selectors.DefaultSelector = selectors.PollSelector
        import asyncio, quark

        class Counter(quark.Actor[int]):
            async def add(self) -> int:
                self.state += 1
                return self.state

        async def main():
            async with quark.Silo("a", membership="memory://a", actors=[Counter]), quark.Client(membership="memory://a") as client:
                counts = await asyncio.gather(*(client.actor(Counter, "ann").add() for _ in range(100)))
                assert sorted(counts) == list(range(1, 101))
                assert type(asyncio.get_running_loop()._selector) is selectors.PollSelector

        asyncio.run(main())
        """
    )


# `cargo xtask platform free-threaded` runs these.
if sysconfig.get_config_var("Py_GIL_DISABLED"):

    def test_the_import_switches_the_gil_on(monkeypatch):
        monkeypatch.delenv("PYTHON_GIL", raising=False)
        code = "import sys; before = sys._is_gil_enabled(); import quark; print(before, sys._is_gil_enabled())"
        ended = run_child(code, flags=["-W", "default::RuntimeWarning"])
        assert ended.stdout == "False True\n"
        assert "has been enabled to load module 'quark._quark'" in ended.stderr

    def test_the_import_fails_if_the_gil_is_forced_off(monkeypatch):
        monkeypatch.setenv("PYTHON_GIL", "0")
        assert "ImportError: quark needs the GIL" in run_child("import quark").stderr
