// Steps side by side in C++: in groups, and on threads of the program.
#include <signal.h>

#include <atomic>
#include <future>
#include <iostream>
#include <quark_json.hpp>

#include "check.hpp"

using namespace std::chrono_literals;
namespace steps = quark::steps;
using quark::jobs::Jobs;
using steps::Step;

static std::atomic<int> arrived, fresh_lines, winners, refunded;
static std::mutex encoder;

struct Video;
using Job = quark::Beside<Video>;

struct Video : quark::Actor<bool, quark::Json> {
    static constexpr const char *type_name = "Video";
    static auto methods() { return quark::methods(quark::job("run", &Video::run), quark::job("twice", &Video::twice), quark::method("add", &Video::add), quark::method("refund", &Video::refund)); }

    void mark() { state() = true; }
    void unlisted(int) {}
    void refund(int amount) { refunded += amount; }
    int add(int one, std::optional<int> other) { return one + other.value_or(10); }
    static int twice(Job, int number) { return 2 * number; }
    static void run(Job job, std::string what);
};

struct Napper : quark::Actor<quark::NoState, quark::Json> {
    static constexpr const char *type_name = "Napper";
    static auto methods() { return quark::methods(quark::job("nap", &Napper::nap), quark::job("blocks", &Napper::blocks)); }
    static inline int runs = 0;

    /// With a thread of its own, it would keep that for so short a wait, and run once.
    static void nap(quark::Beside<Napper> job) { ++runs, steps::sleep(job, "nap", 2s); }
    static bool blocks(quark::Beside<Napper>) {
        sigset_t signals;
        return pthread_sigmask(SIG_BLOCK, nullptr, &signals), sigismember(&signals, SIGUSR1) == 1;
    }
};

static const quark::Retry quick = quark::Retry().attempts(2).pauses(1ms, 1ms);

static void all(const Job &job) {
    steps::StepGroup group(job);
    int written[2] = {};
    // Each waits for the other, so they must run at once.
    const auto meet = [&](int n) { return ++arrived, wait_until([] { return arrived >= 2; }), written[n] = n + 1, job.operation().id(); };
    const auto one = group.step("one", [&] { return meet(0); });
    const auto other = group.step(Step("other").limit(steps::Limit("a").at_once(1).also(steps::Limit("b").rate(9, 1h).cost(5))), [&] { return meet(1); });
    const auto child = group.child_step<int>("child", quark::Json::letter("Video", "child", "twice", 21));
    const auto sum = group.call_step<Video>("sum", "adder", &Video::add, 1);
    const auto ready = group.until("ready", [](bool is_ready) { return is_ready; });
    group.turn_step("mark", &Video::mark), group.sleep("nap", 50ms);
    CHECK(fails(one.try_get(), QUARK_INVALID_ARGUMENT, "wait for its group"));
    group.wait_all();
    CHECK(one.get() != other.get() && child.get() == 42 && sum.get() == 11 && ready.get() && written[0] <= 1);
}

static void never_waits(const Job &job) {
    bool has_thrown = false;
    try {
        steps::StepGroup(job).sleep("forgotten", 1s);
    } catch (const std::logic_error &) {
        has_thrown = true;
    }
    CHECK(has_thrown);
}

static void review(const Job &job) {
    steps::StepGroup group(job);
    group.sleep("deadline", 4min), group.sleep("later", 5min);
    group.signal("approved");
    const std::size_t winner = group.wait_first("review");
    winners += static_cast<int>(winner) + 10;
}

static int raced;

/// For ThreadSanitizer to find.
static void race(const Job &job) {
    steps::StepGroup group(job);
    const int both = arrived + 2;
    for (const char *name : {"one", "other"}) group.step(name, [&] { ++arrived, wait_until([&] { return arrived >= both; }), ++raced; });
    group.wait_all();
}

static void first(const Job &job) {
    steps::StepGroup group(job);
    const auto approved = group.signal("approved");
    const auto quote = group.step("quote", [] { return 7; });
    CHECK(group.wait_first("race") == 1 && quote.get() == 7 && !approved.has_result());
    fresh_lines += !job.is_replaying();
    group.sleep("nap", 50ms), group.wait_all();
    CHECK(fails(group.try_wait_first("nobody"), QUARK_INVALID_ARGUMENT, "count=0"));
    CHECK(fails(group.try_race("empty"), QUARK_INVALID_ARGUMENT, "at least one branch"));
}

static void caught_refusal(const Job &job) {
    steps::StepGroup group(job);
    group.sleep("embargo", 30 * 24h), group.step("scan", [] { throw quark::Error::refusal("a virus"); });
    const quark::Result<void> ended = group.try_wait_all();
    if (!ended && ended.error().code() == QUARK_CANCELLED) throw ended.error();
    CHECK(fails(ended, QUARK_HANDLER_FAILED, "a virus"));
    group.sleep("nap", 50ms), group.wait_all();
}

/// Far more steps than threads, of which the first ends the group.
static void wide(const Job &job, bool is_race) {
    std::atomic<int> begun = 0;
    steps::StepGroup group(job);
    for (int n = 0; n < 300; ++n) {
        group.step(std::to_string(n), [&] {
            if (begun++ > 0) return std::this_thread::sleep_for(100ms);
            if (!is_race) throw quark::Error::refusal("bad r\xe9sum\xe9");
        });
    }
    CHECK(is_race ? group.try_wait_first("race").has_value() : fails(group.try_wait_all(), QUARK_HANDLER_FAILED, "bad r\ufffdsum\ufffd"));
    CHECK(begun < 300);
}

static void obeys_its_timeout(const Job &job) {
    const Step flash = Step("flash").timeout(50ms).retry(quick).undo(quark::letter<Video>("1", &Video::add, 1, 2));
    CHECK(fails(steps::try_step(job, flash, [&] { wait_until([&] { return job.is_cancelled(); }); }), QUARK_HANDLER_FAILED, "TimeoutError"));
}

static void limits_add_up(const Job &job) {
    std::atomic<int> running = 0;
    steps::StepGroup group(job);
    for (const char *name : {"one", "other"}) {
        group.step(Step(name).limit(steps::Limit("licence").at_once(1)).limit(steps::Limit("cores").at_once(8)), [&] {
            CHECK(++running == 1);
            std::this_thread::sleep_for(100ms), --running;
        });
    }
    group.wait_all();
}

static void a_second_undo_replaces_the_first(const Job &job) {
    const auto undo = [](int amount) { return quark::letter<Video>("1", &Video::refund, amount); };
    steps::step(job, Step("pay").undo_with<int>(undo).undo(undo(20)), [] { return 1; });
    steps::step(job, "ship", [] { throw quark::Error::refusal("sold out"); });
}

static void between_steps(const Job &job) {
    auto branch = std::async(std::launch::async, [&] {
        steps::step(job, "fetch", [] {}), std::this_thread::sleep_for(200ms), steps::turn_step(job, "mark", &Video::mark);
    });
    steps::until(job, "ready", [](bool is_ready) { return is_ready; }), branch.get();
}

static void refusal_beside_a_thread(const Job &job) {
    auto embargo = std::async(std::launch::async, [&] { steps::sleep(job, "embargo", 30 * 24h); });
    steps::step(job, "scan", [] { throw quark::Error::refusal("a virus"); });
}

/// The first run is suspended in its long handler, because that looks the same from outside. The second must come through.
static void caught_beside_a_thread(const Job &job) {
    auto approval = std::async(std::launch::async, [&] { steps::until(job, "ready", [](bool is_ready) { return is_ready; }); });
    if (!steps::try_step(job, "scan", [] { throw quark::Error::refusal("a virus"); })) std::this_thread::sleep_for(1500ms);
    steps::turn_step(job, "mark", &Video::mark), approval.get();
}

static void helpers(const Job &job) {
    steps::step(job, Step("package").retry(quick), [&] {
        const quark::Context context = quark::Context::current();
        auto audio = std::async(std::launch::async, [&] { context.run([&] { steps::step(job, "audio", [] {}); }); });
        steps::step(job, "picture", [] {}), audio.get();
        CHECK(std::async(std::launch::async, [&] { return job.operation().id(); }).get() == steps::current_step(job)->id);
        if (steps::current_step(job)->attempt == 1) throw std::runtime_error("busy");
    });
}

/// Returns a function that ends only when it is told to.
static auto solver(const Job &job) {
    return [&job] { return ++arrived, wait_until([&] { return job.is_cancelled(); }), 5; };
}

static void is_told_that_it_is_not_needed(const Job &job, bool is_race) {
    const int before = arrived;
    steps::StepGroup group(job);
    group.step("solve", solver(job));
    group.step("other", [&] {
        wait_until([&] { return arrived > before; });
        if (!is_race) throw quark::Error::refusal("bad mesh");
    });
    CHECK(is_race ? group.wait_first("race") == 1 : fails(group.try_wait_all(), QUARK_HANDLER_FAILED, "bad mesh"));
}

/// More steps with an undo than threads. Those that have not begun when the job is cancelled never do.
static void many_undos(const Job &job) {
    steps::StepGroup group(job);
    for (int n = 0; n < 300; ++n) group.step(Step(std::to_string(n)).undo(quark::letter<Video>("1", &Video::refund, 1)), solver(job));
    group.wait_all();
}

void Video::run(Job job, std::string what) {
    if (what == "all") all(job);
    if (what == "first") first(job);
    if (what == "race") race(job);
    if (what == "never waits") never_waits(job);
    if (what == "review") review(job);
    if (what == "caught") caught_refusal(job);
    if (what == "between") between_steps(job);
    if (what == "wide" || what == "wide race") wide(job, what == "wide race");
    if (what == "twice") limits_add_up(job);
    if (what == "two undos") a_second_undo_replaces_the_first(job);
    if (what == "obeys") obeys_its_timeout(job);
    if (what == "refusal") refusal_beside_a_thread(job);
    if (what == "caught beside") caught_beside_a_thread(job);
    if (what == "helpers") helpers(job);
    if (what == "loses" || what == "beside a refusal") is_told_that_it_is_not_needed(job, what == "loses");
    if (what == "many undos") many_undos(job);
    if (what == "for ever") steps::sleep(job, "long", std::chrono::hours::max());
    if (what == "threads") std::async(std::launch::async, [&] { steps::sleep(job, "nap", 300ms); }).get();
    if (what == "lock") std::scoped_lock{encoder}, steps::step(job, Step("a").retry(quick), [&] { job.operation().attempt() > 1 ? void() : throw std::runtime_error("busy"); });
    if (what == "undo") steps::step(job, Step("pay").undo_with<int>([](int n) { return quark::letter<Video>("1", &Video::unlisted, n); }), [] { return 7; });
    if (what.rfind("Video:", 0) == 0) ++arrived, Jobs(job.own_silo()).result(what);
}

/// The job's own thread only waits for the other. The clock stands still, so no long rest of the job can end that.
static void a_refusal_beside_a_waiting_thread_ends_the_job() {
    quark::TestNetwork network = quark::TestNetwork::create("embargo", 1min).value();
    quark::Config config("a");
    quark::Silo silo(quark::add_actor<Video>(config.membership(network.url()).storage(network.url())));
    const std::string refused = Jobs(silo).start(quark::letter<Video>("1", &Video::run, "refusal"));
    CHECK(fails(Jobs(silo).try_result(refused), QUARK_HANDLER_FAILED, "a virus"));
}

static void jobs_do_not_block_an_event_loop() {
    quark::Loop loop;
    quark::Config config("b");
    quark::Silo silo(quark::add_actor<Napper>(config.membership("memory://loop").storage("memory://loop").loop(loop)));
    quark::enqueue_then(silo, quark::letter<Napper>("1", &Napper::nap), [](quark::Result<void>) {});
    wait_until([&] { return loop.run(), Napper::runs == 2; });
}

/// The system shows the signals of a thread that is in `sigwait` as unblocked.
static void callbacks_block_what_the_main_thread_waits_for(const Jobs &jobs) {
    sigset_t signals;
    sigemptyset(&signals), sigaddset(&signals, SIGUSR1), pthread_sigmask(SIG_BLOCK, &signals, nullptr);
    std::thread asker([&, main = pthread_self()] {
        std::this_thread::sleep_for(300ms);
        CHECK(jobs.result<bool>(jobs.start(quark::letter<Napper>("1", &Napper::blocks), {})));
        pthread_kill(main, SIGUSR1);
    });
    int number = 0;
    sigwait(&signals, &number), asker.join();
}

/// The signal of one job comes in time, but its silo returns only after the deadline.
static void the_earliest_wins_a_race_after_an_outage() {
    quark::TestNetwork network = quark::TestNetwork::create("outage", 1min).value();
    const auto config = [&](const char *id) { return std::move(quark::Config(id).membership(network.url()).storage(network.url())); };
    quark::Config of_first = config("first"), of_other = config("other"), of_second = config("second");
    quark::Silo other(quark::add_actor<Napper>(of_other)), first(quark::add_actor<Video>(of_first));
    const Jobs jobs(other);
    const std::string approved = jobs.start(quark::letter<Video>("approved", &Video::run, "review"));
    const std::string ignored = jobs.start(quark::letter<Video>("ignored", &Video::run, "review"));
    network.advance(1min).value();
    CHECK(jobs.status(approved) == "waiting" && jobs.status(ignored) == "waiting");
    first.stop();
    jobs.signal(approved, "approved");
    network.advance(6min).value();
    quark::Silo second(quark::add_actor<Video>(of_second));
    jobs.result(approved), jobs.result(ignored);
    CHECK(winners == 12 + 10);
    second.stop(), other.stop();
}

/// With an argument, only the groups run. The library is not instrumented, so the thread sanitizer can check only those.
int main(int argc, char **) {
    quark::Config config("a");
    quark::ActorOptions options;
    options.max_jobs = 4;
    quark::Silo silo(quark::add_actor<Napper>(quark::add_actor<Video>(config.membership("memory://media").storage("memory://media"), options)));
    const Jobs jobs(silo);
    auto begin = [&, number = 0](const std::string &what) mutable { return jobs.start(quark::letter<Video>(std::to_string(++number), &Video::run, what)); };
    for (const char *what : {"all", "first", "caught"}) jobs.result(begin(what));
    CHECK(fresh_lines == 1);
    if (argc > 1) {
        silo.stop();
        std::cerr << "a race on purpose" << std::endl;
        quark::Config other("b");
        quark::Silo racing(quark::add_actor<Video>(other.membership("memory://race").storage("memory://race")));
        Jobs(racing).result(Jobs(racing).start(quark::letter<Video>("1", &Video::run, "race")));
        return racing.stop(), 0;
    }

    for (const char *what : {"between", "caught beside", "helpers", "never waits", "wide", "wide race", "twice", "obeys", "loses", "beside a refusal"}) jobs.result(begin(what));
    CHECK(fails(jobs.try_result(begin("undo")), QUARK_HANDLER_FAILED, "does not list"));
    CHECK(fails(jobs.try_result(begin("two undos")), QUARK_HANDLER_FAILED, "sold out"));
    wait_until([] { return refunded > 0; });
    CHECK(refunded == 20);

    arrived = refunded = 0;
    const std::string renders = begin("many undos");
    wait_until([] { return arrived > 0; });
    jobs.cancel(renders);
    CHECK(quark::jobs::status_of(jobs.try_result(renders).error()) == "cancelled" && arrived < 300);
    wait_until([] { return refunded == arrived; });

    std::atomic<int> ended = 0;
    for (int n = 0; n < 24; ++n) jobs.result_then(begin(n % 2 ? "threads" : "lock"), [&](quark::Result<void> result) { ended += result.has_value(); });
    wait_until([&] { return ended == 24; });

    const int before = arrived;
    const std::string sleeper = begin("for ever"), waiter = begin(sleeper);
    wait_until([&] { return arrived > before; });
    jobs.cancel(waiter);
    CHECK(quark::jobs::status_of(jobs.try_result(waiter, 10s).error()) == "cancelled");

    a_refusal_beside_a_waiting_thread_ends_the_job();
    callbacks_block_what_the_main_thread_waits_for(jobs);
    jobs_do_not_block_an_event_loop();
    the_earliest_wins_a_race_after_an_outage();
    silo.stop();
    CHECK(fails(Jobs(silo).try_status(sleeper), QUARK_NOT_RUNNING, "is not running"));
    return 0;
}
