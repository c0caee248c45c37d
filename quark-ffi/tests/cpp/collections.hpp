// Logs, maps and their followers in C++. A part of actors.cpp, because each program takes long to compile.

class Room : public quark::Actor<int, quark::Json> {
    static std::optional<int> from_length(std::uint32_t schema, quark::BytesView stored) {
        return schema == 1 ? std::optional(static_cast<int>(stored.size())) : std::nullopt;
    }

public:
    static constexpr const char *type_name = "Room";
    static constexpr quark::Log<int> numbers{"numbers", {2, from_length}};
    static constexpr quark::Map<std::pair<std::string, std::uint64_t>, int> seats{"seats"};

    static auto collections() { return quark::collections(numbers, seats); }
    static auto methods() { return quark::methods(quark::method("add", &Room::add), quark::method("check", &Room::check)); }

#if QUARK_HPP_COROUTINES
    /// Adds the sum of the last two numbers and another.
    quark::Task<int> add(int more) {
        const quark::Result<std::vector<int>> last = co_await numbers.last(*this, 2);
        if (!last) co_return last.error();
        co_return append(*last, more);
    }
#else
    void add(quark::Reply<int> reply, int more) {
        numbers.last(*this, 2).then([this, more, reply = std::move(reply)](quark::Result<std::vector<int>> last) mutable {
            reply(last ? append(*last, more) : last.error());
        });
    }
#endif

    int check(int) {
        // Other versions of the program have written these.
        for (std::uint32_t schema : {1u, 3u, 1u}) quark_turn_log_append(turn(), "numbers", QUARK_BYTES("\"old\""), schema, nullptr, nullptr);
        CHECK(fine(numbers.read(*this, 3, 1).try_wait()).at(0) == 5 && numbers.try_trim(*this, 1));
        says(numbers.last(*this, 2).try_wait(), QUARK_HANDLER_FAILED, "numbers cannot be read: it has the schema 3, not 2");
        CHECK(quark::log_begins(numbers.read(*this, 0, 1).try_wait().error()) == 1u && fine(numbers.try_positions(*this)).end == 6);

        const std::string row("a\0", 2);
        CHECK(seats.try_set(*this, {row, 2}, 20) && seats.try_set(*this, {row, 10}, 100) && seats.try_set(*this, {"b", 0}, 0));
        const auto found = fine(seats.items(*this, quark::KeyRange().start(std::pair(row, 3)).stop("b")).try_wait());
        CHECK(found.size() == 1 && found[0].first.first == row && found[0].first.second == 10 && found[0].second == 100);
        CHECK(fails(seats.try_remove(*this, {"a", UINT64_MAX}), QUARK_INVALID_ARGUMENT, "key=18446744073709551615"));
        const quark_key_part_t negative[] = {{"c", 0, false, 0}, {nullptr, 0, true, -1}};
        quark_turn_map_set(turn(), "seats", {negative, 2}, QUARK_BYTES("1"), 1, nullptr);
        CHECK(fails(seats.items(*this).try_wait(), QUARK_HANDLER_FAILED, "the stored key \"c\", -1 of seats has another type"));
        return 0;
    }

private:
    quark::Result<int> append(const std::vector<int> &last, int sum) {
        for (int number : last) sum += number;
        CHECK(numbers.try_append(*this, sum));
        return state() = sum;
    }
};

static void logs_and_maps_are_typed_and_followed() {
    quark::Config config("a");
    config.membership("memory://rooms");
    says(quark::Silo::start(quark::add_actor<Room>(config)), QUARK_INVALID_ARGUMENT, "Room has logs or maps");
    const quark::Silo silo = fine(quark::Silo::start(config.storage("memory://rooms")));
    const quark::ActorRef<Room> room(silo, "7");
    using Page = quark::Entries<int>::Page;

    CHECK(fine(room.try_call(&Room::add, 1)) == 1 && fine(room.try_call(&Room::add, 1)) == 2);
    quark::Entries<int> entries = Room::numbers.follow<Room>(silo, "7", quark::Start::last(0));
    CHECK(entries.try_find_start());
    std::promise<bool> pushed;
    entries.next_then([&](quark::Result<Page> page) { pushed.set_value(fine(page) == Page{{2, 4}}); });
    CHECK(fine(room.try_call(&Room::add, 1)) == 4 && pushed.get_future().get());

    // An entry that cannot be read is an error between its neighbours.
    CHECK(room.try_call(&Room::check, 0));
    CHECK(fine(entries.try_next()).at(0).first == 3);
    says(entries.try_next(), QUARK_HANDLER_FAILED, "numbers at 4 cannot be read");
    CHECK(fine(entries.try_next()).at(0).first == 5);
    says(entries.try_next(1ms), QUARK_TIMEOUT, "no page");
    CHECK(quark::log_begins(Room::numbers.follow(silo, "Room", "7", quark::Start::at(0)).try_next().error()) == 1u);
    says(Room::numbers.follow(silo, "Room", "7", quark::Start::at(0), 0ms).try_next(), QUARK_INVALID_ARGUMENT, "timeout=0ms");

    auto states = quark::states<Room>(silo);
    const auto page = fine(states.try_next());
    CHECK(page.size() == 1 && page[0].first == "7" && page[0].second == 4 && fine(states.try_next()).empty());
#if QUARK_HPP_EXCEPTIONS
    // A loop that is left loses nothing.
    entries = Room::numbers.follow<Room>(silo, "7", quark::Start::at(1));
    CHECK(entries.begin()->second == 2 && entries.begin()->second == 4);
#endif
}
