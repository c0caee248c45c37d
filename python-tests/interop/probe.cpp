// The probe that README.md in this folder describes, in C++.
#include <quark_json.hpp>

#include <cmath>
#include <fstream>
#include <future>
#include <iostream>
#include <set>
#include <sstream>
#include <thread>

using namespace std::chrono_literals;

static std::atomic<long> numbers;

struct Tally {
    long count = 0, token = ++numbers;

    static auto fields() { return quark::fields(quark::field("count", &Tally::count), quark::field("token", &Tally::token)); }
};

struct Declined {
    static constexpr const char *type_name = "Declined";
    long count = 0;

    static auto fields() { return quark::fields(quark::field("count", &Declined::count)); }
};

struct BadPrice {
    static constexpr const char *type_name = "BadPrice";
    double price = NAN;

    static auto fields() { return quark::fields(quark::field("price", &BadPrice::price)); }
};

struct Tree {
    std::vector<Tree> branches;

    static auto fields() { return quark::fields(quark::field("branches", &Tree::branches)); }
};

struct Fatal : std::runtime_error {
    Fatal() : std::runtime_error("broken") {}
};

class Probe : public quark::Actor<Tally, quark::Json> {
public:
    static constexpr const char *type_name = "Probe";
    static auto methods() {
        return quark::methods(quark::method("run", &Probe::run), quark::interleaved("beside", &Probe::beside),
                              quark::interleaved("parts", &Probe::parts), quark::method("on_child_failure", &Probe::on_child_failure),
                              quark::method("_tick", &Probe::tick), quark::method("_fail", &Probe::failing_tick),
                              quark::job("work", &Probe::work), quark::method("_undo", &Probe::undo),
                              quark::method("read", &Probe::read_after), quark::interleaved("peek", &Probe::peek),
                              quark::method("tag", &Probe::tag, "pairs", "fee"), quark::method("nan", &Probe::nan), quark::method("keep", &Probe::keep),
                              quark::method("shut", &Probe::shut), quark::job("shut_job", &Probe::shut_job));
    }
    static auto collections() { return quark::collections(notes, marks, trees); }

private:
    using Outcome = quark::Result<void>;
    using Seen = std::array<long, 3>;
    using Mark = std::pair<std::string, std::uint64_t>;
    using Kept = std::tuple<std::vector<long>, std::vector<std::pair<Mark, long>>, std::optional<long>>;

    static constexpr quark::Log<long> notes{"notes"};
    static constexpr quark::Map<Mark, long> marks{"marks"};
    static constexpr quark::Log<Tree> trees{"trees"};

    void on_activate() override {
        if (id() == "eager") state().count += 10, run("remind note");
    }
    void on_deactivate(quark::EndReason reason) override {
        if (id() == "noting" && reason == quark::EndReason::failed) state().count += 100;
    }
    std::optional<Tally> upgrade(std::uint32_t, quark::BytesView stored) override {
        Tally old;
        quark::Json::decode(stored, old).value();
        return Tally{old.count * 1000, old.token};
    }

    void remind_at(std::chrono::milliseconds since) { remind(&Probe::tick, quark::Schedule::at(std::chrono::system_clock::time_point(since))); }
    void remind_by_cron(std::string word) {
        std::replace(word.begin(), word.end(), ',', ' ');
        remind("_tick", quark::Schedule::cron(word.substr(0, word.find('=')), word.substr(word.find('=') + 1)).name("dates"));
    }

    Seen run(std::string script) {
        std::istringstream words(script);
        for (std::string word; words >> word;) {
            if (word == "add") ++state().count;
            else if (word == "refuse" || word == "variant") throw quark::refusal(Declined{state().count});
            else if (word == "refuse_nan") throw quark::refusal(BadPrice{});
            else if (word == "soon") remind(&Probe::run, 0ms, rest_of(words));
            else if (word == "remind_nan") remind(&Probe::nan, 0ms);
            else if (word == "shut") send(quark::letter<Probe>(id(), &Probe::shut)), send(quark::letter<Probe>(id(), &Probe::shut_job));
            else if (word == "decline") throw quark::Error::refusal("declined");
            else if (word == "time_job") set_timer("work", 1s);
            else if (word == "remind_job") remind(&Probe::work, 0ms, "turn add");
            else if (word.rfind("at=", 0) == 0) remind_at(std::chrono::milliseconds(std::stoll(word.substr(3))));
            else if (word.rfind("cron=", 0) == 0) remind_by_cron(word.substr(5));
            else if (word == "outside") quark::enqueue_then(own_silo(), quark::letter<Probe>("bob", &Probe::run, "add"), [](auto) {});
            else if (word[0] == '?') report(notes.last(*this, 1).try_wait(), word.substr(1));
            else if (word == "save") save();
            else if (word == "timer") set_timer(&Probe::tick, 20ms);
            else if (word == "bad_timer") set_timer(&Probe::failing_tick, 20ms);
            else if (word == "remind") remind(&Probe::tick, 0ms);
            else if (word == "deactivate") deactivate();
            else if (word == "delete") delete_all();
            else if (word == "post") run("send:bob add");
            else if (word == "note") marks.set(*this, {"ü", notes.append(*this, state().count)}, state().count);
            else if (word == "forget") marks.remove(*this, {"ü", notes.positions(*this).start}), notes.trim(*this, notes.positions(*this).start + 1);
            else if (word == "wipe") marks.clear(*this);
            else if (word == "cancel") quark::cancel_jobs(*this);
            else if (word.rfind("send:", 0) == 0) send(quark::letter<Probe>(word.substr(5), &Probe::run, rest_of(words)));
            else if (word.rfind("job:", 0) == 0) send(quark::letter<Probe>(word.substr(4), &Probe::work, rest_of(words)));
            else follow(own_silo(), quark::Operation(*this), word, words);
        }
        return {state().count, state().token, number_};
    }

    static Seen beside(quark::Beside<Probe> probe, std::string script) {
        std::istringstream words(script);
        for (std::string word, outcomes; words >> word;) {
            if (word == "turn") probe.in_turn(&Probe::run, rest_of(words));
            else if (word[0] == '@') outcomes += outcome_of(probe, word) + ' ';
            else if (word[0] == '>') std::ofstream(word.substr(1)) << outcomes;
            else if (word == "nest") probe.in_turn([&](Probe &) { probe.in_turn([](Probe &) {}); });
            else if (word == "spawn") spawn(probe, rest_of(words));
            else if (word == "last") probe.in_last_turn(&Probe::run, rest_of(words)), throw std::runtime_error("broken");
            else follow(probe.own_silo(), probe.operation(), word, words);
        }
        return {probe.state().count, probe.state().token, 0};
    }

    static std::string outcome_of(const quark::Beside<Probe> &probe, const std::string &word) try {
        using namespace quark::steps;
        std::istringstream parts(word);
        std::string kind, name, script;
        std::getline(std::getline(std::getline(parts, kind, '='), name, '='), script);
        std::replace(script.begin(), script.end(), ',', ' ');
        const Step twice = Step(name).retry(quark::Retry().attempts(2).pauses(10ms, 10ms));
        if (kind == "@step") return std::to_string(step(probe, twice, [&] { return beside(probe, script), current_step(probe)->attempt; }));
        if (kind == "@turn") return std::to_string(turn_step(probe, twice, &Probe::run, script)[0]);
        if (kind == "@call") return std::to_string(call_step<Probe>(probe, twice, "card", &Probe::run, script)[0]);
        const Step undone = twice.limit(Limit("probes").at_once(1)).undo(quark::letter<Probe>("card", &Probe::run, script));
        if (kind == "@undo") return std::to_string(call_step<Probe>(probe, undone, "card", &Probe::run, "add")[0]);
        if (kind == "@new" || kind == "@skip" || kind == "@typed") {
            const bool is_deployed = std::ifstream(script).is_open();
            if (kind == "@typed" && is_deployed) return step(probe, name, [] { return std::vector<std::string>(); }), "none";
            const auto planned = [&](const std::string &own) { return kind == "@skip" ? Step(own).if_past(IfPast::skip) : Step(own); };
            if (kind != "@typed" && !is_deployed) return sleep(probe, planned("no " + name), 0s), "none";
            return step(probe, planned(name), [] { return 1; }) == 1 ? "1" : "none";
        }
        if (kind == "@late") {
            const auto late = [&] { return std::this_thread::sleep_for(200ms), current_step(probe)->attempt; };
            return std::to_string(step(probe, twice.timeout(50ms).undo(quark::letter<Probe>("card", &Probe::run, script)), late));
        }
        if (kind == "@race") {
            StepGroup group(probe);
            const Step own = Step("work").retry(quark::Retry().attempts(2).pauses(10ms, 10ms));
            const auto attempt = group.step(own, [&] { return beside(probe, script), current_step(probe)->attempt; });
            const auto stop = group.signal<long>(Step("stop").signal("event"));
            return group.race(name) == 0 ? std::to_string(attempt.get()) : std::to_string(*stop.get());
        }
        if (kind == "@all" || kind == "@first") {
            StepGroup group(probe);
            const auto add = [&] {
                group.sleep("nap", std::stol(script) * 1ms);
                return group.call_step<Probe>("call", "card", &Probe::run, script.substr(script.find(' ') + 1));
            };
            if (kind == "@first") return add(), std::to_string(group.wait_first(name));
            return std::to_string(step(probe, twice, [&] {
                const auto seen = add();
                group.wait_all();
                return current_step(probe)->attempt == 1 ? throw std::runtime_error("broken") : seen.get()[0];
            }));
        }
        if (kind == "@child") return std::to_string(std::lround(child_step<double>(probe, name, quark::letter<Probe>("card", &Probe::work, script))));
        if (kind == "@task") return std::to_string(child_step<long>(probe, twice.child_terms(quark::jobs::Terms().context("more", "2")), quark::jobs::task("second_attempt_plus", std::stol(script))));
        if (kind == "@context") return probe.start_context(name).value_or("none");
        if (kind == "@start") {
            const quark::jobs::Jobs jobs(probe.own_silo());
            if (!jobs.last("answer_plus", name, "run").empty()) return "none";
            const quark::Letter letter = quark::jobs::task("answer_plus", std::stol(script)).id(name);
            const auto terms = quark::jobs::Terms().delay(100ms).priority(1).if_exists("skip").queue("probes").expires(1h).fairness_key("acme").attempt_timeout(1h).context("request", "7");
            const std::string job = (jobs.start_with(letter, terms), jobs.start_with(letter, terms));
            for (int count = 0; count < 2; ++count) jobs.signal_task("answer_plus", name, "answer", 2, "once");
            return jobs.signal_task("answer_plus", name, "answer", 0) ? std::to_string(jobs.result<long>(job)) : "none";
        }
        if (kind == "@signal" || kind == "@next") {
            const Step wait = Step(name).timeout(std::stol(script) * 1ms);
            const std::optional<long> value = quark::steps::signal<long>(probe, kind == "@next" ? wait.signal("event") : wait);
            return value ? std::to_string(*value) : "none";
        }
        if (kind == "@sleep") return sleep(probe, name, std::stol(script) * 1ms), "none";
        const auto above_one = [](const Tally &tally) { return tally.count > 1 ? std::optional(tally.count) : std::nullopt; };
        const std::optional<long> count = until(probe, Step(name).timeout(std::stol(script) * 1ms), above_one);
        return count ? std::to_string(*count) : "none";
    } catch (const quark::Error &error) {
        if (const auto failed = quark::steps::StepFailed::of(error)) return "StepFailed(" + failed->step + ',' + failed->exception_text + ')';
        if (const auto declined = quark::refusal_of<Declined>(error)) return "Declined(" + std::to_string(declined->count) + ')';
        throw;
    }

    static void spawn(const quark::Beside<Probe> &probe, const std::string &script) {
        probe.in_turn([&](Probe &) { return std::async(std::launch::async, [&] { beside(probe, script); }); }).get();
    }

    static void parts(quark::Beside<Probe> probe, quark::PartSender<long> sender, std::string script) {
        std::istringstream words(script);
        for (std::string word; words >> word;) word == "part" ? sender.send(probe.state().count) : wait(probe.own_silo(), word, words);
    }

    template <class A>
    static Kept kept(const A &actor) {
        return {notes.last(actor, 3).wait(), marks.items(actor, quark::KeyRange().reversed().limit(3)).wait(), marks.get(actor, {"ü", 1}).wait()};
    }
    Kept read_after(std::string script) { return run(std::move(script)), kept(*this); }
    static Kept peek(quark::Beside<Probe> probe, std::string script) { return beside(probe, std::move(script)), kept(probe); }

    static double work(quark::Beside<Probe> probe, std::string script) { return beside(probe, script), script.find('@') == std::string::npos ? NAN : 1; }
    double nan() { return run("add"), NAN; }
    std::vector<Tree> keep(Tree tree) { return trees.append(*this, tree), trees.last(*this, 1).wait(); }
    Outcome shut() { return quark::refusal(Declined{1}); }
    static Outcome shut_job(quark::Beside<Probe>) { return quark::refusal(Declined{1}); }
    void send(const quark::Letter &letter) { quark::enqueue(*this, letter.on_error(quark::letter<Probe>(id(), &Probe::undo))); }
    void undo() { state().count += 100 * quark::refusal_of<Declined>(quark::Operation(*this).cause().value()).value_or(Declined{10}).count; }
    long tag(std::optional<std::set<std::pair<int, int>>>, double) { return ++state().count; }
    static void report(const quark::Result<std::vector<long>> &read, const std::string &path) {
        std::ofstream(path) << (!read ? "error" : read->empty() ? "empty" : "found");
    }
    void on_child_failure(std::string, std::string) { run("add"); }
    void tick() { run("add"); }
    void failing_tick() { run("add fail"); }

    static std::string rest_of(std::istream &words) {
        std::string rest;
        return std::getline(words, rest), rest;
    }

public:
    /// Follows a word that needs no turn.
    static void follow(const quark::OwnSilo &silo, const quark::Operation &operation, const std::string &word, std::istream &words) {
        if (word == "charge") quark::ActorRef<Probe>(silo, "card").idempotency_key(operation.id()).call(&Probe::run, "add");
        else if (word == "poke") quark::ActorRef<Probe>(silo, "card").call(&Probe::run, "add");
        else if (word == "fail") throw std::runtime_error("broken");
        else if (word == "fatal") throw Fatal();
        else if (word == "later") operation.attempt() > 3 ? void() : throw quark::RetryLater{10ms};
        else if (word[0] == '+') std::ofstream(word.substr(1), std::ios::app) << operation.attempt();
        else if (word != "first") wait(silo, word, words);
        else if (operation.attempt() > 1) rest_of(words);
    }

private:
    /// Waits for a file, or for a call.
    static void wait(const quark::OwnSilo &silo, const std::string &word, std::istream &words) {
        if (word[0] != '/') {
            const quark::ActorRef<Probe> other(silo, word.substr(word.find(':') + 1));
            word[0] == 'r' ? other.call(&Probe::run, rest_of(words)) : other.call(&Probe::beside, rest_of(words));
            return;
        }
        std::ofstream(word + ".reached").close();
        while (!std::ifstream(word)) std::this_thread::sleep_for(5ms);
    }

    const long number_ = ++numbers;
};

static void deal(const quark::TaskContext &job) {
    using namespace quark::steps;
    const auto card = [](const char *method, const std::string &script) { return quark::Json::letter("Probe", "card", method, script); };
    std::istringstream nothing;
    Probe::follow(job.own_silo(), job.operation(), "charge", nothing);
    quark::enqueue(job.own_silo(), card("run", "add"), "message");
    quark::jobs::Jobs(job.own_silo()).start(card("work", "@turn=a=add"), "start");
    call_step<std::array<long, 3>>(job, Step("pay").undo(card("run", "add add")), card("run", "add"));
    child_step<double>(job, "child", card("work", "@turn=a=add"));
    call_step<long>(job, "ring", quark::Json::letter("Bell", "door", "ring", 1));
}

static std::uint32_t errand(quark::TaskContext job, const std::string &script) {
    std::istringstream words(script);
    for (std::string word; words >> word;) {
        if (word == "refuse") throw quark::refusal(Declined{1});
        if (word == "fresh" && job.was_interrupted()) break;
        if (word == "count") job.report(job.progress<int>().value_or(0) + 1);
        if (word == "deal") deal(job);
        if (word == "start") quark::jobs::Jobs(job.own_silo()).start(quark::jobs::task("elsewhere"));
        if (word == "fresh" || word == "count" || word == "start" || word == "deal") continue;
        if (word == "last") return job.in_last_turn([](auto &) {}), 1;
        if (word.rfind("result=", 0) == 0) return quark::jobs::Jobs(job.own_silo()).result<std::uint32_t>(word.substr(7));
        if (word.rfind("edit=", 0) != 0) {
            Probe::follow(job.own_silo(), job.operation(), word, words);
            continue;
        }
        if (std::ifstream(word.substr(5))) quark::steps::step(job, "new", [] {});
        quark::steps::step(job, "old", [&] { std::ofstream(word.substr(5)).close(); });
    }
    return job.operation().attempt();
}

static void add_tasks(quark::Config &config) {
    using namespace quark::steps;
    quark::TaskOptions of_errand, of_hurried, limits;
    of_errand.retry_policy = quark::Retry().attempts(2).pauses(10ms, 10ms), of_errand.on_failure = "mourn";
    quark::add_task(config, "errand", errand, of_errand);
    quark::add_task(config, "swap", [](const quark::TaskContext &job, std::string runs, quark::Blob data) {
        step(job, Step("note").limit(Limit("notes").at_once(1)), [&] { std::ofstream(runs, std::ios::app) << 1; });
        return std::tuple(*quark::steps::signal<quark::Blob>(job, "other"), data, data.size());
    });
    limits.retry_policy = of_errand.retry_policy, limits.attempt_timeout = 1s, limits.grace = 100ms;
    quark::add_task(config, "limited", errand, limits);
    limits.if_interrupted = quark::IfInterrupted::fail;
    quark::add_task(config, "fragile", errand, limits);
    quark::TaskOptions of_relay;
    of_relay.retry_policy = quark::Retry().attempts(1);
    quark::add_task(config, "relay", [](const quark::TaskContext &job) {
        const long number = *quark::steps::signal<long>(job, Step("next").signal("number"));
        if (number != 0) step(job, "restart", [&] { quark::jobs::Jobs(job.own_silo()).start(quark::jobs::task("relay").id("line")); });
        if (number == 7) sleep(job, "rest", 1h);
        return number;
    }, of_relay);
    of_hurried.timeout = 100ms;
    quark::add_task(config, "hurried", [](quark::TaskContext job) { sleep(job, "nap", 1h); }, of_hurried);
}

int main(int argc, char **argv) {
    if (argc != 3) return 2;
    quark::log_to([](std::int32_t, std::string_view, std::string_view message) { std::cerr << message << '\n'; }, QUARK_LOG_WARN);
    std::map<std::string, quark::Silo> silos;
    for (std::string command, id; std::cin >> command >> id;) {
        if (command == "stop") {
            silos.extract(id).mapped().stop(10s);
            std::cout << "done" << std::endl;
            continue;
        }
        std::string cluster, on_failure;
        long timeout = 0, save_every = 0, attempts = 0, first = 0, longest = 0, max_tasks = 0;
        quark::ActorOptions options;
        std::cin >> cluster >> on_failure >> timeout >> save_every >> options.schema >> options.overlap_saves;
        std::cin >> options.threads.emplace() >> attempts >> first >> longest >> max_tasks;
        if (attempts >= 0) options.retry_policy = quark::Retry().attempts(attempts).pauses(first * 1ms, longest * 1ms).never<Fatal>();
        if (on_failure != "resume") options.on_failure = on_failure == "stop" ? quark::OnFailure::stop : quark::OnFailure::restart;
        options.turn_timeout = options.silence_timeout = timeout * 1ms;
        if (save_every > 0) options.save_every = save_every * 1ms;
        options.supervisor_type = "Probe", options.supervisor_id = "boss";
        quark::Config config(id);
        if (max_tasks > 0) add_tasks(config.max_tasks(max_tasks));
        quark::Result<quark::Silo> silo = quark::Silo::start(quark::add_actor<Probe>(config.membership(argv[1]).cluster(cluster).storage(argv[2]), options));
        std::cout << (silo ? "done" : "refused " + silo.error().message()) << std::endl;
        if (silo) silos.emplace(id, *std::move(silo));
    }
}
