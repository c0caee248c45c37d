// Steps and waits in C++.
#include <atomic>
#include <cmath>
#include <mutex>
#include <quark_json.hpp>

#include "check.hpp"

using namespace std::chrono_literals;
namespace steps = quark::steps;
using steps::Step;
using steps::StepFailed;

static constexpr auto day = 24h;
static std::atomic<int> finished;
static std::mutex lock;
/// The name and the attempt of each function that has run, and the warnings.
static std::string ran, warnings;

static std::string taken(std::string &text) { return std::scoped_lock{lock}, std::exchange(text, ""); }

struct Facts {
    std::optional<std::string> approver;
    std::string story;

    static auto fields() { return quark::fields(quark::field("approver", &Facts::approver), quark::field("story", &Facts::story)); }
};

struct OutOfStock {
    static constexpr const char *type_name = "OutOfStock";
    int left = 0;

    static auto fields() { return quark::fields(quark::field("left", &OutOfStock::left)); }
};

/// Has plain bytes, which are no JSON.
struct Stock : quark::Actor<std::string> {
    static constexpr const char *type_name = "Stock";
    static auto methods() { return quark::methods(quark::method("take", &Stock::take), quark::job("count", &Stock::count)); }

    std::string take(std::string item) { return state() += item; }
    static void count(quark::Beside<Stock> job) {
        CHECK(steps::turn_step(job, "count", [](Stock &stock) { return stock.state().size(); }) == 3);
        ++finished;
    }
};

class Order : public quark::Actor<Facts, quark::Json> {
public:
    static constexpr const char *type_name = "Order";
    static auto methods() {
        return quark::methods(quark::job("fulfil", &Order::fulfil), quark::job("err", &Order::err), quark::job("retyped", &Order::retyped),
                              quark::method("approve", &Order::approve), quark::method("tell", &Order::tell),
                              quark::interleaved("peek", &Order::peek));
    }

    static void fulfil(quark::Beside<Order> job) {
        CHECK(!steps::current_step(job));
        CHECK(steps::call_step<Stock>(job, "reserve", "tea", &Stock::take, "tea") == "tea");
        CHECK(steps::call_step<std::string>(job, "note", quark::Letter("Order", "diary", "tell", R"(["a"])")) == "a");
        const std::string verdict = steps::step(job, "agent", [&] {
            const int risk = steps::step(job, "judge", [&] { return work(job, 1); });
            const auto approver = steps::until(job, Step("approved").timeout(3 * day), [](const Facts &facts) { return facts.approver; });
            return std::to_string(risk) + approver.value_or("nobody");
        });
        const bool is_told = steps::until(job, Step("told").timeout(day), [](const Facts &facts) { return !facts.story.empty(); });
        const StepFailed failed = *StepFailed::of(error_of(steps::try_step(job, Step("charge").retry(quark::Retry().attempts(2)), [&] { work(job, 9); })));
        CHECK(!is_told && failed.step == "charge" && failed.exception_type == "Busy");
        const quark::Error refused = error_of(steps::try_turn_step(job, "more", [](Order &order) {
            order.tell("lost"), note(*steps::current_step(order));
            throw quark::refusal(OutOfStock{2});
        }));
        CHECK(!StepFailed::of(refused) && quark::refusal_of<OutOfStock>(refused)->left == 2);
        steps::turn_step(job, "paid", &Order::tell, verdict + ", " + failed.exception_text);
        steps::sleep(job, "cooling off", 14 * day);
        steps::sleep_until(job, "long ago", std::chrono::system_clock::time_point());
        steps::turn_step(job, "closed", &Order::tell, ", closed");
    }

    static void err(quark::Beside<Order> job) {
        const auto nothing = [] {};
        CHECK(fails(steps::try_step(job, std::string("a\0b", 3), nothing), QUARK_INVALID_ARGUMENT, "name="));
        CHECK(fails(steps::try_step(job, Step("a").retry(quark::Retry().attempts(0)), nothing), QUARK_INVALID_ARGUMENT, "attempts=0"));
        CHECK(fails(steps::try_step(job, "nan", [] { return NAN; }), QUARK_HANDLER_FAILED, "cannot be stored"));
        CHECK(fails(steps::try_turn_step(job, "nan in a turn", [](Order &) { return NAN; }), QUARK_HANDLER_FAILED, "cannot be stored"));
        CHECK(fails(steps::try_until(job, "nan at last", [](const Facts &) { return std::optional(NAN); }), QUARK_HANDLER_FAILED, "cannot be stored"));
        steps::turn_step(job, "turn", [&](Order &) { CHECK(fails(steps::try_sleep(job, "inner", 0s), QUARK_INVALID_ARGUMENT, "within a turn")); });
        // The type never repeats a `logic_error`. The policy of a step adds to that.
        const auto fatal = [] { throw std::logic_error("fatal"); };
        CHECK(fails(steps::try_step(job, "of the type", fatal), QUARK_HANDLER_FAILED, "fatal"));
        const quark::Retry own = quark::Retry().pauses(1ms, 1ms).never<std::range_error>();
        CHECK(fails(steps::try_step(job, Step("of both").retry(own), fatal), QUARK_HANDLER_FAILED, "fatal"));
        const auto second = [&](Order &order) { quark::Operation(order).attempt() == 1 ? throw std::runtime_error("first") : throw std::range_error("second"); };
        CHECK(fails(steps::try_turn_step(job, Step("its own").retry(own), second), QUARK_HANDLER_FAILED, "second"));
        const auto slow = [&] { wait_until([&] { return job.is_cancelled(); }); };
        CHECK(fails(steps::try_step(job, Step("slow").timeout(5ms).retry(own.attempts(1)), slow), QUARK_HANDLER_FAILED, "TimeoutError"));
        steps::step(job, "with a turn", [&] {
            CHECK(job.in_turn([](Order &order) { return quark::Operation(order).id(); }) == job.operation().id());
        });
        job.in_turn(&Order::tell, "outside of steps");
        ++finished;
        steps::sleep(job, "warned", day);
    }

    /// As after a deploy that has changed the type of a result, and after its rollback.
    static void retyped(quark::Beside<Order> job) {
        static std::atomic<int> runs;
        if (++runs == 1) steps::step(job, "a", [] { return std::string("text"); });
        if (runs == 2) {
            CHECK(fails(steps::try_step(job, "a", [] { return 1; }), QUARK_CANCELLED, "cancelled"));
            return;
        }
        CHECK(steps::step(job, "a", [] { return std::string(); }) == "text");
        ++finished;
    }

    static void peek(quark::Beside<Order> beside) { steps::sleep(beside, "nap", 1s); }
    void approve(std::string name) { state().approver = std::move(name); }
    std::string tell(std::string more) { return state().story += more; }

private:
    /// Returns the stored error of a step, and passes on that of the run.
    static quark::Error error_of(const quark::Result<void> &result) {
        CHECK(!result);
        return result.error().code() == QUARK_HANDLER_FAILED ? result.error() : throw result.error();
    }

    static void note(const steps::CurrentStep &step) { std::scoped_lock{lock}, ran += step.name + std::to_string(step.attempt) + ' '; }

    /// Fails this often first.
    static int work(const quark::Beside<Order> &job, std::uint32_t failures) {
        const steps::CurrentStep step = *steps::current_step(job);
        CHECK(step.id == job.operation().id());
        note(step);
        return step.attempt > failures ? static_cast<int>(step.attempt) : throw std::runtime_error("Busy: try again");
    }
};

static void orders_go_on_where_they_were(quark::TestNetwork network, bool restarts) {
    quark::Config config("a");
    quark::ActorOptions options;
    options.retry_policy = quark::Retry().never<std::logic_error>();
    quark::Silo silo(quark::add_actor<Stock>(quark::add_actor<Order>(config.membership(network.url()).storage(network.url()), options)));
    const auto pass = [&](std::chrono::hours time) { quark::settle(silo, 10min), network.advance(time).value(), quark::settle(silo, 10min); };
    const quark::ActorRef<Order> order(silo, "7");
    quark::enqueue(silo, quark::letter<Order>("7", &Order::fulfil));
    pass(2 * day);
    if (restarts) order.call(&Order::approve, "ann");
    pass(13 * day);
    const std::string story = restarts ? "2ann, try again" : "2nobody, try again";
    CHECK(order.call(&Order::tell, "") == story);
    pass(4 * day);
    CHECK(order.call(&Order::tell, "") == story + ", closed");
    CHECK(taken(ran) == "agent/judge1 agent/judge2 charge1 charge2 more1 ");
    CHECK(fails(order.try_call(&Order::peek), QUARK_HANDLER_FAILED, "only in a job"));

    finished = 0;
    quark::enqueue(silo, quark::letter<Stock>("tea", &Stock::count));
    const quark::jobs::Jobs jobs(silo);
    const std::string job = jobs.start(quark::letter<Order>("8", restarts ? &Order::retyped : &Order::err));
    if (restarts) {
        wait_until([&] { return jobs.try_describe(job).value().find("a rollback or a fix") != std::string::npos; });
        jobs.signal(job, "try again");
    }
    wait_until([] { return finished == 2; });
    if (!restarts) wait_until([] { return taken(warnings).find("steps.cpp:") != std::string::npos; });
}

int main() {
    quark::log_to([](std::int32_t, std::string_view, std::string_view text) { std::scoped_lock{lock}, warnings += text; }, QUARK_LOG_WARN);
    orders_go_on_where_they_were(quark::TestNetwork::create("orders", 1min).value(), false);
    orders_go_on_where_they_were(quark::TestNetwork::restarting_jobs("restarts", 1min).value(), true);
    quark_set_log_callback(nullptr, nullptr, nullptr, 0);
    return 0;
}
