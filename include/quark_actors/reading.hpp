/// @file
/// Reads of logs and maps, and the schemas of their values. A part of quark_actors.hpp.
#ifndef QUARK_ACTORS_READING_HPP
#define QUARK_ACTORS_READING_HPP

#include "actor.hpp"

namespace quark {

/// Defined in quark_json.hpp.
struct Json;

/// The version of a value's structure, and the function that converts a stored value with another one, lower or higher. If that
/// returns no value, the read fails.
template <class T>
struct Schema {
    std::uint32_t version = 1;
    std::optional<T> (*upgrade)(std::uint32_t schema, BytesView stored) = nullptr;
};

/// The position at which a log now begins, if the error is about entries that it does not have. See quark_error_log_begins.
inline std::optional<std::uint64_t> log_begins(const Error &error) noexcept {
    std::uint64_t position = 0;
    return quark_error_log_begins(error.get(), &position) ? std::optional(position) : std::nullopt;
}

namespace detail {

/// Converts the values of one collection, or the states of one type.
template <class T>
struct Values {
    Schema<T> schema;
    Result<void> (*decode)(BytesView, T &);

    /// `what` names the value in an error.
    Result<T> read(const quark_item_t &item, std::string_view what) const {
        const auto unreadable = [&](const std::string &why) { return Error(QUARK_HANDLER_FAILED, "a stored value of " + std::string(what) + " cannot be read: " + why); };
        Result<T> value = caught([&]() -> Result<T> {
            if (item.schema == schema.version) {
                T decoded{};
                if (Result<void> read = decode(item.value, decoded); !read) return read.error();
                return decoded;
            }
            if (schema.upgrade != nullptr) {
                if (std::optional<T> upgraded = schema.upgrade(item.schema, item.value)) return *std::move(upgraded);
            }
            return Error(QUARK_HANDLER_FAILED, "it has the schema " + std::to_string(item.schema) + ", not " + std::to_string(schema.version) +
                                                   ", and no upgrade converts it");
        });
        if (!value) return unreadable(value.error().message());
        return value;
    }
};

template <class T, class Encoding>
Result<void> decode_value(BytesView bytes, T &value) { return Encoding::decode(bytes, value); }

/// Calls `begin(callback, user_data)`. `end(items, outcome)` then runs exactly once, and owns the items.
template <class Begin, class End>
void pass_items(Begin &&begin, End end) {
    End *const kept = new End(std::move(end));
    const quark_items_fn ended = [](void *user_data, quark_items_t *items, quark_error_t *error) noexcept {
        (*std::unique_ptr<End>(static_cast<End *>(user_data)))(items, said(quark_error_code(error), error));
    };
    if (Result<void> begun = said(begin(ended, kept)); !begun) (*std::unique_ptr<End>(kept))(nullptr, std::move(begun));
}

/// Where C puts the outcome of a read: into the outputs, unless there is a callback.
struct ItemsReceiver {
    quark_items_t **items;
    quark_error_t **error;
    quark_items_fn callback;
    void *user_data;

    /// Calls one of the two forms of a C function.
    template <class Blocking, class Async, class... Given>
    quark_status_t call(Blocking blocking, Async async, Given... arguments) const {
        return callback == nullptr ? blocking(arguments..., items, error) : async(arguments..., callback, user_data);
    }
};

}  // namespace detail

/// A read of a log or a map. It begins with wait(), then() or `co_await`, which must come before its method has ended.
template <class T>
class [[nodiscard]] Reading {
public:
    /// Blocks. Fails with QUARK_REENTRANT in the program's event loop. quark_turn_log_read lists the other errors.
    Result<T> try_wait() && {
        if (problem_) return *problem_;
        quark_items_t *items = nullptr;
        const Result<void> outcome = detail::checked([&](auto **error) { return begin_({&items, error, nullptr, nullptr}); });
        return finish(decode_, items, outcome);
    }
#if QUARK_HPP_EXCEPTIONS
    T wait() && { return std::move(*this).try_wait().value(); }
#endif

    /// Passes the result to a callable `void(Result<T>)`, which must not throw. Never blocks. The callable runs where that of
    /// Caller::call_then() would. It may use the actor if it holds the Reply of its method.
    template <class F>
    void then(F function) && {
        if (problem_) return static_cast<void>(function(Result<T>(*problem_)));
        detail::pass_items([&](quark_items_fn callback, void *user_data) { return begin_({nullptr, nullptr, callback, user_data}); },
                           [function = std::move(function), decode = std::move(decode_)](quark_items_t *items, const Result<void> &outcome) mutable {
                               function(finish(decode, items, outcome));
                           });
    }

#if QUARK_HPP_COROUTINES
    /// In a coroutine: `Result<std::vector<Line>> recent = co_await lines.last(*this, 50);`.
    auto operator co_await() && {
        struct Awaiter {
            Reading reading;
            std::optional<Result<T>> result;

            bool await_ready() const noexcept { return false; }
            void await_suspend(std::coroutine_handle<> coroutine) {
                // The coroutine, and this object with it, may be gone when then() returns.
                Reading(std::move(reading)).then([this, coroutine, context = Context::current()](Result<T> got) {
                    result.emplace(std::move(got));
                    context.run([&] { coroutine.resume(); });
                });
            }
            Result<T> await_resume() { return *std::move(result); }
        };
        return Awaiter{std::move(*this), {}};
    }
#endif

private:
    template <class V, class Encoding>
    friend class Log;
    template <class K, class V, class Encoding>
    friend class Map;
    using Begin = std::function<quark_status_t(const detail::ItemsReceiver &)>;
    using Decode = std::function<Result<T>(const quark_items_t *)>;

    Reading(std::optional<Error> problem, Begin begin, Decode decode)
        : problem_(std::move(problem)), begin_(std::move(begin)), decode_(std::move(decode)) {}

    static Result<T> finish(const Decode &decode, quark_items_t *items, const Result<void> &outcome) {
        const detail::Handle<quark_items_t, quark_items_free> owned(items);
        return outcome ? decode(items) : Result<T>(outcome.error());
    }

    std::optional<Error> problem_;
    Begin begin_;
    Decode decode_;
};

}  // namespace quark

#endif
