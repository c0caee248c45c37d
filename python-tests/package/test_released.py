"""The program in ``dev/released/`` lists a public interface as lines, called facts. A breaking change removes a fact, and
needs its line in the changelog. An addition removes none."""

import shutil
import subprocess
import sys
from pathlib import Path
from typing import Any, Callable, List, Set

import pytest
from support import ROOT, postgres_program

RELEASED = ROOT / "dev" / "released"
sys.path.append(str(RELEASED))

import breaks
import headers
import python
import rustdoc

pytestmark = pytest.mark.one_python


def of_python(source: str) -> Set[str]:
    found: Any = {"__name__": "quark.blocking"}
    exec(compile(source, "", "exec", flags=python.AS_TEXT), found)
    return set(python.of_class("Silo", found["Silo"]))


def of_header(source: str) -> Set[str]:
    return set(headers.of_scope(source))


def of_rust(source: str) -> Set[str]:
    declaration, *parts = source.split("\n---\n")
    sections = [f'<section id="{part.partition(" ")[0]}"><h4 class="code-header">{part.partition(" ")[2]}</h4></section>' for part in parts]
    return set(rustdoc.of_page("quark_core::Silo", rustdoc.Page(f'<pre class="rust item-decl"><code>{declaration}</code></pre>' + "".join(sections))))


SILO = "class Silo:\n    def __init__(self, silo_id, *, zone=None): self.silo_id = silo_id\n"
CALL = SILO + "    def call(self, actor, method, payload=b'', *, timeout=None) -> Reply: ...\n"
PYTHON_BREAKS = {
    "a method is removed": SILO,
    "a parameter is renamed": CALL.replace("actor", "actor_id"),
    "parameters change their order": CALL.replace("actor, method", "method, actor"),
    "a default changes": CALL.replace("zone=None", "zone='a'"),
    "a parameter becomes required": CALL.replace("timeout=None", "timeout"),
    "a new parameter is required": CALL.replace("*, zone", "*, port, zone"),
    "a parameter becomes keyword-only": CALL.replace("payload=b'', *,", "*, payload=b'',"),
    "the return type changes": CALL.replace("-> Reply", "-> str"),
    "a method becomes a coroutine": CALL.replace("def call", "async def call"),
    "an attribute is removed": CALL.replace("self.silo_id = silo_id", "..."),
}
PYTHON_ADDITIONS = {
    "a new option": CALL.replace("timeout=None", "trace=None, timeout=None"),
    "a new method": CALL + "    def drain(self): ...\n",
    "a private base class": "class _Base: ...\n" + CALL.replace("Silo:", "Silo(_Base):"),
    "a type from another module": CALL.replace("-> Reply", "-> '_values.replies.Reply'"),
}

HEADER = """
namespace quark {
namespace detail { int secret(); }
class Silo : public Caller<detail::Functions> {
public:
    explicit Silo(const Config &config) : Silo(start(config).value()) {}
    template <class F, class = std::enable_if_t<(sizeof(F) > 1)>>
    Bytes call(std::string_view actor, F function, Timeout timeout = {}) const { return {actor}; }
private:
    int handle_ = 0;
};
enum class Change : std::int32_t { joined = 1, left = 2 };
}
"""
HEADER_BREAKS = {
    "a function is removed": HEADER.replace("Bytes call", "Bytes ask"),
    "the type of a parameter changes": HEADER.replace("std::string_view actor", "int actor"),
    "a parameter becomes required": HEADER.replace("timeout = {}", "timeout"),
    "a constant changes": HEADER.replace("left = 2", "left = 3"),
    "a member becomes private": HEADER.replace("public:", "private:"),
    "a base class is removed": HEADER.replace(" : public Caller<detail::Functions>", ""),
}
HEADER_ADDITIONS = {
    "a new parameter with a default": HEADER.replace("timeout = {}", "timeout = {}, int more = 0"),
    "another name of a parameter": HEADER.replace("std::string_view actor", "std::string_view type"),
    "a new function": HEADER.replace("private:", "void drain();\nprivate:"),
    "a new constant": HEADER.replace("left = 2", "left = 2, updated = 3"),
    "other names of private members": HEADER.replace("handle_", "other_").replace("secret", "hidden"),
}

RUST = "pub struct Silo {\n    pub port: u16,\n    /* private fields */\n}\n---\nmethod.call pub fn call&lt;T&gt;(&amp;self, actor: T) -&gt; u8 where T: Into&lt;Id&gt;, F: Fn(u8)"
OPEN = "pub struct Silo {\n    pub port: u16,\n}"
TRAIT = "pub trait Silo: Send {\n}\n---\ntymethod.run fn run(&amp;self)"
RUST_BREAKS = {
    "a field is removed": (RUST, RUST.replace("port", "ports")),
    "the return type changes": (RUST, RUST.replace("u8 where", "u16 where")),
    "a bound changes": (RUST, RUST.replace("Into", "From")),
    "a new field in a struct without private ones": (OPEN, OPEN.replace("u16,\n", "u16,\n    pub zone: u8,\n")),
    "a new required method of a trait": (TRAIT, TRAIT + "\n---\ntymethod.stop fn stop(&amp;self)"),
}
RUST_ADDITIONS = {
    "a new field in a struct with private ones": (RUST, RUST.replace("u16,\n", "u16,\n    pub zone: u8,\n")),
    "another name of a parameter": (RUST, RUST.replace("actor", "id")),
    "a new provided method of a trait": (TRAIT, TRAIT + "\n---\nmethod.stop fn stop(&amp;self)"),
}


def cases(of: Callable[[str], Set[str]], before: str, changed: "dict[str, str]") -> List[Any]:
    return [pytest.param(of, before, after, id=name) for name, after in changed.items()]


def pairs(changed: Any) -> List[Any]:
    return [pytest.param(of_rust, before, after, id=name) for name, (before, after) in changed.items()]


@pytest.mark.parametrize(
    "of, before, after", cases(of_python, CALL, PYTHON_BREAKS) + cases(of_header, HEADER, HEADER_BREAKS) + pairs(RUST_BREAKS)
)
def test_a_breaking_change_removes_a_fact(of: Any, before: str, after: str) -> None:
    assert before != after
    assert of(before) - of(after)


@pytest.mark.parametrize(
    "of, before, after",
    cases(of_python, CALL, PYTHON_ADDITIONS) + cases(of_header, HEADER, HEADER_ADDITIONS) + pairs(RUST_ADDITIONS),
)
def test_an_addition_removes_no_fact(of: Any, before: str, after: str) -> None:
    assert before != after
    assert of(before) <= of(after)


def test_a_header_has_the_same_facts_when_it_is_split_into_files(tmp_path: Path) -> None:
    def printed(files: "dict[str, str]") -> Set[str]:
        for name, source in files.items():
            (tmp_path / name).write_text(source)
        return set(headers.facts(tmp_path / "quark.hpp"))

    (tmp_path / "parts").mkdir()
    whole = printed({"quark.hpp": HEADER})
    assert "quark::Change::left: left = 2" in whole
    split = {
        "quark.hpp": '#include "other.hpp"\n#include "parts/first.hpp"\n',
        "other.hpp": "void other();\n",
        "parts/first.hpp": '#ifndef FIRST_HPP\n#define FIRST_HPP\nnamespace quark { class Silo; }\n#include "second.hpp"\n#endif\n',
        "parts/second.hpp": HEADER + "namespace quark { inline int Silo::handle() const { return 0; } }\n",
    }
    assert printed(split) == whole


def test_private_names_are_no_facts() -> None:
    private = CALL.replace("timeout=None", "timeout=None, _hint=None") + "    __slots__ = ()\n    def _drain(self): ...\n"
    assert of_python(private) == of_python(CALL)
    assert of_header(HEADER.replace("Functions", "Table") + "namespace quark::detail::json { int more(); }") == of_header(HEADER)


def changelog(unreleased: str, released: str = "") -> str:
    return f"# Changelog\n\n## Unreleased\n\n{unreleased}\n\n## 1.0.0\n\n{released}\n"


@pytest.mark.parametrize(
    "text, passes",
    [
        (changelog("1. Remove `timeout` from calls of `Silo.call`."), True),
        (changelog("- `call(timeout=…)` is gone."), True),
        (changelog("- `Silo.call` has no\n  `timeout` any more."), True),
        (changelog(""), False),
        (changelog("- `Silo.call` is faster."), False),
        (changelog("- `Silo.call` is faster.\n- A task has a `timeout`."), False),
        (changelog("- A call has no timeout."), False),
        (changelog("- `Silo.call` has no `timeout_ms`."), False),
        (changelog("", released="- `Silo.call` has no `timeout`."), False),
    ],
)
def test_only_an_unreleased_entry_that_names_a_break_announces_it(text: str, passes: bool) -> None:
    released, today = ([f"quark.{fact}" for fact in of_python(source)] for source in (CALL, CALL.replace(", *, timeout=None", "")))
    assert (breaks.unannounced(released, today, text) == []) == passes


def test_the_name_of_a_type_announces_its_members_only_if_the_whole_type_is_gone() -> None:
    other, text = ["quark.Client: needs ()"], changelog("- `quark.Silo` is gone.")
    released, without_call = ([f"quark.{fact}" for fact in of_python(source)] + other for source in (CALL, SILO))
    assert breaks.unannounced(released, other, text) == []
    [problem] = breaks.unannounced(released, without_call, text)
    assert "name `Silo` and `call`" in problem


@pytest.mark.parametrize(
    "file, old, new, entry",
    [
        ("include/quark.h", "quark_version(void)", "quark_version(int)", "`quark_version` takes a number."),
        ("quark-py/python/quark/storage.py", ', "check_store"]', "]", "`quark.storage.check_store` is gone."),
    ],
)
def test_the_check_fails_for_a_break_until_the_changelog_has_its_line(tmp_path: Path, file: str, old: str, new: str, entry: str) -> None:
    def run(action: str) -> Any:
        command = [sys.executable, "dev/released", action, "doc"]
        return subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)

    for folder in ("dev/released", "include", "quark-py/python", "quark-certs/src", "quark-core/src"):
        shutil.copytree(ROOT / folder, tmp_path / folder)
    for crate in ("quark_core", "quark_actors", "quark_certs"):
        (tmp_path / "doc" / crate).mkdir(parents=True)
        (tmp_path / "doc" / crate / "all.html").touch()
    git = ["git", "-C", str(tmp_path), "-c", "user.name=a", "-c", "user.email=a@example.com"]
    subprocess.run([*git, "init", "-q"], check=True)
    subprocess.run([*git, "commit", "-q", "--allow-empty", "-m", "Release"], check=True)
    (tmp_path / "CHANGELOG.md").write_text(changelog(""))
    assert [run(action).returncode for action in ("write", "check")] == [0, 0]

    (tmp_path / file).write_text((tmp_path / file).read_text().replace(old, new))
    failed = run("check")
    assert failed.returncode == 1 and 'under "## Unreleased"' in failed.stderr, failed.stderr

    (tmp_path / "CHANGELOG.md").write_text(changelog(f"- {entry}"))
    passed = run("check")
    assert passed.returncode == 0, passed.stderr


def test_the_views_and_functions_in_postgresql_are_as_released(postgres_url: str) -> None:
    schema = subprocess.check_output([sys.executable, "-m", "quark", "schema"], text=True)
    psql = [str(postgres_program("psql")), "--no-psqlrc", "-qtA", "--set=ON_ERROR_STOP=1", postgres_url]
    today = subprocess.check_output(psql, input=schema + (RELEASED / "views.sql").read_text(), text=True)
    released = (RELEASED / "views.txt").read_text().splitlines()
    assert released and breaks.unannounced(released, today.splitlines(), (ROOT / "CHANGELOG.md").read_text()) == []
