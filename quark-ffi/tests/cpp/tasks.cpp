// Tasks in C++: their settings, their groups of steps, their fields and their exceptions.
#include <atomic>
#include <mutex>
#include <quark_json.hpp>

#include "check.hpp"

using namespace std::chrono_literals;
namespace steps = quark::steps;
using quark::TaskContext;
using quark::jobs::Jobs;
using quark::jobs::task;
using steps::Step;

static const quark::Retry once = quark::Retry().attempts(1);

static quark::Config config_in(const std::string &name, const char *id = "a") {
    return std::move(quark::Config(id).membership("memory://" + name).storage("memory://" + name));
}

static void max_state_limits_results_and_steps() {
    const auto draw = [](TaskContext job) { return steps::step(job, "draw", [] { return std::string(2000, 'x'); }); };
    for (const std::size_t limit : {1000, 4000}) {
        quark::Config config = config_in("small-" + std::to_string(limit));
        quark::Silo silo(quark::add_task(config.max_state(limit), "draw", draw));
        const auto drawn = Jobs(silo).try_result<std::string>(Jobs(silo).start(task("draw")));
        CHECK(limit == 4000 ? drawn.has_value() : fails(drawn, QUARK_HANDLER_FAILED, "max_state=1000"));
    }
    // A result above the default. It is written as in C, because encoding it would take seconds under the sanitizers.
    const quark_turn_fn large = [](void *, quark_turn_t *turn) { quark_turn_reply(turn, quark::BytesView('"' + std::string(7 << 19, 'x') + '"').get()); };
    quark::Config config = config_in("large");
    quark_config_set_task(config.max_state(4 << 20).get(), "large", large, nullptr, nullptr);
    quark::Silo silo(config);
    const std::string id = Jobs(silo).start(task("large"));
    wait_until([&] { return Jobs(silo).status(id) == "done" || Jobs(silo).status(id) == "failed"; });
    CHECK(Jobs(silo).status(id) == "done");
}

static void a_wide_group_leaves_threads_to_other_tasks_and_groups() {
    std::atomic<int> running = 0;
    std::atomic<bool> is_over = false;
    quark::Config config = config_in("wide");
    quark::add_task(config.max_tasks(2), "wide", [&](TaskContext job) {
        steps::StepGroup group(job);
        for (int n = 0; n < 50; ++n) group.step(std::to_string(n), [&] { ++running, wait_until([&] { return is_over.load(); }); });
        group.wait_all();
    });
    quark::Silo silo(quark::add_task(config, "narrow", [](TaskContext job) {
        steps::StepGroup group(job);
        group.step("one", [] {}), group.step("other", [] {}), group.wait_all();
    }));
    const Jobs jobs(silo);
    const std::string wide = jobs.start(task("wide"));
    wait_until([&] { return running == 2 + 32; });
    jobs.result(jobs.start(task("narrow")));
    is_over = true;
    jobs.result(wide);
}

static void a_width_limits_the_functions_of_a_group(TaskContext job) {
    std::atomic<int> running = 0, begun = 0;
    steps::StepGroup group(job);
    for (int n = 0; n < 8; ++n) {
        group.step(std::to_string(n), [&] {
            CHECK(++running <= 2);
            ++begun, wait_until([&] { return begun >= 2; }), std::this_thread::sleep_for(10ms), --running;
        });
    }
    group.width(2).wait_all();
    CHECK(begun == 8 && fails(group.width(0).try_wait_all(), QUARK_INVALID_ARGUMENT, "width=0"));
    CHECK(fails(group.width(2).try_race("race"), QUARK_INVALID_ARGUMENT, "width=2"));
}

static void threads_of_steps_see_a_timeout_once_all_steps_have_one(TaskContext &job) {
    std::atomic<int> begun = 0, told = 0;
    const auto codec = [&] { ++begun, wait_until([&] { return begun == 2; }), wait_until([&] { return job.is_cancelled(); }), ++told; };
    steps::StepGroup group(job);
    for (const char *name : {"one", "other"}) group.step(Step(name).timeout(300ms).retry(once), [&] { std::thread(codec).join(); });
    CHECK(fails(group.try_wait_all(), QUARK_HANDLER_FAILED, "TimeoutError") && told == 2);

    // The thread of the step that is in time must not spoil the late result of the other, which has an undo.
    std::atomic<bool> has_asked = false;
    const auto late = group.step(Step("late").timeout(1ms).retry(once).undo(task("none")), [&] { return ++begun, wait_until([&] { return has_asked.load(); }), 7; });
    group.step("in time", [&] {
        wait_until([&] { return begun == 3; }), std::this_thread::sleep_for(20ms);
        std::thread([&] { CHECK(!job.is_cancelled()); }).join(), has_asked = true;
    });
    group.wait_all();
    CHECK(late.get() == 7);
}

namespace {
template <class T>
struct OutOfPaint : std::exception {
    const char *what() const noexcept override { return "no red"; }
};
}  // namespace

static void an_exception_keeps_its_class(TaskContext job) {
    const auto failure = [&](const char *name, auto function) { return *steps::StepFailed::of(steps::try_step(job, Step(name).retry(once), function).error()); };
    const steps::StepFailed of_library = failure("library", [] { throw std::out_of_range("frame 7"); });
    CHECK(of_library.exception_type == "std::out_of_range" && of_library.exception_text == "frame 7");
    CHECK(failure("own", [] { throw OutOfPaint<std::string>(); }).exception_type == "OutOfPaint");
    throw std::invalid_argument("width");
}

static void what_tasks_can_do() {
    quark::Config config = config_in("plain");
    quark::TaskOptions options;
    options.retry_policy = once;
    quark::add_task(config, "width", a_width_limits_the_functions_of_a_group, options);
    quark::add_task(config, "threads", threads_of_steps_see_a_timeout_once_all_steps_have_one, options);
    quark::add_task(config, "throws", an_exception_keeps_its_class, options);
    quark::Silo silo(quark::add_task(config, "owner", [own = std::make_unique<int>(5)](TaskContext &&) mutable { return ++*own; }));
    const Jobs jobs(silo);
    for (const char *name : {"width", "threads"}) jobs.result(jobs.start(task(name)));
    CHECK(fails(jobs.try_result(jobs.start(task("throws"))), QUARK_HANDLER_FAILED, "std::invalid_argument: width"));
    CHECK(jobs.result<int>(jobs.start(task("owner"))) == 6);
}

/// Each child ends only when its parent is suspended, and has looked at the end of the one before.
static void a_parent_is_replayed_only_when_its_group_can_go_on() {
    std::atomic<int> runs = 0;
    quark::TestNetwork network = quark::TestNetwork::create("film", 1min).value();
    quark::Config config("a");
    quark::add_task(config.membership(network.url()).storage(network.url()), "film", [&](TaskContext job, int bad) {
        ++runs;
        steps::StepGroup group(job);
        for (int n = 1; n <= 10; ++n) group.child_step(std::to_string(n), task("frame", n, n == bad));
        group.wait_all();
    });
    quark::Silo silo(quark::add_task(config, "frame", [](TaskContext job, int minutes, bool is_bad) {
        steps::sleep(job, "render", minutes * 1min);
        if (is_bad) throw quark::Error::refusal("bad frame");
    }));
    const Jobs jobs(silo);
    const std::string good = jobs.start(task("film", 0));
    network.advance(570s).value();
    CHECK(runs == 1 && jobs.status(good) == "waiting");
    network.advance(1min).value();
    CHECK(runs == 2 && jobs.status(good) == "done");

    const std::string bad = jobs.start(task("film", 4));
    network.advance(270s).value();
    CHECK(runs == 4 && jobs.status(bad) == "refused");

    const std::string unwanted = jobs.start(task("film", 0));
    network.advance(270s).value();
    jobs.cancel(unwanted);
    CHECK(quark::jobs::status_of(jobs.try_result(unwanted).error()) == "cancelled");
}

static void on_an_event_loop_no_task_begins_within_the_step_of_another() {
    int depth = 0, ended = 0;
    quark::Loop loop;
    quark::Config config = config_in("loop");
    quark::Silo silo(quark::add_task(config.loop(loop), "draw", [&](TaskContext job) {
        CHECK(++depth == 1);
        steps::step(job, "one", [] { std::this_thread::sleep_for(5ms); }), steps::step(job, "other", [] {});
        --depth, ++ended;
    }));
    std::thread([&] {
        for (int n = 0; n < 20; ++n) Jobs(silo).start(task("draw"));
    }).join();
    wait_until([&] { return loop.run(), ended == 20; });
}

struct Probe {
    int frames = 0, height = 0;
    std::optional<int> rate;
    static auto fields() {
        return quark::fields(quark::field("frames", &Probe::frames).required(), quark::field("height", &Probe::height), quark::field("rate", &Probe::rate));
    }
};

static std::string shaped(std::string_view shape, std::string_view json) { return quark::detail::Shaped{shape, json}.joined(); }

static void a_value_with_a_shape_does_not_fit_a_struct_that_lacks_one_of_its_fields() {
    const auto decode = [](const std::string &json) {
        std::tuple<std::vector<Probe>> arguments;
        return quark::Json::decode_arguments(json, arguments, nullptr, 0);
    };
    CHECK(fails(decode(R"([[{"frame_count": 240}]])"), QUARK_INVALID_ARGUMENT, "[0].frames: is missing"));
    const std::string renamed = R"([[{"frames": 240, "lines": 1080}]])";
    CHECK(fails(decode(shaped("{}", renamed)), QUARK_INVALID_ARGUMENT, "[0].lines: is no field"));
    CHECK(fails(decode(shaped(R"({"defaults":{"lines":720}})", renamed)), QUARK_INVALID_ARGUMENT, "[0].lines: is no field"));
    CHECK(decode(renamed) && decode(shaped(R"({"defaults":{"lines":1080}})", renamed)) && decode(shaped(R"({"forced":true})", renamed)));
    CHECK(decode(shaped("{}", R"([[{"frames": 240, "lines": null, "$quark": {}}]])")));
}

static void a_state_keeps_its_unknown_fields_unless_one_was_renamed() {
    std::map<std::string, Probe> probes;
    quark::Json::Rest rest;
    const std::string renamed = R"({"a":{"frames":1,"lines":720}})";
    CHECK(fails(quark::Json::decode_state(shaped("{}", renamed), probes, rest), QUARK_HANDLER_FAILED, R"(unknown field "lines" and lacks the field "height")"));
    CHECK(quark::Json::decode_state(renamed, probes, rest));
    probes["a"].frames = 2;
    const std::string kept = quark::Json::encode_state(probes, rest).value();
    CHECK(kept.find(R"({"carried":["lines"]})") != kept.npos && kept.find(R"("lines":720})") != kept.npos);
    probes.clear();
    CHECK(quark::Json::encode_state(probes, rest));
    probes["a"].frames = 2;
    CHECK(quark::Json::encode_state(probes, rest).value().find("lines") == kept.npos);
}

static void an_event_loop_starts_notifies_and_sends_without_a_worker_and_without_blocking() {
    quark::Loop loop;
    int ended = 0, handled = 0;
    quark::Config config = config_in("gateway");
    config.loop(loop).handler_for("Echo", [&](quark::Request &request) { ++handled, request.reply("tea"); });
    const quark::Silo gateway(config);
    std::string id;
    Jobs(gateway).start_then(task("draw"), [&](quark::Result<std::string> started) { id = started.value(), ++ended; });
    Jobs(gateway).start_with_then(task("draw"), quark::jobs::Terms().priority(1000), [&](quark::Result<std::string> started) {
        CHECK(fails(started, QUARK_INVALID_ARGUMENT, "priority"));
        ++ended;
    });
    gateway.notify_then("Echo", "1", "m", {}, {}, [&](quark::Result<void> sent) { sent.value(), ++ended; });
    quark::Envelope envelope;
    envelope.set_text(QUARK_ENVELOPE_ACTOR_TYPE, "Echo").set_text(QUARK_ENVELOPE_ACTOR_ID, "1");
    gateway.send_then(envelope, {}, [&](quark::Result<std::optional<quark::Envelope>> response) {
        CHECK(response.value().value().bytes(QUARK_ENVELOPE_RESPONSE_PAYLOAD).str() == "tea");
        ++ended;
    });
    wait_until([&] { return loop.run(), ended == 4 && handled == 2; });
    CHECK(Jobs(gateway).status(id) == "queued");
}

int main() {
    an_event_loop_starts_notifies_and_sends_without_a_worker_and_without_blocking();
    max_state_limits_results_and_steps();
    a_wide_group_leaves_threads_to_other_tasks_and_groups();
    what_tasks_can_do();
    a_parent_is_replayed_only_when_its_group_can_go_on();
    on_an_event_loop_no_task_begins_within_the_step_of_another();
    a_value_with_a_shape_does_not_fit_a_struct_that_lacks_one_of_its_fields();
    a_state_keeps_its_unknown_fields_unless_one_was_renamed();
    return 0;
}
