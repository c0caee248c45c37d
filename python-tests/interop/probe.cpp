// The probe that README.md in this folder describes, in C++.
#include <quark_json.hpp>

#include <fstream>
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

class Probe : public quark::Actor<Tally, quark::Json> {
public:
    static constexpr const char *type_name = "Probe";
    static auto methods() {
        return quark::methods(quark::method("run", &Probe::run), quark::interleaved("beside", &Probe::beside),
                              quark::interleaved("parts", &Probe::parts), quark::method("on_child_failure", &Probe::on_child_failure),
                              quark::method("_tick", &Probe::tick), quark::method("_fail", &Probe::failing_tick),
                              quark::job("work", &Probe::work), quark::method("_undo", &Probe::undo),
                              quark::method("read", &Probe::read_after), quark::interleaved("peek", &Probe::peek),
                              quark::method("tag", &Probe::tag));
    }
    static auto collections() { return quark::collections(notes, marks); }

private:
    using Seen = std::array<long, 3>;
    using Mark = std::pair<std::string, std::uint64_t>;
    using Kept = std::tuple<std::vector<long>, std::vector<std::pair<Mark, long>>, std::optional<long>>;

    static constexpr quark::Log<long> notes{"notes"};
    static constexpr quark::Map<Mark, long> marks{"marks"};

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

    Seen run(std::string script) {
        std::istringstream words(script);
        for (std::string word; words >> word;) {
            if (word == "add") ++state().count;
            else if (word == "refuse") throw quark::refusal(Declined{state().count});
            else if (word == "decline") throw quark::Error::refusal("declined");
            else if (word == "time_job") set_timer("work", 1s);
            else if (word == "remind_job") remind("work", 1s);
            else if (word == "outside") quark::enqueue_then(own_silo(), quark::letter<Probe>("bob", &Probe::run, "add"), [](auto) {});
            else if (word[0] == '?') report(notes.last(*this, 1).try_wait(), word.substr(1));
            else if (word == "fail") throw std::runtime_error("broken");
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
        for (std::string word; words >> word;) {
            if (word == "turn") probe.in_turn(&Probe::run, rest_of(words));
            else if (word == "nest") probe.in_turn([&](Probe &) { probe.in_turn([](Probe &) {}); });
            else if (word == "last") probe.in_last_turn(&Probe::run, rest_of(words)), throw std::runtime_error("broken");
            else follow(probe.own_silo(), probe.operation(), word, words);
        }
        return {probe.state().count, probe.state().token, 0};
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

    static void work(quark::Beside<Probe> probe, std::string script) { beside(probe, std::move(script)); }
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

    /// Follows a word that needs no turn.
    static void follow(const quark::OwnSilo &silo, const quark::Operation &operation, const std::string &word, std::istream &words) {
        if (word == "charge") quark::ActorRef<Probe>(silo, "card").idempotency_key(operation.id()).call(&Probe::run, "add");
        else if (word != "first") wait(silo, word, words);
        else if (operation.attempt() > 1) rest_of(words);
    }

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

int main(int argc, char **argv) {
    if (argc != 3) return 2;
    quark::log_to([](std::int32_t, std::string_view, std::string_view message) { std::cerr << message << '\n'; }, QUARK_LOG_WARN);
    std::map<std::string, quark::Silo> silos;
    for (std::string command, id; std::cin >> command >> id; std::cout << "done" << std::endl) {
        if (command == "stop") {
            silos.extract(id).mapped().stop(10s);
            continue;
        }
        std::string cluster, on_failure;
        long timeout = 0, save_every = 0;
        quark::ActorOptions options;
        std::cin >> cluster >> on_failure >> timeout >> save_every >> options.schema >> options.overlap_saves;
        if (on_failure != "resume") options.on_failure = on_failure == "stop" ? quark::OnFailure::stop : quark::OnFailure::restart;
        options.turn_timeout = options.silence_timeout = timeout * 1ms;
        if (save_every > 0) options.save_every = save_every * 1ms;
        options.supervisor_type = "Probe", options.supervisor_id = "boss";
        quark::Config config(id);
        silos.emplace(id, quark::Silo(quark::add_actor<Probe>(config.membership(argv[1]).cluster(cluster).storage(argv[2]), options)));
    }
}
