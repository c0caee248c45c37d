// What callbacks capture is made before them and destroyed after them, on other threads. ThreadSanitizer must see that order.
#include "check.hpp"

#include <atomic>
#include <map>

static void ordered() {
    std::map<std::string, int> seen;
    std::string replies, changes;
    {
        quark::Config config("a");
        config.membership("memory://captures").on_change([&changes](quark::Change, quark::SiloInfo silo) { changes += silo.id(); });
        config.handler_for("Echo", [&seen, text = std::string(100, 'x')](quark::Request &request) mutable {
            ++seen[std::string(request.actor_id())];
            return text += 'y';
        });
        config.batch_handler_for("Batch", [text = std::string(100, 'x')](std::vector<quark::Request> &requests) mutable {
            for (quark::Request &request : requests) request.reply(text += 'y');
        });
        seen["before the start"] = 1;
        quark::Silo silo(config);
        for (int i = 0; i < 20; ++i) silo.call(i % 2 ? "Echo" : "Batch", std::to_string(i), "say");
        // Relaxed, so that it tells the sanitizer of no order.
        std::atomic<bool> is_answered{false};
        silo.call_then("Echo", "1", "say", "", {}, [&, text = std::string(100, 'z')](quark::Result<quark::Bytes>) {
            replies += text;
            is_answered.store(true, std::memory_order_relaxed);
        });
        wait_until([&] { return is_answered.load(std::memory_order_relaxed); });
        CHECK(silo.try_call_async("Echo", "1", "say").get().has_value());
        silo.stop();
    }
    CHECK(seen.size() == 11 && replies.size() == 100 && changes.find('a') != std::string::npos);
}

static int raced;

// The handlers of two types have a thread each.
static void racing() {
    quark::Config config("a");
    const auto count = [](quark::Request &) { return std::to_string(++raced); };
    quark::Silo silo(config.membership("memory://races").handler_for("A", count).handler_for("B", count));
    for (const char *type : {"A", "B", "A", "B"}) silo.call(type, "1", "count");
}

int main() {
    ordered();
    std::fputs("a race on purpose\n", stderr);
    racing();
}
