"""What the compiler says about mistakes in an actor in C++."""

import os
import subprocess

import pytest

from support import ROOT

pytestmark = pytest.mark.one_python


@pytest.mark.parametrize(
    ("base", "member", "listed", "said"),
    [
        ("std::string", "void f() {}", "interleaved", "an interleaved method must be static"),
        ("std::string", "static void f(quark::Beside<A>) {}", "method", "is listed with quark::interleaved"),
        ("int", "void f() {}", "method", "this state needs an encoding"),
        ("std::string", "int f(int n) { return n; }", "method", "this method needs an encoding"),
        (
            "std::string",
            'static void f(quark::Beside<A> beside) { quark::Log<std::string, quark::Raw>("log").append(beside, ""); }',
            "interleaved",
            "a Beside only reads",
        ),
    ],
)
def test_the_cpp_compiler_names_the_usual_mistakes(base, member, listed, said):
    source = f"""#include <quark_actors.hpp>
        struct A : quark::Actor<{base}> {{
            static constexpr const char *type_name = "A";
            {member}
            static auto methods() {{ return quark::methods(quark::{listed}("f", &A::f)); }}
        }};
        void add(quark::Config &config) {{ quark::add_actor<A>(config); }}"""
    assert said in first_error(source)


def test_the_cpp_compiler_says_what_a_task_takes():
    source = """#include <quark_actors.hpp>
        void add(quark::Config &config) { quark::add_task(config, "render", [](auto job) {}); }"""
    assert "a task takes a quark::TaskContext first" in first_error(source)


def first_error(source):
    command = [
        os.environ.get("CXX", "c++"),
        "-std=c++17",
        "-fsyntax-only",
        "-Wfatal-errors",
        f"-I{ROOT / 'include'}",
        "-xc++",
        "-",
    ]
    return subprocess.run(command, input=source, capture_output=True, text=True, timeout=120, check=False).stderr
