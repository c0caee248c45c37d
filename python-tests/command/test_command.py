"""The `quark` command, its silos and its calls, in child processes."""

import asyncio
import contextlib
import json
import os
import re
import shlex
import signal
import socket
import subprocess
import sys
import time
from typing import Any

import pytest

import quark
from quark._command import call, echo_actor, suggestions
from quark._command.silo import SIGNAL_DEBOUNCE
from command_for_tests import CLUSTER, COMMAND, ENVIRONMENT, Silo, child, on_a_terminal, printed, run, silo, wrong
from support import LIMIT, OwnRedis, run_child

# The command itself


def test_importing_quark_loads_nothing_of_the_command():
    ended = run_child("import sys, quark; print([m for m in sys.modules if m == 'argparse' or '_command' in m])")
    assert (ended.stdout, ended.stderr) == ("[]\n", "")


def test_version_prints_all_versions_in_one_line():
    line = printed("version")
    python = ".".join(map(str, sys.version_info[:3]))
    assert re.fullmatch(rf"quark {re.escape(quark.__version__)}, protocol 1, \w+ {re.escape(python)}\S*, .+\n", line)
    assert printed("--version") == line


def test_the_printed_protocol_version_is_that_of_a_silo(host: Silo):
    [info] = json.loads(printed("ring", "--membership", host.gossip, "--json"))["silos"]
    assert f"protocol {info['protocol_version']}," in printed("version")


@pytest.mark.parametrize("command", ["", "silo", "call", "actors", "state", "messages", "ring", "version"])
def test_each_command_has_help(command: str):
    assert printed(*filter(None, [command]), "--help").startswith(f"usage: quark {command}".strip())


@pytest.mark.parametrize(
    "arguments, says",
    [
        ("", r"a command is missing: run, call, status, jobs, web, top, schedules, limits, forget, actors, state, messages, follow, silo, ring, certs, schema, version \(hint: quark --help\)"),
        ("bogus", r"argument COMMAND: invalid choice: 'bogus'.* \(hint: quark --help\)"),
        ("version --bogus", r"unrecognized arguments: --bogus \(hint: quark version --help\)"),
        ("call T 1 --membership static://a@127.0.0.1:1", r"T is a type of actors, so the following arguments are required: METHOD .*"),
        ("call order tea", r"no worker runs in this folder; `quark run MODULE` starts one\. .*"),
        ("call order tea --task", r"no worker runs in this folder; .*"),
        ("call order --delay 5x", r"argument --delay: '5x' must be a positive, .* such as 5m, 2h or 1d .*"),
        ("jobs retry order --rate 5m", r"argument --rate: '5m' must be a positive number of jobs a second .*"),
        ("call T 1 m", r"no worker runs in this folder; .* QUARK_STORAGE, or give --membership URL if the workers have one \(hint: quark call --help\)"),
        ("ring T/1", r".* give --membership URL .* \(hint: quark ring --help\)"),
        ("call T 1 m --timeout 0", r"argument --timeout: '0' must be a positive, .* \(hint: quark call --help\)"),
        ("call T 1 m --timeout -1", r"argument --timeout: '-1' must be a positive.*"),
        ("call T 1 m --timeout nan", r"argument --timeout: 'nan' must be a positive.*"),
        ("call T 1 m --timeout x", r"argument --timeout: 'x' must be a positive.*"),
        ("call T 1 m --repeat 0", r"argument --repeat: '0' must be a number from 1 on.*"),
        ("call T 1 m --membership bogus://x", r'INVALID_ARGUMENT: membership="bogus:.* \(hint: quark call --help\)'),
        ("call T 1 m --membership memory://x --cluster {}", r'INVALID_ARGUMENT: cluster="\{\}": .*'),
        ("silo --listen 0.0.0.0:0", r"INVALID_ARGUMENT: listen=0.0.0.0:0: .*advertise.* \(hint: quark silo --help\)"),
        ("ring --silos a,b T", r"KEY 'T': must be TYPE/ID or TYPE:ID, .*"),
        ("ring --silos a,a", r"silo a is named twice \(hint: quark ring --help\)"),
        ("ring --silos a --joining a", r"silo a is named twice .*"),
        ("ring --silos a --leaving b", r"--leaving b: it is not in .*"),
        ("ring --silos a --weight b=3", r"--weight b: it is not in .*"),
        ("ring --silos a --weight a", r"--weight a: must be ID=VIRTUAL_NODES, as in silo-1=300 .*"),
        ("ring --silos a --weight a=0", r"INVALID_ARGUMENT: virtual_nodes=0: .*"),
        ("ring --silos a --weight a=3 --leaving a", r"silo a is named twice .*"),
        ("ring --silos a=0", r"INVALID_ARGUMENT: virtual_nodes=0: .*"),
        ("ring --silos a --membership memory://x", r"--silos and --silo are for a ring without --membership .*"),
    ],
)
def test_wrong_usage_prints_one_line_and_exits_with_2(arguments: str, says: str):
    line = wrong(*arguments.split(), code=2)
    assert re.fullmatch(f"quark: {says}", line), line


@pytest.mark.parametrize(
    "arguments, says",
    [
        (
            "ring --start-timeout 1 --membership redis://u:canary-secret@127.0.0.1:1/2",
            r"MEMBERSHIP_UNAVAILABLE: redis://u:\*\*\*@127\.0\.0\.1:1/2: .*"
            r" \(hint: is Redis running\? gossip needs no server: --membership gossip://127\..*\)",
        ),
        (
            "status --start-timeout 0.1 --membership postgresql://127.0.0.1:1?user=u&password=canary",
            r"MEMBERSHIP_UNAVAILABLE: (?!.*canary).* \(hint: without that server, --via .*\)",
        ),
        (
            "ring --start-timeout 0.1 --membership jdbc:postgresql://127.0.0.1:1/d?user=u&password=p@canary",
            r"MEMBERSHIP_UNAVAILABLE: (?!.*(canary|Redis)).*",
        ),
        (
            "ring --membership gossip://127.0.0.1:0",
            r"MEMBERSHIP_UNAVAILABLE: .* \(hint: name a silo that runs by \?seed=HOST:PORT; `quark silo` .*\)",
        ),
        (
            "ring --cluster c --start-timeout 0.1 --membership gossip://127.0.0.1:0?seed=127.0.0.1:1",
            r"MEMBERSHIP_UNAVAILABLE: .* \(hint: does a silo of cluster c gossip at 127\.0\.0\.1:1\?\)",
        ),
        (
            "call T 1 m --timeout 0.2 --membership static://a@127.0.0.1:1",
            r"UNREACHABLE: .* \(hint: `quark ring` shows its endpoint; is it running, .*\)",
        ),
        ("call T 1 m --membership memory://x", r"NO_SILO: .* \(hint: memory:// is within one process; .*\)"),
        ("call T 1 m --membership static://", r'NO_SILO: .*"T" \(hint: no silo serves that type; `quark actors` lists .*\)'),
        ("call T 1 m @/no/such --membership memory://x", "/no/such: No such file or directory"),
    ],
)
def test_a_failure_prints_one_line_with_a_hint_and_exits_with_1(arguments: str, says: str):
    line = wrong(*arguments.split())
    assert re.fullmatch(f"quark: {says}", line), line


def test_a_wrong_redis_password_causes_no_hint_to_start_redis():
    with OwnRedis("--requirepass", "right") as redis:
        line = wrong("ring", "--membership", redis.url.replace("//", "//:canary-wrong@"))
    assert "WRONGPASS" in line and "hint" not in line


def test_a_traceback_is_printed_only_if_quark_debug_is_set():
    asked = run("call", "T", "1", "m", "--membership", "memory://x", env={"QUARK_DEBUG": "1"})
    assert asked.returncode == 1 and asked.stderr.startswith("Traceback ")
    assert asked.stderr.splitlines()[-1].startswith("quark: NO_SILO: ")


def test_a_closed_pipe_ends_the_command_without_a_message():
    reader, writer = os.pipe()
    os.close(reader)
    try:
        arguments = [*COMMAND, "ring", "--silos", "a,b"]
        pipe = subprocess.PIPE
        ended = subprocess.run(arguments, stdout=writer, stderr=pipe, timeout=LIMIT, env=ENVIRONMENT)
    finally:
        os.close(writer)
    assert (ended.returncode, ended.stderr) == (141, b"")


@pytest.mark.skipif(not os.path.exists("/dev/full"), reason="needs /dev/full")
def test_a_full_disk_prints_one_line():
    with open("/dev/full", "w") as full:
        command = [*COMMAND, "version"]
        ended = subprocess.run(command, stdout=full, stderr=subprocess.PIPE, text=True, timeout=LIMIT, env=ENVIRONMENT)
    assert (ended.returncode, ended.stderr) == (1, "quark: No space left on device\n")


# Silo and call


def test_the_commands_printed_by_a_silo_work():
    with silo("a") as first:
        lines = re.findall(r"^  (.* -m quark .*)$", first.text, re.MULTILINE)
        calling, looking, joining = lines

        def shell(line: str) -> str:
            ended = subprocess.run(line, shell=True, capture_output=True, text=True, timeout=LIMIT, env=ENVIRONMENT)
            assert (ended.returncode, ended.stderr) == (0, ""), ended
            return ended.stdout

        assert shell(calling) == "hello"
        assert f"1 silo in cluster {CLUSTER}" in shell(looking)
        with silo("b", *shlex.split(joining.partition(" quark silo ")[2])) as second:
            first.wait_for(rf"^[\d:]{{8}} \+ b joined, {second.endpoint}$")
            assert second.end(signal.SIGTERM) == 0
            first.wait_for(r"^[\d:]{8} - b left$")


def test_printed_commands_name_the_python_of_an_environment_that_is_not_activated(tmp_path, monkeypatch):
    for folder in ("system", "environment"):
        (tmp_path / folder).mkdir()
        (tmp_path / folder / "python").symlink_to(sys.executable)
    monkeypatch.setattr(sys, "argv", ["-m"])
    monkeypatch.setattr(sys, "executable", str(tmp_path / "environment" / "python"))
    monkeypatch.setenv("PATH", str(tmp_path / "system"))
    assert suggestions.program() == f"{sys.executable} -m quark"
    monkeypatch.setenv("PATH", str(tmp_path / "environment"))
    assert suggestions.program() == "python -m quark"


def test_actors_of_a_silo_answer_echo_whoami_and_sleep(host: Silo):
    def answer(method: str, payload: str = "") -> str:
        return printed("call", "T", "1", method, payload, "--membership", host.url)

    assert answer("echo", "été") == "été"
    assert answer("anything", "x") == "x"
    assert answer("whoami") == "host"
    began = time.monotonic()
    assert answer("sleep", "0.3") == "0.3"
    assert time.monotonic() - began >= 0.3


def test_payloads_from_an_argument_a_file_or_standard_input_are_sent_unchanged(host: Silo, tmp_path: Any):
    every = bytes(range(256))
    file = tmp_path / "payload"
    file.write_bytes(every)
    at = ["--membership", host.url]
    assert printed("call", "T", "1", "echo", f"@{file}", *at, text=False) == every
    assert printed("call", "T", "1", "echo", "-", *at, text=False, input=every) == every
    assert printed("call", "T", "1", "echo", *at) == ""
    assert printed("call", "T", "1", "echo", *at, "after the options") == "after the options"
    assert printed("call", *at, "--", "T", "1", "echo", "--dash") == "--dash"
    assert printed("call", "T", "1", "echo", *at, "--", "--help") == "--help"


def test_a_line_break_is_added_to_a_reply_on_a_terminal_only(host: Silo):
    at = ["--membership", host.url]
    assert on_a_terminal("call", "T", "1", "echo", "x", *at) == "x\n"
    assert on_a_terminal("call", "T", "1", "echo", "x\n", *at) == "x\n"
    assert printed("call", "T", "1", "echo", "x", *at) == "x"


def test_repeated_calls_print_how_long_they_took(host: Silo):
    ended = run("call", "T", "repeated", "echo", "x", "--repeat", "20", "--membership", host.url)
    assert (ended.returncode, ended.stdout) == (0, "x")
    assert re.fullmatch(r"20 calls: median \d+ us, p99 \d+ us\n", ended.stderr)
    host.wait_for(r"(T/repeated echo, 1 byte from client:[^\n]*\n[^\n]*){20}")
    assert call.round_trips([n / 1e6 for n in range(1, 201)]) == "200 calls: median 100 us, p99 198 us"
    assert call.round_trips([5e-6]) == "1 call: median 5 us, p99 5 us"


def test_a_failed_call_prints_one_line(host: Silo):
    at = ["--membership", host.url]
    raised = wrong("call", "T", "1", "fail", "one\ntwo\x1b[31m", *at)
    assert raised.startswith(r"quark: HANDLER_FAILED: Failed: one\ntwo\x1b[31m (hint: the actor's handler raised")
    assert "must be a finite number of seconds" in wrong("call", "T", "1", "sleep", "soon", *at)
    late = wrong("call", "T", "1", "sleep", "60", "--timeout", "0.2", *at)
    assert re.fullmatch(r"quark: TIMEOUT: .* \(hint: .* --timeout allows more than 0.2 s\)", late)
    large = wrong("call", "T", "1", "echo", "-", *at, input="x" * (5 << 20))
    assert re.fullmatch(r"quark: PAYLOAD_TOO_LARGE: .* \(hint: .*max_payload.*\)", large)


def test_a_silo_that_cannot_start_prints_one_line(host: Silo):
    twice = wrong("silo", "host", "--membership", host.gossip)
    assert twice == f'quark: ID_IN_USE: silo "host" lives at {host.endpoint} (hint: take another: quark silo ID)'
    taken = wrong("silo", "--listen", host.endpoint)
    assert re.fullmatch(r"quark: ADDRESS_IN_USE: .* \(hint: port 0 lets the system choose\)", taken)


def test_a_silo_serves_only_the_given_types_and_options_may_come_from_the_environment():
    with silo("a", "--type", "Counter", "--cluster", f"{CLUSTER}-2", "--quiet") as serving:
        environment = {"QUARK_MEMBERSHIP": serving.gossip, "QUARK_CLUSTER": f"{CLUSTER}-2"}
        assert printed("call", "Counter", "1", "whoami", env=environment) == "a"
        other = wrong("call", "Other", "1", "whoami", env=environment)
        assert other.startswith('quark: NO_SILO: no silo serves actor type "Other" (hint: no silo serves that type;')
        assert "a joined" not in serving.text and "whoami" not in serving.text, "--quiet hides joins and requests"


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM])
def test_a_silo_answers_its_requests_and_leaves_on_a_signal(number: int):
    with silo("a") as leaving, child("call", "T", "1", "sleep", "1", "--membership", leaving.url) as calling:
        leaving.wait_for("T/1 sleep, 1 byte from client:")
        assert leaving.end(number) == 0
        assert re.search(r"a leaves; Ctrl-C again ends it at once\n[\d:]{8} a has left\n\Z", leaving.text)
        assert calling.process.wait(LIMIT) == 0
        calling.wait_for("^1$")
        assert leaving.complaints() == calling.complaints() == ""


def test_a_second_signal_right_after_the_first_changes_nothing():
    with silo("a") as leaving, child("call", "T", "1", "sleep", "2", "--membership", leaving.url) as calling:
        leaving.wait_for("T/1 sleep")
        leaving.process.send_signal(signal.SIGTERM)
        leaving.wait_for("a leaves")
        assert leaving.end(signal.SIGTERM) == 0
        leaving.wait_for("a has left")
        assert calling.process.wait(LIMIT) == 0


def test_a_later_second_signal_ends_a_silo_at_once():
    with silo("a") as leaving, child("call", "T", "1", "sleep", "60", "--membership", leaving.url):
        leaving.wait_for("T/1 sleep")
        leaving.process.send_signal(signal.SIGINT)
        leaving.wait_for("a leaves")
        end = time.monotonic() + LIMIT
        # The moment from which a further signal counts is not visible from outside.
        while leaving.process.poll() is None and time.monotonic() < end:
            with contextlib.suppress(subprocess.TimeoutExpired):
                leaving.process.wait(2 * SIGNAL_DEBOUNCE)
            leaving.process.send_signal(signal.SIGINT)
            with contextlib.suppress(subprocess.TimeoutExpired):
                leaving.process.wait(2 * SIGNAL_DEBOUNCE)
        assert leaving.process.returncode == 130 and "has left" not in leaving.text
        assert leaving.complaints() == "quark: interrupted\n"


async def test_a_leaving_silo_does_not_wait_for_abandoned_requests():
    begun = asyncio.Event()

    async def handler(request: quark.Request) -> bytes:
        begun.set()
        return await echo_actor.answer(request, "a")

    # With the handler of `quark silo`, whose own drain time is too short to tell.
    async with quark.Silo("a", membership="gossip://127.0.0.1:0", cluster=CLUSTER, handler=handler) as leaving:
        url = f"static://a@{leaving.endpoint}"
        with child("call", "T", "1", "sleep", "3600", "--timeout", "3600", "--membership", url) as calling:
            await asyncio.wait_for(begun.wait(), LIMIT)
            assert await asyncio.to_thread(calling.end, signal.SIGINT) == 130
        await leaving.stop(drain=3600)


def test_a_silo_can_be_interrupted_while_it_waits_for_redis():
    with socket.socket() as silent:
        silent.bind(("127.0.0.1", 0))
        silent.listen()
        url = f"redis://127.0.0.1:{silent.getsockname()[1]}"
        with child("silo", "a", "--membership", url) as waiting:
            silent.settimeout(LIMIT)
            with silent.accept()[0]:
                assert waiting.end(signal.SIGINT) == 0
                assert waiting.complaints() == ""


def test_ctrl_c_ends_quark_call_and_quark_ring(host: Silo):
    with child("call", "T", "interrupted", "sleep", "60", "--membership", host.url) as calling:
        host.wait_for("T/interrupted sleep")
        assert calling.end(signal.SIGINT) == 130
        assert calling.complaints() == "quark: interrupted\n"
    with socket.socket(type=socket.SOCK_DGRAM) as seed:
        seed.bind(("127.0.0.1", 0))
        seed.settimeout(LIMIT)
        url = f"gossip://127.0.0.1:0?seed=127.0.0.1:{seed.getsockname()[1]}"
        with child("ring", "--membership", url) as looking:
            seed.recv(65536)  # The command is looking for the cluster.
            assert looking.end(signal.SIGINT) == 130
            assert looking.complaints() == "quark: interrupted\n"


def test_the_log_is_printed_only_on_request():
    for options, speaks in ([], False), (["-v"], True):
        with silo("a", *options) as failing:
            wrong("call", "T", "1", "fail", "as asked", "--membership", failing.url)
            assert failing.end(signal.SIGTERM) == 0
            log = failing.complaints()
            assert ("INFO quark.silo started" in log and "Failed: as asked" in log) if speaks else log == ""


WITH_PASSWORDS = [
    "redis://u:canary-secret@h",
    "valkey://:canary-secret@h",
    "redis+sentinel://h:1/s?sentinel_password=canary-secret",
    "postgresql://u:canary-secret@h/shop",
    "jdbc:postgresql://h/shop?user=u&password=canary-secret",
    "host=h password='canary-secret \\' x'",
    "Server=h;Pwd=canary-secret",
]


@pytest.mark.parametrize("url", WITH_PASSWORDS)
def test_a_url_in_the_wrong_place_is_refused_without_its_password(url: str):
    for words in (["version", url], ["status", f"--membrship={url}"], ["silo", "--virtual-nodes", url]):
        said = wrong(*words, code=2)
        assert "…" in said and "secret" not in said
    for mistake in (lambda: quark.Client(membership=url.encode()), lambda: quark.Limit("x", at_once=url)):
        with pytest.raises(TypeError, match="=…: must be"):
            mistake()


def test_the_help_names_each_kind_of_membership():
    assert all(f"{scheme}://" in printed("silo", "--help") for scheme in ("postgresql", "redis", "gossip", "static"))


def test_suggested_commands_hide_passwords_and_suit_the_membership():
    here = quark.SiloInfo("a", "127.0.0.1:1")
    for url in WITH_PASSWORDS:
        secret = suggestions.lines(url, "quark", here, [], [])
        assert "secret" not in "".join(secret) and all('"$QUARK_MEMBERSHIP"' in line for line in secret[1:])
    assert "--membership redis://h --cluster c" in suggestions.lines("redis://h", "c", here, [], [])[0]
    assert suggestions.lines("memory://x", "quark", here, [], []) == []
    secured = suggestions.lines("redis://h", "quark", here, [], [], ["--tls-authority", "my ca.pem"])
    assert len(secured) == 2 and all(line.endswith(" --tls-authority 'my ca.pem'") for line in secured)
    static = suggestions.lines("static://", "quark", here, ["T"], [])
    assert len(static) == 2 and all("static://a@127.0.0.1:1" in line for line in static)
    joined = suggestions.lines("static://b@h:2", "quark", here, [], [])
    assert all("static://a@127.0.0.1:1,b@h:2" in line for line in joined)
    listening = ["--listen", "0.0.0.0:0"]
    assert suggestions.lines("redis://h", "quark", here, ["T"], listening)[-1].endswith("--type T --listen 0.0.0.0:0")
