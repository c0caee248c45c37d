// Results, children, undos and limits in C++, and through it in C.
#include <atomic>
#include <quark_json.hpp>

#include "check.hpp"

using namespace std::chrono_literals;
namespace steps = quark::steps;
using quark::jobs::Jobs;
using steps::Step;

static std::atomic<int> running, most_running;

struct Stock : quark::Actor<std::string, quark::Json> {
    static constexpr const char *type_name = "Stock";
    static auto methods() { return quark::methods(quark::method("tell", &Stock::tell), quark::job("pack", &Stock::pack)); }

    std::string tell(std::string more) { return state() += more; }
    static int pack(quark::Beside<Stock>, int count) { return count + 1; }
};

struct Order : quark::Actor<std::string, quark::Json> {
    static constexpr const char *type_name = "Order";
    static auto methods() {
        return quark::methods(quark::job("fulfil", &Order::fulfil), quark::job("limited", &Order::limited), quark::job("hurry", &Order::hurry),
                              quark::method("tell", &Order::tell), quark::method("on_job_end", &Order::on_job_end), quark::method("forget", &Order::forget));
    }

    static int fulfil(quark::Beside<Order> job, std::string how) {
        const auto tell = [&](const std::string &text) { return quark::letter<Stock>(how, &Stock::tell, text); };
        steps::call_step<Stock>(job, Step("reserve").undo(tell("returned ")), how, &Stock::tell, "taken ");
        steps::step(job, Step("pay").undo_with<int>([&](int price) { return tell("refunded " + std::to_string(price) + ' '); }), [] { return 7; });
        steps::turn_step(job, Step("note").undo_with<std::string>([&](std::string note) { return tell("not " + note); }), &Order::tell, "noted ");
        const auto unpack = Step("pack").undo_with<int>([&](int count) { return tell("unpacked " + std::to_string(count) + ' '); });
        const int packed = steps::child_step<int>(job, unpack, quark::letter<Stock>("parcel", &Stock::pack, 2));
        if (how == "refused") throw quark::Error::refusal("no");
        if (how == "cancelled") steps::sleep(job, "night", 24h);
        return packed;
    }

    static void limited(quark::Beside<Order> job) {
        steps::step(job, Step("work").limit(steps::Limit("one").at_once(1).key("east")), [] {
            most_running = std::max(most_running.load(), ++running);
            std::this_thread::sleep_for(20ms);
            --running;
        });
        CHECK(fails(steps::try_step(job, Step("none").limit(steps::Limit("none").at_once(0)), [] {}), QUARK_INVALID_ARGUMENT, "at_once=0"));
    }

    static void hurry(quark::Beside<Order> job) { steps::sleep(job, "night", 24h); }
    std::string tell(std::string more) { return state() += more; }
    void on_job_end(std::string status) { state() += status; }
    void forget() { quark::jobs::forget(*this); }
};

int main() {
    quark::TestNetwork network = quark::TestNetwork::create("sagas", 1min).value();
    quark::Config config("a");
    quark::ActorOptions options;
    options.job_timeouts = {{"hurry", 1h}}, options.keep_jobs = 5h;
    quark::Silo silo(quark::add_actor<Stock>(quark::add_actor<Order>(config.membership(network.url()).storage(network.url()), options)));
    const Jobs jobs(silo);
    const auto start = [&](const char *how) { return jobs.start(quark::letter<Order>(how, &Order::fulfil, how), "key"); };
    const auto story = [&](const char *how) { return quark::settle(silo, 10min), quark::ActorRef<Stock>(silo, how).call(&Stock::tell, ""); };
    const std::string undone = "taken unpacked 3 not noted refunded 7 returned ";

    const std::string done = start("done");
    CHECK(jobs.result<int>(done) == 3 && start("done") == done && jobs.last("Order", "done", "fulfil") == done);
    CHECK(story("done") == "taken " && quark::ActorRef<Order>(silo, "done").call(&Order::tell, "") == "noted done");
    CHECK(jobs.describe(done).find(R"("name":"pack","status":"done")") != std::string::npos);
    CHECK(quark::ActorRef<Stock>(silo, "parcel").call(&Stock::pack, 4) == 5);

    const quark::Result<void> refused = jobs.try_result(start("refused"));
    CHECK(fails(refused, QUARK_HANDLER_FAILED, "no") && !quark::jobs::status_of(refused.error()) && story("refused") == undone);

    const std::string cancelled = start("cancelled"), hurried = jobs.start(quark::letter<Order>("late", &Order::hurry));
    quark::settle(silo, 10min), network.advance(2h).value();
    CHECK(jobs.status(cancelled) == "waiting" && jobs.status(hurried) == "cancelled");
    jobs.cancel(cancelled);
    CHECK(quark::jobs::status_of(jobs.try_result(cancelled).error()) == "cancelled" && story("cancelled") == undone);
    int count = 0;
    jobs.list("Order", [&](std::string_view) { return ++count > 0; }, "cancelled");
    CHECK(count == 2);

    std::vector<std::string> limited;
    for (const char *id : {"1", "2", "3"}) limited.push_back(jobs.start(quark::letter<Order>(id, &Order::limited)));
    for (const std::string &id : limited) jobs.result(id);
    CHECK(most_running == 1);

    quark::ActorRef<Order>(silo, "cancelled").call(&Order::forget);
    CHECK(fails(jobs.try_status(cancelled), QUARK_INVALID_ARGUMENT, "no such job") && jobs.status(done) == "done");
    network.advance(4h).value();
    CHECK(fails(jobs.try_status(done), QUARK_INVALID_ARGUMENT, "no such job") && fails(jobs.try_cancel("7"), QUARK_INVALID_ARGUMENT, "is no id"));
    return 0;
}
