/// @file
/// Reads from outside of actors: following a log, and listing the states of a type. A part of quark_actors.hpp.
#ifndef QUARK_ACTORS_FOLLOWING_HPP
#define QUARK_ACTORS_FOLLOWING_HPP

#include "reading.hpp"

namespace quark {

/// Where a follower begins.
struct Start {
    /// At this position.
    static constexpr Start at(std::uint64_t position) noexcept { return {position, false}; }
    /// With up to this many of the entries that exist; with 0, at the first new one.
    static constexpr Start last(std::uint64_t count) noexcept { return {count, true}; }

    std::uint64_t number;
    bool is_from_end;
};

/// Values in pages, each with its position or the id of its actor. They are fetched only while the program asks for them. A value
/// that cannot be read is an error, after which the others follow. Only one thread may use this object at a time.
template <class Label, class T>
class Pages {
public:
    using Row = std::pair<Label, T>;
    using Page = std::vector<Row>;

    /// Use Log::follow() or states(). `open(pages, error)` calls C, unless the arguments have a problem.
    template <class F>
    Pages(const detail::Arguments &arguments, F &&open, std::string name, const char *encoding, detail::Values<T> values)
        : rest_(new Rest{std::move(name), encoding, values, nullptr, 0}) {
        quark_pages_t *pages = nullptr;
        opened_ = arguments.problem() ? *arguments.problem() : detail::checked([&](auto **error) { return open(&pages, error); });
        pages_.reset(pages);
    }

    /// Finds the place of a follower now, so that it misses no entry that is added from now on. Blocks.
    Result<void> try_find_start() {
        return opened_ ? detail::checked([&](auto **error) { return quark_pages_begin(pages_.get(), nullptr, error); }) : opened_;
    }

    /// Waits for the next page, by default without a time limit. An empty one marks the end. See quark_pages_next.
    Result<Page> try_next(Timeout timeout = {}) { return next_rows(timeout, SIZE_MAX); }

    /// The same without waiting. A callable `void(Result<Page>)`, which must not throw, gets the page where that of
    /// Caller::call_then() would, and may ask for the next. If this object is destroyed meanwhile, it gets QUARK_CANCELLED.
    template <class F>
    void next_then(F function) {
        if (!opened_ || !rest_->is_empty()) return static_cast<void>(function(try_next()));
        detail::pass_items([pages = pages_.get()](quark_items_fn callback, void *user_data) { return quark_pages_next_async(pages, callback, user_data); },
                           [function = std::move(function), rest = rest_](quark_items_t *items, const Result<void> &outcome) mutable {
                               function(outcome ? (rest->fill(items), rest->take(SIZE_MAX)) : Result<Page>(outcome.error()));
                           });
    }

#if QUARK_HPP_EXCEPTIONS
    void find_start() { try_find_start().value(); }
    Page next(Timeout timeout = {}) { return try_next(timeout).value(); }

    /// For `for (const auto &[position, line] : pages)`. A loop that is left early can be followed by another, which begins with
    /// the next row.
    class Iterator {
    public:
        using iterator_category = std::input_iterator_tag;
        using value_type = Row;
        using difference_type = std::ptrdiff_t;
        using pointer = const Row *;
        using reference = const Row &;

        explicit Iterator(Pages *pages) : pages_(pages) { ++*this; }
        const Row &operator*() const noexcept { return one_.front(); }
        const Row *operator->() const noexcept { return one_.data(); }
        Iterator &operator++() {
            if (pages_ != nullptr) one_ = pages_->next_rows({}, 1).value();
            return *this;
        }
        bool operator==(const Iterator &other) const noexcept { return one_.empty() == other.one_.empty(); }
        bool operator!=(const Iterator &other) const noexcept { return !(*this == other); }

    private:
        Pages *pages_;
        Page one_;
    };
    Iterator begin() { return Iterator(this); }
    Iterator end() { return Iterator(nullptr); }
#endif

private:
    /// The rows that C has given and the program has not.
    struct Rest {
        std::string name;
        std::string_view encoding;
        detail::Values<T> values;
        detail::Handle<quark_items_t, quark_items_free> items;
        std::size_t at;

        bool is_empty() const noexcept { return at == quark_items_count(items.get()); }

        void fill(quark_items_t *page) { items.reset(page), at = 0; }

        /// Returns the rows before the first that cannot be read, or else the error of that one.
        Result<Page> take(std::size_t most) {
            Page page;
            for (; !is_empty() && page.size() < most; ++at) {
                Result<Row> row = read(*quark_items_at(items.get(), at));
                if (!row && !page.empty()) break;
                if (!row) return ++at, row.error();
                page.push_back(*std::move(row));
            }
            return page;
        }

        Result<Row> read(const quark_item_t &item) const {
            const std::string what = name + (item.actor_id != nullptr ? "/" + std::string(item.actor_id) : " at " + std::to_string(item.position));
            if (const std::string found = quark_items_encoding(items.get()); found != encoding) {
                return Error(QUARK_HANDLER_FAILED, what + " has the encoding " + found + ", not " + std::string(encoding));
            }
            Result<T> value = values.read(item, what);
            if (!value) return value.error();
            if constexpr (std::is_same_v<Label, std::string>) {
                return Row(item.actor_id, *std::move(value));
            } else {
                return Row(item.position, *std::move(value));
            }
        }
    };

    Result<Page> next_rows(Timeout timeout, std::size_t most) {
        detail::Arguments arguments;
        const std::uint64_t timeout_ms = arguments.ms("timeout", timeout);
        if (arguments.problem()) return *arguments.problem();
        if (!opened_) return opened_.error();
        if (rest_->is_empty()) {
            quark_items_t *items = nullptr;
            const Result<void> outcome = detail::checked([&](auto **error) { return quark_pages_next(pages_.get(), timeout_ms, &items, error); });
            if (!outcome) return outcome.error();
            rest_->fill(items);
        }
        return rest_->take(most);
    }

    Result<void> opened_;
    detail::Handle<quark_pages_t, quark_pages_free> pages_;
    /// Shared with the callback of next_then().
    std::shared_ptr<Rest> rest_;
};

/// The entries of a log that is followed, with their positions.
template <class T>
using Entries = Pages<std::uint64_t, T>;

/// Lists the ids and stored states of a type whose class the program does not have. See quark_silo_states.
template <class State, class Encoding = Json, class C>
Pages<std::string, State> states_of(const Caller<C> &caller, std::string_view actor_type, Schema<State> schema = {}, Timeout timeout = {}) {
    detail::Arguments arguments;
    const std::string type = arguments.text("actor_type", actor_type);
    const std::uint64_t timeout_ms = arguments.ms("timeout", timeout);
    const auto open = [&](auto **pages, auto **error) { return C::states(caller.get(), type.c_str(), timeout_ms, pages, error); };
    const auto decode = [](BytesView bytes, State &state) -> Result<void> {
        typename Encoding::Rest rest;
        return Encoding::decode_state(bytes, state, rest);
    };
    return {arguments, open, type, Encoding::name, {schema, decode}};
}

/// Lists the ids and stored states of a class, without starting the actors: `for (const auto &[id, cart] : quark::states<Cart>(silo))`.
/// It is no snapshot. A type whose ActorOptions::schema is not 1 needs `schema`.
template <class A, class C>
auto states(const Caller<C> &caller, Schema<typename A::StateType> schema = {}, Timeout timeout = {}) {
    return quark::states_of<typename A::StateType, typename A::EncodingType>(caller, A::type_name, schema, timeout);
}

}  // namespace quark

#endif
