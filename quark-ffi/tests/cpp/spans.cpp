// Spans of calls, handlers and actors, recorded by a tracer of the program.
#include <algorithm>
#include <atomic>
#include <iostream>
#include <mutex>
#include <quark_actors.hpp>

#include "check.hpp"

static std::mutex lock;
static std::vector<std::string> ended;
static std::atomic<unsigned> last_id{0};
static thread_local unsigned current = 0;

class Recorded : public quark::Span {
public:
    Recorded(std::string start) : start_(std::move(start)), id_(++last_id) {}

    std::string traceparent() const override {
        char text[56];
        std::snprintf(text, sizeof text, "00-0af7651916cd43dd8448eb211c80319c-%016x-01", id_);
        return text;
    }
    void run(const std::function<void()> &handler) override {
        const unsigned before = std::exchange(current, id_);
        handler();
        current = before;
    }
    void end(const quark::Error *error) override {
        const std::lock_guard<std::mutex> guard(lock);
        ended.push_back(start_ + " " + std::to_string(id_) + (error == nullptr ? "" : " " + std::string(error->name())));
    }

private:
    std::string start_;
    unsigned id_;
};

class Recorder : public quark::Tracer {
public:
    std::unique_ptr<quark::Span> begin(const quark::SpanStart &start) override {
        const unsigned parent = start.traceparent.empty() ? current : std::stoul(std::string(start.traceparent.substr(36, 16)), nullptr, 16);
        return std::make_unique<Recorded>(std::to_string(parent) + (start.is_request ? " request " : " call ") + std::string(start.method));
    }
    std::unique_ptr<quark::Span> begin_step(const quark::SpanStart &job, std::string_view step, std::uint32_t attempt) override {
        const unsigned parent = std::stoul(std::string(job.traceparent.substr(36, 16)), nullptr, 16);
        return std::make_unique<Recorded>(std::to_string(parent) + " step " + std::string(step) + " #" + std::to_string(attempt));
    }
};

static const quark::Silo *started = nullptr;
static std::optional<quark::Context> kept;

class Echo : public quark::Actor<std::string> {
public:
    static constexpr const char *type_name = "Echo";
    static auto methods() {
        return quark::methods(quark::method("say", &Echo::say), quark::method("ask", &Echo::ask), quark::interleaved("relay", &Echo::relay));
    }

    std::string say(std::string text) const { return text; }
    quark::Result<std::string> ask(std::string to) {
        return quark::ActorRef<Echo>(*started, to).try_call(&Echo::say, "hello");
    }
    static std::string relay(const std::string &, std::string text) {
        (void)started->try_call("Any", "1", "say");
        throw std::runtime_error(text);
    }
};

class Order : public quark::Actor<std::string> {
public:
    static constexpr const char *type_name = "Order";
    static auto methods() { return quark::methods(quark::job("buy", &Order::buy)); }

    static void buy(const quark::Beside<Order> &job) {
        namespace steps = quark::steps;
        const std::chrono::milliseconds soon(1);
        steps::step(job, steps::Step("charge").retry(quark::Retry().pauses(soon, soon)), [&] {
            if (steps::current_step(job)->attempt == 1) throw std::runtime_error("busy");
            (void)started->try_call("Any", "1", "say");
        });
        steps::turn_step(job, "close", [](Order &) {});
    }
};

static void check_spans(std::vector<std::string> wanted) {
    wait_until([&] {
        const std::lock_guard<std::mutex> guard(lock);
        return ended.size() >= wanted.size();
    });
    const std::lock_guard<std::mutex> guard(lock);
    std::sort(ended.begin(), ended.end());
    if (ended != wanted) {
        for (const std::string &span : ended) std::cerr << span << '\n';
    }
    CHECK(ended == wanted);
    ended.clear();
}

int main() {
    quark::trace_with(std::make_shared<Recorder>());
    quark::Config config("a");
    config.membership("memory://spans").storage("memory://spans").handler([](quark::Request &request) -> quark::Result<std::string> {
        if (request.method() == "fail") return quark::Error(QUARK_HANDLER_FAILED, "as asked");
        if (request.method() == "keep") kept = quark::Context::current();
        return std::string(request.payload());
    });
    quark::add_actor<Echo>(config);
    quark::add_actor<Order>(config);
    quark::Result<quark::Silo> silo = quark::Silo::start(config);
    CHECK(silo);
    started = &*silo;

    CHECK(silo->try_call("Any", "1", "say", "hello"));
    check_spans({"0 call say 1", "1 request say 2"});
    CHECK(!silo->try_call("Any", "1", "fail"));
    check_spans({"0 call fail 3 HANDLER_FAILED", "3 request fail 4 HANDLER_FAILED"});
    CHECK(silo->try_notify("Any", "1", "say"));
    check_spans({"0 call say 5", "5 request say 6"});
    // The actor's call belongs to the span of its request.
    CHECK(*quark::ActorRef<Echo>(*silo, "ann").try_call(&Echo::ask, "bob") == "hello");
    check_spans({"0 call ask 7", "7 request ask 8", "8 call say 9", "9 request say 10"});
    // A later call in a handler's kept context belongs to that handler's span. with_trace() ignores an invalid trace.
    CHECK(silo->try_notify("Any", "1", "keep"));
    check_spans({"0 call keep 11", "11 request keep 12"});
    bool is_thrown = false;
    try {
        kept->with_trace("invalid", "").run([&] { (void)silo->call("Any", "1", "fail"); });
    } catch (const quark::Error &) {
        is_thrown = true;
    }
    CHECK(is_thrown);
    check_spans({"12 call fail 13 HANDLER_FAILED", "13 request fail 14 HANDLER_FAILED"});
    kept.reset();
    // An interleaved method runs in its span too, and its exception fails the span.
    CHECK(!quark::ActorRef<Echo>(*silo, "ann").try_call(&Echo::relay, "broken"));
    check_spans({"0 call relay 15 HANDLER_FAILED", "15 request relay 16 HANDLER_FAILED", "16 call say 17", "17 request say 18"});
    // Each attempt of a step is a span below its job.
    CHECK(silo->try_call("Order", "7", "buy"));
    check_spans({"0 call buy 19", "19 request buy 20", "20 step charge #1 21 HANDLER_FAILED", "20 step charge #2 22", "20 step close #1 25",
                 "22 call say 23", "23 request say 24"});
    CHECK(silo->try_stop());
    return 0;
}
