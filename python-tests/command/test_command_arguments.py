"""How the command reads the words that are values."""

import json

import pytest

from quark._command import arguments, options

BROKEN = [
    "// from the ticket\nfalse",
    "false # from the ticket",
    '/* two */ ["ann", "bob"]',
    '["ann", // the first\n "bob"]',
    '["https://example.com"] // one',
    "```json\nfalse\n```",
    "```\r\n7\r\n```",
    'Here it is:\n```json\n{"a": 1}\n```',
    "`0`",
    '["ann", "bob",]',
    '{"a": 1},',
    "0,",
    '["ann", "bo',
    '{"a": 1}\n{"a": 2}',
    "[ann, bob]",
    "{a: 1",
    "{'ok': False}",
    "“false”",
    "'ann'",
    "True",
    "FALSE",
    "None",
    "NaN",
    "\ufeff0",
    "\u00a0[1]",
]
TEXT = [
    "ann",
    "Nan",
    "none",
    "true story",
    "[urgent] the server is down",
    "[2024] report",
    "{name} has left",
    "'tis the season",
    '"Hello," she said',
    "https://example.com/a#1",
    "#general",
    "#7",
    "/srv/*.png",
    "1,5",
    "007",
    "ann@example.com",
    "run `make`",
]


def sent(*words, signature=""):
    return json.loads(arguments.payload(options.parse(["call", "Cart", "ann", "add", *words]), lambda: signature))


def signalled(word):
    return json.loads(arguments.value(options.parse(["jobs", "signal", "job", "name"]), word))


@pytest.mark.parametrize("word", BROKEN)
def test_what_looks_like_broken_json_is_refused_unless_the_parameter_is_a_string(word):
    for signature in ("", "(users)", "(users: list[str], note: str)"):
        with pytest.raises(options.UsageError, match="the argument 1, .*, is not JSON"):
            sent(word, signature=signature)
    with pytest.raises(options.UsageError, match="the value, .*, is not JSON"):
        signalled(word)
    for signature in ("(note: str) -> None", "(note: String)", "(*notes: str)"):
        assert sent(word, signature=signature) == [word]


@pytest.mark.parametrize("word", TEXT)
def test_ordinary_text_stays_text(word):
    assert sent(word) == [signalled(word)] == [word]


@pytest.mark.parametrize("annotation", ["Optional[str]", "str | None = None", "str = None", "Option<String>"])
def test_an_optional_string_takes_any_text_but_a_misspelt_null(annotation):
    signature = f"(count: int, note: {annotation})"
    assert sent("1", "note=[draft]", signature=signature) == {"": [1], "note": "[draft]"}
    with pytest.raises(options.UsageError, match="the argument note, 'None', is not JSON"):
        sent("1", "note=None", signature=signature)


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "utf-16-be"])
def test_a_file_is_one_value_however_it_was_saved(tmp_path, encoding):
    file = tmp_path / "users.json"
    file.write_bytes('["Zoë",\r\n "bob"]\r\n'.encode(encoding))
    assert sent(f"@{file}", f"copy=@{file}") == {"": [["Zoë", "bob"]], "copy": ["Zoë", "bob"]}
    assert signalled(f"@{file}") == ["Zoë", "bob"]


def test_a_file_without_json_is_only_for_a_string_and_one_that_cannot_be_read_is_named(tmp_path):
    file = tmp_path / "note.txt"
    file.write_text("Dear Ann\n")
    assert sent(f"@{file}", signature="(note: str)") == ["Dear Ann\n"]
    with pytest.raises(options.UsageError, match=r"is not JSON \(at line 1, column 1\)"):
        sent(f"@{file}")
    file.write_bytes('"Zoë"'.encode("cp1252"))
    with pytest.raises(options.UsageError, match="save it as UTF-8"):
        sent(f"@{file}")
    with pytest.raises(options.UsageError, match="'@ann', names a file that cannot be read: No such file.* quotes"):
        sent("@ann", signature="(note: str)")
    assert sent('"@ann"') == ["@ann"]
