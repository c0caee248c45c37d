// Quark actors in C++, through the public API. Each slot has one call in flight.
#include <quark_actors.hpp>

#include "../c/meter.h"

#include <atomic>
#include <condition_variable>
#include <mutex>
#include <vector>

class Echo : public quark::Actor<std::string> {
public:
    static constexpr const char *type_name = "Echo";
    static auto methods() { return quark::methods(quark::method("echo", &Echo::echo)); }

    std::string echo(std::string text) const { return text; }
};

static int serve(const char *name) {
    quark::Config config(name);
    config.membership("static://");
    quark::add_actor<Echo>(config);
    quark::Silo silo(config);
    printf("ready %s\n", std::string(silo.endpoint()).c_str());
    fflush(stdout);
    while (getchar() != EOF) {
    }
    return 0;
}

struct Calling {
    const load_t &load;
    quark::Client &client;
    std::string text = std::string(load.payload, '7');
    std::vector<std::string> ids;
    std::atomic<size_t> next{0};
    std::vector<uint64_t> times = std::vector<uint64_t>(size_t(load.depth));
    uint64_t end = 0;
    int running = 0;
    std::mutex lock;
    std::condition_variable idle;

    void call(size_t slot) {
        times[slot] = now();
        const quark::ActorRef<Echo> actor(client, ids[next++ % ids.size()]);
        actor.then([this, slot](quark::Result<std::string> reply) { answered(slot, reply); }, &Echo::echo, text);
    }

    void answered(size_t slot, const quark::Result<std::string> &reply) {
        if (!reply) fail(reply.error().what());
        if (reply->size() != text.size()) fail("a wrong reply");
        uint64_t time = now();
        record(time - times[slot]);  // no lock: callbacks of one client run one at a time
        if (time < end) return call(slot);
        const std::lock_guard<std::mutex> locked(lock);
        if (--running == 0) idle.notify_one();
    }

    void run(double seconds) {
        end = now() + uint64_t(seconds * 1e9);
        running = load.depth;
        for (size_t slot = 0; slot < times.size(); slot++) call(slot);
        std::unique_lock<std::mutex> locked(lock);
        idle.wait(locked, [this] { return running == 0; });
    }
};

int main(int argc, char **argv) {
    load_t load;
    if (argc == 4 && strcmp(argv[1], "serve") == 0) return serve(argv[3]);
    if (!load_of(argc, argv, &load)) return 2;
    quark::Config config;
    config.membership("static://" + std::string(load.targets));
    quark::Client client(config);
    Calling calling{load, client};
    for (int i = 0; i < load.actors; i++) {
        char id[24];
        snprintf(id, sizeof id, "device-%07d", 1234 + i);
        calling.ids.emplace_back(id);
    }
    calling.run(load.warm_up);
    begin(&load);
    calling.run(load.seconds);
    report(&load, 1);
    return 0;
}
