/// @file
/// Logs and maps: state that can grow; see docs/actors/collections.md. A part of quark_actors.hpp.
///
/// They are constants of an actor class: `static constexpr quark::Log<Line> lines{"lines"};`. Their functions take the actor
/// first: `*this` in its methods and hooks, or for reads the Beside of an interleaved method or a job. Writes never block, and are
/// stored with their turn or not at all. A turn reads its own writes, an interleaved method what is stored. Values must be
/// default-constructible and encodable. `Encoding` is that of the actor.
#ifndef QUARK_ACTORS_COLLECTIONS_HPP
#define QUARK_ACTORS_COLLECTIONS_HPP

#include "following.hpp"
#include "map_keys.hpp"

namespace quark {

/// The position of a log's first entry, and that of its next one.
struct Positions {
    std::uint64_t start = 0, end = 0;
};

namespace detail {

template <class A>
struct EncodingOf {
    using type = typename A::EncodingType;
};
template <class A>
struct EncodingOf<Beside<A>> : EncodingOf<A> {};

/// Passes on the actor of a write.
template <class A>
const A &writer(const A &actor) noexcept {
    static_assert(!IsBeside<A>::value, "a Beside only reads; change a log or a map within in_turn(), with the actor");
    return actor;
}

/// What logs and maps share.
template <class T, class Encoding>
class Collection {
public:
    /// `name` is stored, and must stay valid. `schema` is stored with each value.
    constexpr explicit Collection(const char *name, Schema<T> schema = {}) noexcept : name_(name), schema_(schema) {}

    constexpr const char *name() const noexcept { return name_; }

protected:
    template <class A>
    static quark_turn_t *turn_of(const A &actor) noexcept {
        static_assert(std::is_same_v<typename EncodingOf<A>::type, Encoding>, "a Log or a Map needs the encoding of its actor as its last parameter");
        return RunningTurn::of(actor);
    }

    std::optional<Error> problem_of(const quark_turn_t *turn, const std::optional<Error> &of_key = {}) const {
        if (turn != nullptr) return of_key;
        return Error(QUARK_INVALID_ARGUMENT, std::string(view(name_)) + ": the actor has no turn now; an interleaved method or a job passes its Beside");
    }

    /// Calls `function(turn, error)`.
    template <class A, class F>
    Result<void> with_turn(const A &actor, F &&function, const std::optional<Error> &of_key = {}) const {
        quark_turn_t *const turn = turn_of(actor);
        if (std::optional<Error> problem = problem_of(turn, of_key)) return *std::move(problem);
        return checked([&](auto **error) { return function(turn, error); });
    }

    Result<std::string> encode(const T &value) const {
        Result<std::string> encoded = Encoding::encode(value);
        if (encoded) return encoded;
        return Error(encoded.error().code(), "a value for " + std::string(view(name_)) + ": " + encoded.error().message());
    }

    Values<T> values() const noexcept { return {schema_, decode_value<T, Encoding>}; }

    const char *name_;
    Schema<T> schema_;
};

}  // namespace detail

/// Entries with positions from 0, of which an actor may have any number.
template <class T, class Encoding = Json>
class Log : public detail::Collection<T, Encoding> {
public:
    using detail::Collection<T, Encoding>::Collection;

    /// Adds an entry, and returns its position. See quark_turn_log_append.
    template <class A>
    Result<std::uint64_t> try_append(A &actor, const T &entry) const {
        const Result<std::string> encoded = this->encode(entry);
        if (!encoded) return encoded.error();
        std::uint64_t position = 0;
        const Result<void> appended = this->with_turn(detail::writer(actor), [&](auto *turn, auto **error) {
            return quark_turn_log_append(turn, this->name_, BytesView(*encoded).get(), this->schema_.version, &position, error);
        });
        if (!appended) return appended.error();
        return position;
    }
    /// Drops the entries before a position. The others keep their positions.
    template <class A>
    Result<void> try_trim(A &actor, std::uint64_t before) const {
        return this->with_turn(detail::writer(actor), [&](auto *turn, auto **error) { return quark_turn_log_trim(turn, this->name_, before, error); });
    }
    /// Needs no read.
    template <class A>
    Result<Positions> try_positions(const A &actor) const {
        Positions found;
        const Result<void> known = this->with_turn(actor, [&](auto *turn, auto **error) {
            return quark_turn_log_positions(turn, this->name_, &found.start, &found.end, error);
        });
        if (!known) return known.error();
        return found;
    }
#if QUARK_HPP_EXCEPTIONS
    template <class A>
    std::uint64_t append(A &actor, const T &entry) const { return try_append(actor, entry).value(); }
    template <class A>
    void trim(A &actor, std::uint64_t before) const { try_trim(actor, before).value(); }
    template <class A>
    Positions positions(const A &actor) const { return try_positions(actor).value(); }
#endif

    /// Reads up to `limit` entries, at most 10,000. A `start` that is trimmed or beyond the end is an error; see log_begins().
    template <class A>
    Reading<std::vector<T>> read(const A &actor, std::uint64_t start, std::size_t limit) const {
        return entries(this->turn_of(actor), quark_turn_log_read, quark_turn_log_read_async, start, limit);
    }
    /// Reads the last entries, the oldest first.
    template <class A>
    Reading<std::vector<T>> last(const A &actor, std::size_t count) const {
        return entries(this->turn_of(actor), quark_turn_log_last, quark_turn_log_last_async, count);
    }

    /// Follows this log of an actor from any silo or client: each entry comes once and in order, through moves, restarts and
    /// crashes, until the actor is deleted. Never blocks. See quark_silo_follow.
    template <class C>
    Entries<T> follow(const Caller<C> &caller, std::string_view actor_type, std::string_view actor_id, Start start, Timeout timeout = {}) const {
        detail::Arguments arguments;
        const std::string type = arguments.text("actor_type", actor_type), id = arguments.text("actor_id", actor_id);
        const std::uint64_t timeout_ms = arguments.ms("timeout", timeout);
        const auto open = [&](auto **pages, auto **error) {
            return C::follow(caller.get(), type.c_str(), id.c_str(), this->name_, start.number, start.is_from_end, timeout_ms, pages, error);
        };
        return {arguments, open, std::string(detail::view(this->name_)), Encoding::name, this->values()};
    }
    /// The same with a class: `Room::lines.follow<Room>(silo, "7", quark::Start::at(0))`.
    template <class A, class C>
    Entries<T> follow(const Caller<C> &caller, std::string_view actor_id, Start start, Timeout timeout = {}) const {
        return follow(caller, A::type_name, actor_id, start, timeout);
    }

private:
    template <class... Listed>
    friend struct Collections;
    static constexpr auto declare = quark_config_set_actor_log;

    template <class Blocking, class Async, class... Given>
    Reading<std::vector<T>> entries(const quark_turn_t *turn, Blocking blocking, Async async, Given... arguments) const {
        const auto begin = [=, name = this->name_](const detail::ItemsReceiver &to) { return to.call(blocking, async, turn, name, arguments...); };
        return {this->problem_of(turn), begin, [log = *this](const quark_items_t *items) { return log.decode(items); }};
    }

    Result<std::vector<T>> decode(const quark_items_t *items) const {
        std::vector<T> entries;
        while (const quark_item_t *item = quark_items_at(items, entries.size())) {
            Result<T> entry = this->values().read(*item, this->name_);
            if (!entry) return entry.error();
            entries.push_back(*std::move(entry));
        }
        return entries;
    }
};

/// Values by ordered keys, of which an actor may have any number. `K` is std::string, an integer, or a tuple or pair of them. A
/// value that was read is a copy: set() stores it again.
template <class K, class V, class Encoding = Json>
class Map : public detail::Collection<V, Encoding> {
public:
    using detail::Collection<V, Encoding>::Collection;

    /// See quark_turn_map_set.
    template <class A>
    Result<void> try_set(A &actor, const K &key, const V &value) const {
        const Result<std::string> encoded = this->encode(value);
        if (!encoded) return encoded.error();
        detail::MapKey own(key);
        const auto set = [&](auto *turn, auto **error) {
            return quark_turn_map_set(turn, this->name_, own.get(), BytesView(*encoded).get(), this->schema_.version, error);
        };
        return this->with_turn(detail::writer(actor), set, own.problem());
    }
    /// Removes a key, if it is there.
    template <class A>
    Result<void> try_remove(A &actor, const K &key) const {
        detail::MapKey own(key);
        return this->with_turn(detail::writer(actor), [&](auto *turn, auto **error) { return quark_turn_map_remove(turn, this->name_, own.get(), error); }, own.problem());
    }
    /// Removes all keys.
    template <class A>
    Result<void> try_clear(A &actor) const {
        return this->with_turn(detail::writer(actor), [&](auto *turn, auto **error) { return quark_turn_map_clear(turn, this->name_, error); });
    }
#if QUARK_HPP_EXCEPTIONS
    template <class A>
    void set(A &actor, const K &key, const V &value) const { try_set(actor, key, value).value(); }
    template <class A>
    void remove(A &actor, const K &key) const { try_remove(actor, key).value(); }
    template <class A>
    void clear(A &actor) const { try_clear(actor).value(); }
#endif

    /// Reads the value of a key.
    template <class A>
    Reading<std::optional<V>> get(const A &actor, const K &key) const {
        return reading(this->turn_of(actor), quark_turn_map_get, quark_turn_map_get_async, detail::MapKey(key), &Map::decode_value);
    }
    /// Reads pairs in the order of their keys.
    template <class A>
    Reading<std::vector<std::pair<K, V>>> items(const A &actor, const KeyRange &range = {}) const {
        return reading(this->turn_of(actor), quark_turn_map_items, quark_turn_map_items_async, range, &Map::decode_pairs);
    }

private:
    template <class... Listed>
    friend struct Collections;
    static constexpr auto declare = quark_config_set_actor_map;

    template <class Blocking, class Async, class Keys, class T>
    Reading<T> reading(const quark_turn_t *turn, Blocking blocking, Async async, Keys keys, Result<T> (Map::*decode)(const quark_items_t *) const) const {
        auto begin = [=, name = this->name_](const detail::ItemsReceiver &to) mutable { return to.call(blocking, async, turn, name, keys.get()); };
        return {this->problem_of(turn, keys.problem()), begin, [map = *this, decode](const quark_items_t *items) { return (map.*decode)(items); }};
    }

    Result<std::optional<V>> decode_value(const quark_items_t *items) const {
        if (quark_items_count(items) == 0) return std::optional<V>();
        Result<V> value = this->values().read(*quark_items_at(items, 0), this->name_);
        if (!value) return value.error();
        return std::optional<V>(std::in_place, *std::move(value));
    }

    Result<std::vector<std::pair<K, V>>> decode_pairs(const quark_items_t *items) const {
        std::vector<std::pair<K, V>> pairs;
        while (const quark_item_t *item = quark_items_at(items, pairs.size())) {
            K key{};
            if (!detail::MapKey::read(item->key, key)) {
                return Error(QUARK_HANDLER_FAILED, "the stored key " + detail::MapKey::shown(item->key) + " of " + this->name_ + " has another type");
            }
            Result<V> value = this->values().read(*item, this->name_);
            if (!value) return value.error();
            pairs.emplace_back(std::move(key), *std::move(value));
        }
        return pairs;
    }
};

/// The logs and maps of a class.
template <class... Listed>
struct Collections {
    std::tuple<Listed...> listed;

    void add_to(quark_config_t *config, const char *type) const {
        std::apply([&](const auto &...each) { (each.declare(config, type, each.name()), ...); }, listed);
    }
};

/// The list that a class returns from its static function `collections()`: `return quark::collections(lines, members);`. With it,
/// a silo without a store does not start, and followers of other names are refused.
template <class... Listed>
constexpr Collections<Listed...> collections(Listed... listed) { return {std::tuple<Listed...>(listed...)}; }

namespace detail {

template <class A, class = void>
struct ListsCollections : std::false_type {};
template <class A>
struct ListsCollections<A, std::void_t<decltype(&decltype(A::collections())::add_to)>> : std::true_type {};

}  // namespace detail

}  // namespace quark

#endif
