// A worker with one slot, and with the default log. It prints `ready`, and stops when its standard input is closed.
#include <quark_json.hpp>

#include <csignal>
#include <fstream>
#include <iostream>
#include <thread>

using namespace std::chrono_literals;

/// Says that this process has come to a gate, and waits until the file exists.
static void pass(const std::string &gate) {
    std::cout << "at " + gate + "\n" << std::flush;
    while (!std::ifstream(gate)) std::this_thread::sleep_for(5ms);
}

/// Stores the bytes in reverse, and makes its result of what was stored.
static quark::Blob mirror(quark::TaskContext job, quark::Blob data, std::string gate) {
    const quark::Blob reversed = quark::steps::step(job, "reverse", [&] {
        std::cout << "reversing\n" << std::flush;
        return quark::Blob(data.rbegin(), data.rend());
    });
    pass(gate);
    return quark::Blob(reversed.rbegin(), reversed.rend());
}

/// Does its harm unless the file `cure` exists. It then waits at a gate instead.
static void misbehave(quark::TaskContext job, std::string way, std::string cure) {
    if (std::ifstream(cure)) return pass(cure + ".gate");
    if (way == "segfault") std::signal(SIGSEGV, SIG_DFL), std::raise(SIGSEGV);
    if (way == "until") quark::steps::until(job, "never", [](const quark::NoState &) { return false; });
    throw std::runtime_error("out of paint");
}

static void hang_in_step(quark::TaskContext job, std::string gate, bool has_undo) {
    const auto plan = quark::steps::Step("work").timeout(300ms).retry(quark::Retry().attempts(2).pauses(10ms, 10ms));
    quark::steps::step(job, has_undo ? plan.undo(quark::jobs::task("pass_gate", gate)) : plan, [&] { pass(gate); });
}

int main(int argc, char **argv) {
    if (argc != 4) return 2;
    quark::Config config(argv[1]);
    config.membership(argv[2]).storage(argv[2]).cluster(argv[3]).max_tasks(1);
    quark::add_task(config, "mirror", mirror);
    quark::add_task(config, "misbehave", misbehave);
    quark::add_task(config, "pass_gate", [id = std::string(argv[1])](quark::TaskContext, std::string gate) { return pass(gate), id; });
    quark::TaskOptions limits;
    limits.retry_policy = quark::Retry().attempts(2).pauses(10ms, 10ms), limits.grace = 200ms;
    quark::add_task(config, "hang_in_step", hang_in_step, limits);
    limits.attempt_timeout = 500ms;
    quark::add_task(config, "hang", [](quark::TaskContext, std::string gate) { pass(gate); }, limits);
    quark::Silo silo(config);
    std::cout << "ready" << std::endl;
    std::cin.get();
    silo.stop();
}
