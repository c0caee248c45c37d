// The views among the parameters of tasks and methods stay valid until their call ends.
#include <future>
#include <quark_json.hpp>

#include "check.hpp"

using namespace std::chrono_literals;
using View = std::string_view;

struct Clip {
    std::vector<std::optional<View>> tags;
    std::map<View, std::variant<int, View>> notes;
    static auto fields() { return quark::fields(quark::field("tags", &Clip::tags), quark::field("notes", &Clip::notes)); }
};

struct Credit {
    View author;
};
NLOHMANN_DEFINE_TYPE_NON_INTRUSIVE(Credit, author)

static std::string describe(quark::TaskContext, View title, const Clip &clip, Credit credit) {
    const auto &[key, note] = *clip.notes.begin();
    std::string all;
    for (const View part : {title, *clip.tags[0], key, std::get<View>(note), credit.author}) all.append(part) += ';';
    return all;
}

static std::promise<std::pair<quark::Reply<View>, View>> deferred;

struct Echo : quark::Actor<quark::NoState, quark::Json> {
    static constexpr const char *type_name = "Echo";

    View now(View text) { return text; }
    void later(quark::Reply<View> reply, View text) { deferred.set_value({std::move(reply), text}); }

    static auto methods() { return quark::methods(quark::method("now", &Echo::now, "text"), quark::method("later", &Echo::later)); }
};

int main() {
    quark::Config config("a");
    config.membership("memory://views").storage("memory://views");
    quark::Silo silo(quark::add_task(quark::add_actor<Echo>(config), "describe", describe));

    const quark::jobs::Jobs jobs(silo);
    const Clip clip{{View("a tag that is too long for a small string")}, {{"key", View("note")}}};
    const auto id = jobs.start(quark::jobs::task("describe", "title", clip, Credit{"author"}));
    CHECK(jobs.result<std::string>(id, 60s) == "title;a tag that is too long for a small string;key;note;author;");

    CHECK(silo.call("Echo", "1", "now", R"({"text":"by name"})").str() == R"("by name")");
    CHECK(fails(silo.try_call("Echo", "1", "now", "[5]"), QUARK_INVALID_ARGUMENT, "text: must be a string, not 5"));

    auto answer = silo.call_async("Echo", "1", "later", R"(["after the return"])");
    auto [reply, text] = deferred.get_future().get();
    CHECK(silo.call("Echo", "2", "now", R"(["meanwhile"])").str() == R"("meanwhile")");
    reply(text);
    CHECK(answer.get().str() == R"("after the return")");
    return 0;
}
