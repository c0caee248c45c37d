// Many jobs with ten children each need few threads. `families COUNT` prints the most that the process has had.
#include <atomic>
#include <fstream>
#include <iostream>
#include <quark_json.hpp>

#include "check.hpp"

using namespace std::chrono_literals;
namespace steps = quark::steps;

struct Child : quark::Actor<quark::NoState, quark::Json> {
    static constexpr const char *type_name = "Child";
    static auto methods() { return quark::methods(quark::job("run", &Child::run)); }
    static int run(quark::Beside<Child>, int number) { return number; }
};

struct Parent : quark::Actor<quark::NoState, quark::Json> {
    static constexpr const char *type_name = "Parent";
    static auto methods() { return quark::methods(quark::job("run", &Parent::run)); }

    static int run(quark::Beside<Parent> job) {
        steps::StepGroup group(job);
        std::vector<steps::StepGroup<Parent>::Pending<int>> children;
        for (int n = 0; n < 10; ++n) {
            const std::string name = std::string(job.id()) + "-" + std::to_string(n);
            children.push_back(group.child_step<int>(name, quark::letter<Child>(name, &Child::run, n)));
        }
        group.wait_all();
        int sum = 0;
        for (const auto &child : children) sum += child.get();
        return sum;
    }
};

static int threads() {
    std::ifstream status("/proc/self/status");
    for (std::string word; status >> word;) {
        if (int count = 0; word == "Threads:" && status >> count) return count;
    }
    return 0;
}

int main(int argc, char **argv) {
    const int count = argc > 1 ? std::stoi(argv[1]) : 300;
    quark::Config config("a");
    quark::Silo silo(quark::add_actor<Child>(quark::add_actor<Parent>(config.membership("memory://families").storage("memory://families"))));
    const quark::jobs::Jobs jobs(silo);
    std::atomic<bool> is_over = false;
    std::atomic<int> most = 0;
    std::thread watch([&] {
        while (!is_over) most = std::max<int>(most, threads()), std::this_thread::sleep_for(5ms);
    });
    std::vector<std::string> ids;
    for (int n = 0; n < count; ++n) ids.push_back(jobs.start(quark::letter<Parent>(std::to_string(n), &Parent::run)));
    for (const std::string &id : ids) CHECK(jobs.result<int>(id) == 45);
    is_over = true;
    watch.join();
    if (argc > 1) std::cout << count << " jobs with ten children each: at most " << most << " threads\n";
    CHECK(most > 1 && most < 150);
    silo.stop();
}
