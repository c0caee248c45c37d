// Actors written in C++: methods, states, answers that come later, and calls between them.
#include <atomic>
#include <iostream>
#include <quark_json.hpp>
#include <thread>

#include "check.hpp"

using namespace std::chrono_literals;

struct Basket {
    std::map<std::string, int> items;
    std::optional<std::string> note;

    static auto fields() { return quark::fields(quark::field("items", &Basket::items), quark::field("note", &Basket::note)); }
};

struct TooMany {
    static constexpr const char *type_name = "TooMany";
    int total = 0;

    static auto fields() { return quark::fields(quark::field("total", &TooMany::total)); }
};

class Cart : public quark::Actor<Basket, quark::Json> {
public:
    static constexpr const char *type_name = "Cart";
    static auto methods() {
        return quark::methods(quark::method("add", &Cart::add, "item", "quantity"), quark::method("total", &Cart::total),
                              quark::method("take", &Cart::take), quark::method("fail", &Cart::fail),
                              quark::method("later", &Cart::later), quark::method("_close", &Cart::close),
                              quark::method("close_in", &Cart::close_in), quark::method("clear", &Cart::clear),
                              quark::interleaved("peek", &Cart::peek), quark::interleaved("list", &Cart::list),
                              quark::interleaved("gift", &Cart::gift), quark::method("misspell", &Cart::misspell));
    }

    int add(std::string item, std::optional<int> quantity) {
        state().items[std::move(item)] += quantity.value_or(1);
        return total();
    }
    int total() const {
        int sum = 0;
        for (const auto &[item, quantity] : state().items) sum += quantity;
        return sum;
    }
    quark::Result<int> take(const std::string &item) {
        if (state().items[item] == 0) return quark::Error(QUARK_HANDLER_FAILED, "no " + item + " left", "0");
        return --state().items[item];
    }
    void fail() {
        state().items["lost"] = 1000;
#if QUARK_HPP_EXCEPTIONS
        throw std::runtime_error("broken");
#else
        set_timer("total", 0us);
#endif
    }
    void later(quark::Reply<std::string> reply, std::string item) {
        std::thread([this, reply = std::move(reply), item = std::move(item)]() mutable {
            std::this_thread::sleep_for(10ms);
            state().items[item] += 1;
            reply(item + " came");
        }).detach();
    }
    void close_in(std::int64_t ms) { remind(&Cart::close, std::chrono::milliseconds(ms), "closed"); }
    void misspell(bool is_timer) { is_timer ? set_timer("close", 1s) : remind("close", 1s); }
    static quark::Result<int> gift(quark::Beside<Cart> beside, int quantity) {
        return beside.try_in_turn([&](Cart &cart) -> quark::Result<int> {
            const int total = cart.add("gift for " + std::string(beside.id()), quantity);
            if (total > 2) return quark::refusal(TooMany{total});
            return total;
        });
    }
    void close(std::string note) {
        state().note = std::move(note);
        state().items.clear();
    }
    void clear() { delete_all(); }
    /// Answers in parts.
    static void list(const Basket &stored, quark::PartSender<std::string> parts, int times) noexcept {
        for (int i = 0; i < times; ++i) {
            for (const auto &[item, quantity] : stored.items) {
                if (!parts.try_send(item)) return;
            }
        }
    }
    static std::string peek(const Basket &stored, const std::string &item) {
#if QUARK_HPP_EXCEPTIONS
        if (item.empty()) throw quark::Error(QUARK_HANDLER_FAILED, "no item", "1");
#endif
        const auto found = stored.items.find(item);
        return found == stored.items.end() ? stored.note.value_or("nothing") : std::to_string(found->second);
    }
};

#if QUARK_HPP_COROUTINES
class Shop : public quark::Actor<quark::NoState, quark::Json> {
public:
    static constexpr const char *type_name = "Shop";
    static auto methods() { return quark::methods(quark::method("sell", &Shop::sell)); }

    quark::Task<int> sell(std::string to, std::string item) {
        const quark::ActorRef<Cart> cart(own_silo(), to);
        const quark::Result<int> before = co_await cart.async(&Cart::add, item, 1);
        if (!before) co_return before;
        co_return co_await cart.async(&Cart::add, item, 1);
    }
};
#endif

template <class T>
T fine(quark::Result<T> result) {
    if (!result) std::cerr << result.error() << '\n';
    CHECK(result.has_value());
    return *std::move(result);
}

template <class T>
void says(const quark::Result<T> &result, quark_status_t code, const std::string &text) {
    CHECK(!result);
    if (result.error().code() != code || result.error().message().find(text) == std::string::npos) std::cerr << result.error() << '\n';
    CHECK(result.error().code() == code && result.error().message().find(text) != std::string::npos);
}

/// Counts its instances in an outside counter, sets its state in on_activate(), and calls another actor.
class Player : public quark::Actor<std::string> {
public:
    static constexpr const char *type_name = "Player";
    static auto methods() {
        return quark::methods(quark::method("look", &Player::look), quark::method("refuse", &Player::refuse),
                              quark::method("visit", &Player::visit), quark::method("twice", &Player::twice),
                              quark::method("late", &Player::late));
    }

    Player(std::atomic<int> &alive, const quark::Silo *&silo) : alive_(alive), silo_(silo) { ++alive_; }
    ~Player() override { --alive_; }

    std::string look() const { return state(); }
    quark::Result<std::string> refuse() { return state().clear(), quark::Error(QUARK_HANDLER_FAILED, "no"); }
    quark::Result<std::string> visit(std::string other) { return quark::ActorRef<Player>(*silo_, other, 10s).try_call(&Player::look); }
    void forgotten() {}
    void twice(quark::Reply<std::string> reply) {
        reply("first");
        reply("second");
    }
    void late(quark::Reply<std::string>) {
#if QUARK_HPP_EXCEPTIONS
        throw quark::Error(QUARK_HANDLER_FAILED, "too late");
#endif
    }

private:
    void on_activate() override { state() = "new"; }

    std::atomic<int> &alive_;
    const quark::Silo *&silo_;
};

template <class T>
T fine(quark::Result<T> result);
template <class T>
void says(const quark::Result<T> &result, quark_status_t code, const std::string &text);

static void actors_are_gone_when_their_silo_is() {
    for (int round = 0; round < 20; ++round) {
        auto alive = std::make_unique<std::atomic<int>>(0);
        const quark::Silo *started = nullptr;
        {
            quark::Config config("a");
            config.membership("memory://players");
            quark::add_actor<Player>(config, [&](std::string_view) { return std::make_unique<Player>(*alive, started); });
            quark::Silo silo = fine(quark::Silo::start(config));
            started = &silo;
            for (int i = 0; i < 20; ++i) CHECK(fine(quark::ActorRef<Player>(silo, std::to_string(i)).try_call(&Player::look)) == "new");
            const quark::ActorRef<Player> one(silo, "1");
            says(one.try_call(&Player::refuse), QUARK_HANDLER_FAILED, "no");
            CHECK(fine(one.try_call(&Player::look)) == "new");
            CHECK(fine(one.try_call(&Player::visit, "2")) == "new");
            says(one.try_call(&Player::visit, "1"), QUARK_HANDLER_FAILED, "Player/1");
            CHECK(one.try_call(&Player::visit, "1").error().inner()->code() == QUARK_REENTRANT);
            CHECK(fine(one.try_call(&Player::twice)) == "first");
            CHECK(fine(one.try_call(&Player::look)) == "new");
#if QUARK_HPP_EXCEPTIONS
            says(one.try_call(&Player::late), QUARK_HANDLER_FAILED, "too late");
#endif
            says(one.try_call(&Player::forgotten), QUARK_INVALID_ARGUMENT, "does not list this method");
        }
        CHECK(*alive == 0);
    }
}

static void unusable_settings_are_refused() {
    quark::ActorOptions options;
    options.idle = 0ms;
    quark::Config config("a");
    config.membership("memory://players");
    quark::add_actor<Cart>(config, options);
    says(quark::Silo::start(config), QUARK_INVALID_ARGUMENT, "idle=0ms");
}

/// A custom encoding: the number 3 is `|||`.
struct Strokes {
    static constexpr const char *name = "strokes";
    struct Rest {};

    static quark::Result<std::string> encode(int value) {
        if (value < 0) return quark::Error(QUARK_INVALID_ARGUMENT, "is negative");
        return std::string(static_cast<std::size_t>(value), '|');
    }
    static quark::Result<void> decode(quark::BytesView bytes, int &value) {
        if (bytes.str().find_first_not_of('|') != std::string::npos) return quark::Error(QUARK_INVALID_ARGUMENT, "takes only strokes");
        value = static_cast<int>(bytes.size());
        return {};
    }
    static auto encode_state(int state, const Rest &) { return encode(state); }
    static auto decode_state(quark::BytesView bytes, int &state, Rest &) { return decode(bytes, state); }
    static auto encode_arguments(const std::tuple<int> &given) { return encode(std::get<0>(given)); }
    static auto decode_arguments(quark::BytesView bytes, std::tuple<int> &taken, const std::string_view *, std::size_t) {
        return decode(bytes, std::get<0>(taken));
    }
};

class Tally : public quark::Actor<int, Strokes> {
public:
    static constexpr const char *type_name = "Tally";
    static auto methods() { return quark::methods(quark::method("add", &Tally::add)); }

    int add(int more) { return state() += more; }
};

static void a_program_can_have_its_own_encoding() {
    quark::Config config("a");
    config.membership("memory://tallies").storage("memory://tallies");
    quark::add_actor<Tally>(config);
    quark::Silo silo = fine(quark::Silo::start(config));
    const quark::ActorRef<Tally> tally(silo, "1");
    CHECK(fine(tally.try_call(&Tally::add, 2)) == 2);
    CHECK(fine(silo.try_call("Tally", "1", "add", "|")).text() == "|||");
    CHECK(fails(tally.try_call(&Tally::add, -1), QUARK_INVALID_ARGUMENT, "is negative"));
    CHECK(fails(silo.try_call("Tally", "1", "add", "1"), QUARK_INVALID_ARGUMENT, "Tally.add: takes only strokes"));
    CHECK(silo.try_stop());

    // The next silo has to decode the stored state.
    const quark::Silo next = fine(quark::Silo::start(config));
    CHECK(fine(quark::ActorRef<Tally>(next, "1").try_call(&Tally::add, 1)) == 4);
}

enum class Size : std::uint8_t { small, large };
enum class Colour { red, green, unnamed };
NLOHMANN_JSON_SERIALIZE_ENUM(Colour, {{Colour::red, "red"}, {Colour::green, "green"}})

static void values_come_back() {
    using quark::Json;
    std::map<Colour, std::map<Size, Colour>> sent{{Colour::green, {{Size::large, Colour::red}}}}, got;
    const std::string encoded = fine(Json::encode(sent));
    CHECK(encoded == R"({"green":{"1":"red"}})" && Json::decode(encoded, got) && got == sent);
    CHECK(!Json::encode(Colour::unnamed) && !Json::decode(R"({"blue":{}})", got) && !Json::decode(R"({"red":{"256":"red"}})", got));

    const std::string stored = R"({"items":{"a":1},"note":null,"wei":123456789012345678901,"\"}":[1.10,{"b":",:"}]})";
    Basket basket;
    Json::Rest rest;
    CHECK(Json::decode_state(stored, basket, rest) && quark::detail::Shaped::of(fine(Json::encode_state(basket, rest))).data == stored);
}

#include "messages.hpp"

#include "collections.hpp"

int main() {
    logs_and_maps_are_typed_and_followed();
    work_between_actors_takes_effect_once();
    a_program_can_have_its_own_encoding();
    actors_are_gone_when_their_silo_is();
    unusable_settings_are_refused();
    quark::TestNetwork network = fine(quark::TestNetwork::create("actors"));
    quark::Config config("a");
    config.membership(network.url()).storage("memory://actors-in-cpp");
    quark::add_actor<Cart>(config);
#if QUARK_HPP_COROUTINES
    quark::add_actor<Shop>(config);
#endif
    quark::Silo silo = fine(quark::Silo::start(config));
    const quark::ActorRef<Cart> ann(silo, "ann");

    CHECK(fine(ann.try_call(&Cart::add, "apple", 3)) == 3);
    CHECK(fine(ann.try_call(&Cart::add, "pear", std::nullopt)) == 4);
    CHECK(fine(ann.try_call(&Cart::peek, "apple")) == "3");
    CHECK(fine(ann.try_call(&Cart::later, "plum")) == "plum came");
    CHECK(fine(ann.try_call(&Cart::take, "plum")) == 0);

    // A refusal and a failure leave the state as it was.
    const quark::Result<int> refused = ann.try_call(&Cart::take, "plum");
    says(refused, QUARK_HANDLER_FAILED, "no plum left");
    CHECK(refused.error().data() == "0");
#if QUARK_HPP_EXCEPTIONS
    CHECK(ann.try_call(&Cart::peek, "").error().data() == "1");
#endif
    CHECK(!ann.try_call(&Cart::fail));
    CHECK(fine(ann.try_call(&Cart::total)) == 4);

    // Callers in other languages send JSON.
    const auto raw = [&](const char *method, const char *arguments) { return silo.try_call("Cart", "ann", method, arguments); };
    CHECK(fine(raw("add", R"({"": ["apple"], "quantity": 2})")).text() == "6");
    CHECK(fine(raw("add", R"(["apple"])")).text() == "7");
    says(raw("add", R"([1, 2])"), QUARK_INVALID_ARGUMENT, "Cart.add: item: must be a string, not 1");
    says(raw("add", R"(["apple", 5000000000])"), QUARK_INVALID_ARGUMENT, "quantity: must fit 32 bits, not 5000000000");
    values_come_back();
    float small = 0;
    quark::Json::Rest rest;
    says(quark::Json::decode_state(quark::BytesView("1e300"), small, rest), QUARK_HANDLER_FAILED, "must fit a float of 32 bits");
    says(quark::Json::encode_state(quark::Json::Value{{"name", {"\xff"}}}, rest), QUARK_HANDLER_FAILED, R"(the state["name"][0]: must be UTF-8)");
    says(raw("add", R"(["apple", 1, 2])"), QUARK_INVALID_ARGUMENT, "takes 2 arguments (item, quantity), not 3");
    says(raw("add", R"({"quantity": 1})"), QUARK_INVALID_ARGUMENT, "item: is missing");
    says(raw("add", R"({"": ["apple"], "colour": 1})"), QUARK_INVALID_ARGUMENT, R"(there is no argument "colour")");
    CHECK(fine(raw("add", "\xC1quark" R"({"names":["quantity","item"]})" "\xC1" R"([0, "apple"])")).text() == "7");
    says(raw("add", "\xC1quark" R"({"names":["count","item"]})" "\xC1" R"([0, "apple"])"), QUARK_INVALID_ARGUMENT, R"(no argument "count")");
    says(raw("add", "apple"), QUARK_INVALID_ARGUMENT, "not JSON");
    says(raw("add", ("[" + std::string(200'000, '[') + std::string(200'000, ']') + "]").c_str()), QUARK_INVALID_ARGUMENT, "nested too deeply");
    says(raw("buy", ""), QUARK_INVALID_ARGUMENT, "Cart has no method buy; it has add, total");
    says(raw("_close", ""), QUARK_INVALID_ARGUMENT, "private");
    says(ann.try_call(&Cart::add, "\xff", 1), QUARK_INVALID_ARGUMENT, "must be UTF-8");

    // Answers in parts.
    std::vector<std::string> items;
    CHECK(ann.try_for_each([&](std::string item) { items.push_back(std::move(item)); }, &Cart::list, 1000));
    CHECK(items.size() % 1000 == 0 && items[0] == "apple");
    int seen = 0;
    CHECK(ann.try_for_each([&](std::string) { return ++seen < 10; }, &Cart::list, 1'000'000'000));
    CHECK(seen == 10);
    says(silo.try_call("Cart", "ann", "list", "[1]"), QUARK_HANDLER_FAILED, "Cart.list answers in parts");

    // An interleaved method takes turns.
    const quark::ActorRef<Cart> eve(silo, "eve");
    CHECK(fine(eve.try_call(&Cart::gift, 2)) == 2);
    const quark::Result<int> too_many = eve.try_call(&Cart::gift, 1);
    says(too_many, QUARK_HANDLER_FAILED, "TooMany: total=3");
    CHECK(quark::refusal_of<TooMany>(too_many.error())->total == 3 && !quark::refusal_of<TooMany>(refused.error()));
    CHECK(fine(eve.try_call(&Cart::peek, "gift for eve")) == "2");

    // Reminders.
    for (bool is_timer : {true, false}) says(ann.try_call(&Cart::misspell, is_timer), QUARK_HANDLER_FAILED, "method=\"close\"");
    CHECK(ann.try_call(&Cart::close_in, 3'600'000));
    CHECK(network.advance(2h));
    CHECK(fine(ann.try_call(&Cart::peek, "apple")) == "closed");

#if QUARK_HPP_COROUTINES
    CHECK(fine(quark::ActorRef<Shop>(silo, "corner").try_call(&Shop::sell, "bob", "apple")) == 2);
#endif

    // Actors keep their states when they move to another silo.
    quark::Config second("b");
    second.membership(network.url()).storage("memory://actors-in-cpp");
    quark::add_actor<Cart>(second);
    for (int i = 0; i < 10; ++i) CHECK(fine(quark::ActorRef<Cart>(silo, std::to_string(i)).try_call(&Cart::add, "apple", 1)) == 1);
    quark::Silo other = fine(quark::Silo::start(second));
    CHECK(other.try_wait_for("a"));
    CHECK(silo.try_stop());
    for (int i = 0; i < 10; ++i) CHECK(fine(quark::ActorRef<Cart>(other, std::to_string(i)).try_call(&Cart::add, "apple", 1)) == 2);
    CHECK(quark::ActorRef<Cart>(other, "1").try_call(&Cart::clear));
    CHECK(fine(other.try_call("Cart", "2", "clear")).text() == "null");
    CHECK(fine(quark::ActorRef<Cart>(other, "1").try_call(&Cart::total)) == 0);
    CHECK(other.try_stop());
    return 0;
}
