"""Compares docs/reference/settings.md and docs/reference/commands.md with the code, and checks the links and examples of all pages."""

import inspect
import os
import re
from typing import Any, Dict, Iterable, List, NamedTuple, Optional, Set

import pytest

import quark
from command_for_tests import printed
from quark import _quark, blocking
from quark._command import exit_codes
from support import ROOT


def text_of(path: str) -> str:
    return (ROOT / path).read_text(encoding="utf-8")


def without_code(page: str) -> str:
    return re.sub(r"^ *```.*?^ *```$", "", page, flags=re.DOTALL | re.MULTILINE)


def sections(path: str) -> Dict[str, str]:
    """Returns the text below each heading of a page."""
    _, *parts = re.split(r"^#+ (.+)$", without_code(text_of(path)), flags=re.MULTILINE)
    return dict(zip(parts[::2], parts[1::2]))


def rows(section: str) -> List[Dict[str, str]]:
    """Returns the rows of all tables in a section, by the headings of their columns."""
    found: List[Dict[str, str]] = []
    heading: Optional[List[str]] = None
    for line in section.splitlines():
        cells = [cell.strip() for cell in re.split(r"(?<!\\)\|", line)[1:-1]]
        if cells and heading:
            found.append(dict(zip(heading, cells)))
        heading = cells and (heading or cells)
    return [row for row in found if set("".join(row.values())) != {"-"}]


def code_in(text: str) -> List[str]:
    return re.findall(r"`([^`]+)`", text)


def compare(what: str, on_the_page: Iterable[str], in_the_code: Iterable[str]) -> None:
    page, code = set(on_the_page), set(in_the_code)
    wrong, missing = sorted(page - code), sorted(code - page)
    assert not wrong + missing, f"{what}: {wrong} are only on the page, {missing} only in the code"


# Settings

CONFIGURATION = sections("docs/reference/settings.md")
#: The sections with settings of silos.
OF_SILOS = ("Identity", "Handlers", "Network", "Limits", "Membership")


class Setting(NamedTuple):
    """A row in a table of settings."""

    section: str
    name: str
    #: The languages that have it; empty for all.
    languages: List[str]
    default: str
    range: str

    def is_in(self, language: str) -> bool:
        return language in (self.languages or [language])

    @property
    def is_time(self) -> bool:
        return re.fullmatch(r"\d+ (ms|s|min)", self.default) is not None


def settings(*names: str) -> List[Setting]:
    found = []
    for section in names:
        for row in rows(CONFIGURATION[section]):
            if "setting" in row:
                name, _, languages = row["setting"].partition(" ")
                only = languages.strip("()").split(", ") if languages else []
                found.append(Setting(section, name.strip("`"), only, row["default"], row.get("range", "")))
    return found


def names(language: str) -> Set[str]:
    """Returns the settings of silos in a language, with those in the table of handlers."""
    of_handlers = (row[language] for row in rows(CONFIGURATION["Handlers"]) if language in row)
    others = {name.strip(".()").rpartition(":")[2] for cell in of_handlers for name in code_in(cell)}
    return others | {setting.name for setting in settings(*OF_SILOS) if setting.is_in(language)}


def parameters(kind: type) -> Dict[str, Any]:
    """Returns the parameters of a class with their defaults."""
    found = inspect.signature(kind).parameters.values()
    return {one.name: None if one.default is one.empty else one.default for one in found}


def test_the_page_has_the_settings_of_silos_in_python() -> None:
    iterators = {"events", "ownership"}  # Methods of the silo, where C has callbacks.
    assert all(callable(getattr(quark.Silo, name)) for name in iterators)
    for kind in (quark.Silo, blocking.Silo):
        compare(f"{kind.__module__}.Silo", names("Python") - iterators, parameters(kind))


@pytest.mark.parametrize("name", ["Client", "Membership", "Transport"])
def test_the_page_has_the_settings_of_the_other_classes_in_python(name: str) -> None:
    table = rows(CONFIGURATION["Clients, memberships and transports"])
    [row] = (row for row in table if row["class in Python"] == f"`quark.{name}`")
    for module in (quark, blocking):
        existing = {"membership" if one == "url" else one for one in parameters(getattr(module, name))}
        compare(f"{module.__name__}.{name}", code_in(row["settings"]), existing)


def test_the_page_has_the_settings_of_c() -> None:
    existing = re.findall(r"quark_config_set_(\w+)\(quark_config_t", text_of("include/quark.h"))
    times = {setting.name for setting in settings(*OF_SILOS) if setting.is_time}
    page = {f"{name}_ms" if name in times else name for name in names("C")}
    of_actors = {name for name in existing if name.startswith("actor_")}
    of_tasks = {name for name in existing if name.startswith("task_")}  # docs/reference/options.md has their options.
    compare("quark_config_set_…", with_exceptions(page, "label", "placement_callback"), {*existing} - of_actors - of_tasks)
    found = {name.replace("actor_", "").replace("_ms", "") for name in of_actors}
    found -= {"job", "parameter", "unordered", "log", "map"}  # They describe methods and collections.
    # The schema is an argument of `encoding`.
    compare("quark_config_set_actor_…", {one.name for one in settings("Actors") if one.is_in("C")} - {"schema"}, found)


def test_the_page_has_the_settings_of_cpp() -> None:
    [config] = re.findall(r"^class Config \{(.*?)^private:", text_of("include/quark/config.hpp"), re.DOTALL | re.MULTILINE)
    existing = re.findall(r"^    Config &(\w+)\(", config, re.MULTILINE)
    compare("quark::Config", with_exceptions(names("C++"), "label", "no_label", "listen_nowhere", "from_env"), existing)


def test_the_page_has_the_settings_of_actors_in_cpp() -> None:
    [options] = re.findall(r"^struct ActorOptions \{(.*?)^\};", text_of("include/quark_actors.hpp"), re.DOTALL | re.MULTILINE)
    declared = re.findall(r"(\w+)(?: = .*)?[,;]", re.sub(r"///.*|<.*>", "", options))
    existing = {name.replace("supervisor_type", "supervisor") for name in declared} - {"supervisor_id"}
    compare("quark::ActorOptions", {one.name for one in settings("Actors") if one.is_in("C++")} - {"type_name"}, existing)


def with_exceptions(page: Set[str], *others: str) -> Set[str]:
    """Adapts setting names to C and C++: drops `silo_id` and `labels`, and adds the `others` that the page mentions."""
    mentioned = code_in("".join(CONFIGURATION.values()))
    return page - {"silo_id", "labels"} | set(others).intersection(mentioned)


def rust_fields(path: str, struct: str) -> Dict[str, Any]:
    """Returns the public fields of a struct, with the values that its default or constructor writes."""
    source = text_of(path)
    [fields] = re.findall(rf"^pub struct {struct} \{{\n(.*?)^\}}", source, re.DOTALL | re.MULTILINE)
    [values] = re.findall(r"^        Self \{\n(.*?)^        \}$", source, re.DOTALL | re.MULTILINE)
    written = dict(re.findall(r"^            (\w+): (.+),$", values, re.MULTILINE))
    return {name: rust_value(written.get(name, "")) for name in re.findall(r"^    pub (\w+):", fields, re.MULTILINE)}


def rust_value(written: str) -> Any:
    """Returns the value of an expression, or None if it has no simple one."""
    words = {
        "false": False,
        "DEFAULT_VIRTUAL_NODES": 150,
        "Endpoint::loopback()": "127.0.0.1:0",
        "HashMap::new()": "consistent-hash",  # The placement of types that are not in the map.
        "JSON.into()": "json",
        "OnFailure::default()": "resume",
        "Transports::HTTP2": "http2",
        '"quark".to_owned()': "quark",
    }
    number = re.sub(r"Duration::from_(secs|millis)\((.+)\)", lambda time: f"({time[2]}) / {UNITS[time[1]]}", written)
    return eval(number) if re.fullmatch(r"[\d_ */<()]+", number) else words.get(written)


#: Units per second for times; bytes per unit for sizes.
UNITS = {"secs": 1, "millis": 1000, "": 1, "B": 1, "KiB": 1 << 10, "MiB": 1 << 20, "GiB": 1 << 30}
SILO = rust_fields("quark-core/src/silo_config.rs", "SiloConfig")
TRANSPORT = rust_fields("quark-core/src/transport/config.rs", "TransportConfig")
MEMBERSHIP = rust_fields("quark-core/src/membership/config.rs", "MembershipConfig")
OPTIONS = rust_fields("quark-actors/src/persist/options.rs", "Options")


def test_the_page_has_the_settings_of_rust() -> None:
    fields = {*SILO, *TRANSPORT, *MEMBERSHIP} - {"timing"}
    methods = re.findall(r"pub fn (\w+)", text_of("quark-core/src/silo/builder.rs") + text_of("quark-core/src/caller.rs"))
    of_actors = re.findall(r"fn (\w+)<A", text_of("quark-actors/src/api/rust_actors.rs"))
    of_actors += re.findall(r"fn (tasks\w*)", text_of("quark-actors/src/api/rust_actors/tasks.rs"))
    others = {*methods, *of_actors, *OPTIONS} - fields  # The page may name these, but need not.
    compare("Rust", names("Rust") - others, fields)
    for section, struct in (("Network", TRANSPORT), ("Limits", TRANSPORT), ("Membership", MEMBERSHIP)):
        wrong = [setting.name for setting in settings(section) if setting.is_in("Rust") and setting.name not in struct]
        assert not wrong, f"{section}: the Rust fields {wrong} are elsewhere"


def value(text: str) -> Any:
    """Reads a default such as `4 MiB`, or a bound of a range. Words such as "none" stand for None."""
    if text in ("true", "false"):
        return text == "true"
    found = re.fullmatch(r"([\d,]+) ?(\w*)", text)
    if found is None:
        return code_in(text)[0] if text.startswith("`") else None
    number, unit = int(found[1].replace(",", "")), found[2]
    times = {"ms": 0.001, "s": 1, "min": 60, "h": 3600}
    return number * times[unit] if unit in times else number * UNITS[unit]


def constant(path: str, pattern: str) -> int:
    """Returns a number in the source."""
    [number] = re.findall(pattern, text_of(path))
    return int(number)


@pytest.mark.parametrize("setting", settings(*OF_SILOS), ids=lambda setting: setting.name)
def test_a_default_of_silos_is_that_of_the_code(setting: Setting) -> None:
    rust = {**MEMBERSHIP, **SILO, **TRANSPORT, **(MEMBERSHIP if setting.section == "Membership" else {})}
    rust["handler_threads"] = constant("quark-py/src/silos/constructor_options.rs", r"HANDLER_THREADS: usize = (\d+);")
    rust["max_state"] = OPTIONS["max_state"]
    rust["drain"] = parameters(quark.Silo.stop)["drain"]
    rust["max_tasks"] = constant("quark-actors/src/values/task_slots.rs", r"DEFAULT: usize = (\d+);")
    rust["callback_threads"] = constant("quark-ffi/src/settings/config.rs", r"callback_threads: (\d+),")
    assert value(setting.default) == rust[setting.name], f"{setting.name} has another default in Rust"
    python = parameters(quark.Silo).get(setting.name) if setting.is_in("Python") else None
    assert python in (None, ..., value(setting.default)), f"{setting.name} has another default in Python"


def refusal(name: str, given: Any) -> str:
    """Returns the error message from the start of a silo with this setting. If the setting is valid, the error is about
    `redis_credentials`, which is refused after all other checks and before anything is opened.
    """
    options = {"membership": "memory://manual", "redis_credentials": str, name: given}
    with pytest.raises(quark.InvalidArgumentError) as refused:
        blocking.Silo("a", **options).start()
        pytest.fail(f"a silo started with {name}={given}")
    return refused.value.message


def bounds(setting: Setting) -> List[int]:
    """Returns the least value and, if there is one, the largest."""
    found = re.fullmatch(r"([\d,]+(?: \w+)?) (?:or more|to ([\d,]+(?: \w+)?))", setting.range)
    return [value(bound) for bound in found.groups() if bound] if found else []


@pytest.mark.parametrize(
    "setting",
    [setting for setting in settings(*OF_SILOS) if setting.is_in("Python") and bounds(setting)],
    ids=lambda setting: setting.name,
)
def test_a_silo_takes_the_bounds_of_a_range_and_nothing_beyond(setting: Setting) -> None:
    name = setting.name
    for bound, beyond in zip(bounds(setting), (-1, 1)):
        assert refusal(name, bound).startswith("redis_credentials="), f"{name}={bound} is refused, but in the range"
        said = refusal(name, bound + beyond)
        assert said.startswith(f"{name}={bound + beyond}:"), f"{name}={bound + beyond} is accepted, but beyond the range"


def test_the_callback_threads_of_c_have_the_range_of_the_page() -> None:
    [setting] = (setting for setting in settings("Handlers") if setting.name == "callback_threads")
    most = constant("quark-ffi/src/settings/config_callbacks.rs", r"MAX_CALLBACK_THREADS: u32 = (\d+);")
    assert bounds(setting) == [1, most], "callback_threads has another range"


def test_a_time_of_silos_is_more_than_0() -> None:
    for setting in settings(*OF_SILOS):
        if setting.is_time and setting.is_in("Python") and setting.name != "drain":  # A stop may wait for nothing.
            assert refusal(setting.name, 0).startswith(f"{setting.name}=0"), setting.name


def test_the_page_has_the_settings_of_actors() -> None:
    plain = (str, int, float, type(None))
    attributes = {name for name, value in vars(quark.Actor).items() if name[0] != "_" and isinstance(value, plain)} - {"id"}
    on_the_page = settings("Actors")
    python = [setting.name for setting in on_the_page if setting.is_in("Python")]
    compare("quark.Actor", python, {*attributes, "supervisor", "threads", "retry_policy", "keep_jobs"})
    of_the_host = {"interleaved", "methods", "default_state", "encoding"}  # Set by `actor_with`, or for other languages.
    of_the_macro = {"silence_timeout", "keep_keys", "keep_jobs", "give_up_after", "retry_policy", "max_jobs", "overlap_saves"}  # Arguments of `#[actor]`.
    in_rust = [setting.name for setting in on_the_page if setting.is_in("Rust")]
    compare("host::Options", in_rust, {*OPTIONS} - of_the_host | of_the_macro)
    for setting in on_the_page:
        if setting.name in attributes - {"type_name"}:
            assert value(setting.default) == getattr(quark.Actor, setting.name), f"{setting.name} has another default in Python"
        if setting.is_in("Rust") and setting.name not in of_the_macro:
            assert value(setting.default) == OPTIONS[setting.name], f"{setting.name} has another default in Rust"


def test_an_actor_takes_the_values_of_a_range_and_nothing_else() -> None:
    def is_taken(name: str, given: Any) -> bool:
        try:
            return bool(type("Ranged", (quark.Actor,), {name: given}))
        except quark.InvalidArgumentError as refused:
            assert f"Ranged.{name}=" in refused.message
            return False

    for setting in settings("Actors"):
        # A class may have `threads` for something else, so the silo only warns of it; see host/test_actor_threads.py.
        if not setting.is_in("Python") or setting.name == "threads":
            continue
        for choice in code_in(setting.range):
            assert is_taken(setting.name, choice), f"{setting.name}={choice}"
        assert not code_in(setting.range) or not is_taken(setting.name, "other"), setting.name
        for bound, beyond in zip(bounds(setting), (-1, 1)):
            assert is_taken(setting.name, bound), f"{setting.name}={bound}"
            assert not is_taken(setting.name, bound + beyond), f"{setting.name}={bound + beyond}"
        assert not setting.is_time or not is_taken(setting.name, 0), f"{setting.name}=0"


def test_the_page_has_the_options_of_urls() -> None:
    existing = {"replicas"}  # An option of `storage` URLs.
    for url in ("gossip://127.0.0.1:0", "rediss://127.0.0.1", "memory://manual"):
        with pytest.raises(quark.InvalidArgumentError) as refused:
            quark.Membership(f"{url}?nonsense=1")
        existing.update(re.findall(r"(\w+)=", refused.value.message.partition("unknown option")[2]))
    with pytest.raises(quark.InvalidArgumentError, match="replicas= must be a number"):
        _quark.Store("redis://127.0.0.1?replicas=many", "quark")
    on_the_page = [name for row in rows(CONFIGURATION["URL options"]) for name in code_in(row["options"])]
    compare("URLs", on_the_page, existing - {"nonsense"})


def test_the_page_has_the_environment_variables(monkeypatch: pytest.MonkeyPatch) -> None:
    on_the_page = [name for row in rows(CONFIGURATION["Environment variables"]) for name in code_in(row.get("variable", ""))]
    existing = re.findall(r'^    \("(\w+)", Kind::', text_of("quark-core/src/silo_config/environment.rs"), re.MULTILINE)
    compare("variables", on_the_page, {f"QUARK_{name.upper()}" for name in existing})


def test_the_docstring_of_silos_has_every_parameter() -> None:
    docstring = inspect.getdoc(quark.Silo.__init__) or ""
    compare("docstring of quark.Silo", re.findall(r"^    (\w+): ", docstring, re.MULTILINE), parameters(quark.Silo))


# The command

CLI = sections("docs/reference/commands.md")
COMMON = "Common options"


def options(section: str) -> Set[str]:
    return {name for row in rows(CLI[section]) for column in ("option", "variable") for name in code_in(row.get(column, ""))}


def test_the_page_has_all_commands() -> None:
    existing = re.findall(r"^  quark (\w+)", printed("--help"), re.MULTILINE)
    compare("quark", [name for name in CLI if name.startswith("quark ")], {f"quark {name}" for name in existing})


@pytest.mark.parametrize("command", [name for name in CLI if name.startswith("quark ")])
def test_the_page_has_all_options_of_a_command(command: str) -> None:
    said = printed(command.split()[1], "--help")
    existing = {*re.findall(r"(?<![\w-])--?[a-z][\w-]*", said)} - {"-h", "--help"}
    named = {name for name in options(command) if name.startswith("-")}
    named |= options(COMMON) & existing
    compare(command, named, existing)


def test_the_common_options_exist() -> None:
    existing = printed("jobs", "--help").replace(",", " ").split()
    assert [name for name in options(COMMON) if name.startswith("-") and name not in existing] == []


def test_the_page_has_all_variables() -> None:
    existing = re.findall(r"QUARK_\w+", printed("--help") + printed("state", "--help"))
    compare("variables", re.findall(r"QUARK_\w+", "".join(CLI.values())), existing)


def test_the_page_has_all_exit_codes() -> None:
    existing = [str(code) for code in vars(exit_codes).values() if type(code) is int]
    compare("exit codes", [row["code"] for row in rows(CLI["Exit codes"])], existing)


# All pages

PAGES = sorted(str(page.relative_to(ROOT)) for folder in (".", "docs/**", "dev") for page in ROOT.glob(f"{folder}/*.md"))


def anchors(path: str) -> Set[str]:
    """Returns the anchors that GitHub gives to the headings of a page."""
    headings = re.findall(r"^#+ (.+)$", without_code(text_of(path)), re.MULTILINE)
    plain = (re.sub(r"\[(.+?)\]\(.*?\)", r"\1", heading).lower() for heading in headings)
    return {re.sub(r"[^\w\- ]", "", heading).replace(" ", "-") for heading in plain}


@pytest.mark.parametrize("page", PAGES)
def test_the_links_of_a_page_lead_somewhere(page: str) -> None:
    for link in re.findall(r"\]\(([^)\s]+)\)", re.sub(r"`[^`]*`", "", without_code(text_of(page)))):
        path, _, anchor = link.partition("#")
        if "://" in link:
            continue
        target = os.path.normpath(os.path.join(os.path.dirname(page), path)) if path else page
        assert (ROOT / target).exists(), f"{page}: {link}"
        assert not anchor or not target.endswith(".md") or anchor in anchors(target), f"{page}: {link}"


@pytest.mark.parametrize("page", PAGES)
def test_each_complete_program_is_marked_to_be_run(page: str) -> None:
    for before, code in re.findall(r"^(.*)\n```\w*\n((?s:.*?))^```$", text_of(page), re.MULTILINE):
        is_complete = re.search(r"^( *asyncio\.run\(|(async )?fn main\(|int main\(|if __name__ )", code, re.MULTILINE)
        assert not is_complete or before.startswith(("<!-- run: ", "<!-- continued ", "<!-- step: ")), f"{page}:\n{code}"


@pytest.mark.parametrize("program", ["examples/c/greeter.c", "examples/c/call_greeter.py"])
def test_the_page_for_c_shows_the_programs_that_its_first_commands_run(program: str) -> None:
    assert f"\n{text_of(program)}```\n" in text_of("docs/languages/c.md")


def test_the_index_has_every_page() -> None:
    listed = re.findall(r"\((docs/[\w/-]+\.md)\)", sections("README.md")["Documentation"])
    compare("README.md", listed, [page for page in PAGES if page.startswith("docs/")])
