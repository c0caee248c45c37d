// The program in C++ for `cargo xtask bench --features`, like dev/bench/src/bin/features.rs. The headers only wrap the functions of C,
// so it times those too.
#include <quark_json.hpp>

#include <iostream>

using namespace std::chrono_literals;
using namespace quark::steps;
using Job = quark::TaskContext;
using nlohmann::json;

struct Declined {
    static constexpr const char *type_name = "Declined";
    static auto fields() { return quark::fields(); }
};

struct Counter : quark::Actor<int, quark::Json> {
    static constexpr const char *type_name = "Counter";
    static auto methods() { return quark::methods(quark::method("add", &Counter::add)); }

    int add(int amount) { return state() += amount; }
};

static std::string named(const char *name, int number) { return name + std::to_string(number); }

static auto same(int number) {
    return [number] { return number; };
}

static int work() {
    quark::Config config;
    // A task that returns its argument after `body`.
    const auto once = [&](const char *name, auto body, const quark::TaskOptions &options = {}) {
        quark::add_task(config, name, [body](Job job, int number) { return body(job, number), number; }, options);
    };
    // One that calls `body` for each number below its argument.
    const auto for_each = [&](const char *name, auto body) {
        once(name, [body](Job job, int count) {
            for (int number = 0; number < count; number++) body(job, number);
        });
    };
    const auto in_parallel = [&](const char *name, auto add) {
        once(name, [add](Job job, int count) {
            StepGroup group(job);
            for (int number = 0; number < count; number++) add(group, number);
            group.wait_all();
        });
    };
    quark::TaskOptions quickly;
    quickly.retry_policy = quark::Retry().pauses(10ms, 10ms);

    once("empty", [](Job, int) {});
    once("flaky", [](Job job, int) { if (job.operation().attempt() == 1) throw std::runtime_error("the service is down"); }, quickly);
    once("napping", [](Job job, int) { sleep(job, "nap", 100ms); });
    once("limited", [](Job job, int n) { step(job, Step("work").limit(Limit("shared").at_once(4)), same(n)); });
    once("within_quota", [](Job job, int n) { step(job, Step("work").limit(Limit("quota").rate(100000, 60s).key(std::to_string(n % 50))), same(n)); });
    once("saga", [](Job job, int count) {
        for (int n = 0; n < count; n++) step(job, Step(named("step ", n)).undo(quark::jobs::task("empty", n)), same(n));
        throw quark::refusal(Declined{});
    });
    for_each("reporting", [](Job job, int n) { job.report(std::map<std::string, int>{{"done", n}, {"total", n}}); });
    for_each("steps", [](Job job, int n) { step(job, named("step ", n), same(n)); });
    for_each("chain", [](Job job, int n) { child_step<int>(job, named("child ", n), quark::jobs::task("empty", n)); });
    for_each("payments", [](Job job, int n) { quark::steps::signal(job, Step(named("payment ", n)).signal("payment")); });
    for_each("on_actor", [](Job job, int n) { call_step<int>(job, named("add ", n), quark::Json::letter("Counter", "one", "add", 1)); });
    for_each("races", [](Job job, int n) {
        StepGroup group(job);
        group.step("work", same(n));
        group.sleep("deadline", 1h);
        group.race(named("race ", n));
    });
    in_parallel("side_by_side", [](auto &group, int n) { group.step(named("step ", n), same(n)); });
    in_parallel("fan_out", [](auto &group, int n) { group.template child_step<int>(named("child ", n), quark::jobs::task("empty", n)); });
    return quark::run_worker(quark::add_actor<Counter>(config));
}

static json answer(const quark::jobs::Jobs &jobs, const json &request) {
    const std::string what = request[0], subject = request[1];
    if (what == "signal") return jobs.signal_task(subject, request[2], request[3]);
    if (what == "result") return jobs.result<json>(subject);
    if (what == "status") return jobs.status(subject);
    if (what == "cancel") return jobs.cancel(subject), nullptr;
    quark::Letter letter = quark::jobs::task(subject, request[2]);
    quark::jobs::Terms terms;
    std::optional<std::string> key;
    for (const auto &[option, value] : request[3].items()) {
        if (option == "id") letter = letter.id(value.get<std::string>());
        if (option == "delay") terms = terms.delay(std::chrono::seconds(value.get<int>()));
        if (option == "expires") terms = terms.expires(std::chrono::seconds(value.get<int>()));
        if (option == "priority") terms = terms.priority(value);
        if (option == "fairness_key") terms = terms.fairness_key(value.get<std::string>());
        if (option == "context") terms = terms.context("request", value["request"].get<std::string>());
        if (option == "if_exists") terms = terms.if_exists(value.get<std::string>());
        if (option == "idempotency_key") key = value;
    }
    return jobs.start_with(letter, terms, key);
}

int main(int count, char **words) {
    if (count == 2 && words[1] == std::string("work")) return work();
    quark::Client client(quark::Config().from_env());
    const quark::jobs::Jobs jobs(client);
    for (std::string line; std::getline(std::cin, line);) std::cout << answer(jobs, json::parse(line)) << std::endl;
}
