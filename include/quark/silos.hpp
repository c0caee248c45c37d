/// @file
/// Silos, clients and their calls. A part of quark.hpp.
#ifndef QUARK_SILOS_HPP
#define QUARK_SILOS_HPP

#include <cstdio>

#include "config.hpp"
#include "envelopes.hpp"

namespace quark {

/// Handle of an asynchronous call, which can be cancelled. Destroying it does not affect the call.
class Call {
public:
    Call() = default;
    explicit Call(quark_call_t *call) noexcept : call_(call) {}

    /// Cancels the call, which then fails with QUARK_CANCELLED. Returns whether it was still in progress.
    bool cancel() { return quark_call_cancel(call_.get()); }

private:
    detail::Handle<quark_call_t, quark_call_free> call_;
};

/// The parts of an answer, in order. Destroying it tells the handler that the caller has stopped reading.
class Parts {
public:
    explicit Parts(quark_parts_t *parts) noexcept : parts_(parts) {}

    /// Waits for the next part; no value after the last one.
    Result<std::optional<Bytes>> try_next() {
        return detail::made<quark_bytes_t>([&](auto **part, auto **error) { return quark_parts_next(parts_.get(), part, error); },
                                           [](quark_bytes_t *part) {
                                               return part == nullptr ? std::optional<Bytes>() : std::optional<Bytes>(Bytes(part));
                                           });
    }
    quark_parts_t *get() const noexcept { return parts_.get(); }

#if QUARK_HPP_EXCEPTIONS
    std::optional<Bytes> next() { return try_next().value(); }

    /// For `for (const quark::Bytes &part : parts)`.
    class Iterator {
    public:
        using iterator_category = std::input_iterator_tag;
        using value_type = Bytes;
        using difference_type = std::ptrdiff_t;
        using pointer = const Bytes *;
        using reference = const Bytes &;

        explicit Iterator(Parts *parts) : parts_(parts) { ++*this; }
        const Bytes &operator*() const noexcept { return *part_; }
        const Bytes *operator->() const noexcept { return &*part_; }
        Iterator &operator++() {
            part_ = parts_ == nullptr ? std::nullopt : parts_->next();
            return *this;
        }
        bool operator==(const Iterator &other) const noexcept { return part_.has_value() == other.part_.has_value(); }
        bool operator!=(const Iterator &other) const noexcept { return !(*this == other); }

    private:
        Parts *parts_;
        std::optional<Bytes> part_;
    };
    Iterator begin() { return Iterator(this); }
    Iterator end() { return Iterator(nullptr); }
#endif

private:
    detail::Handle<quark_parts_t, quark_parts_free> parts_;
};

namespace detail {

/// Calls `begin(user_data)`, whose callback then owns the function. If that fails, the function gets a `Result<T>` with the error.
template <class T, class F, class Begin>
void with_callback(F function, Begin &&begin) {
    auto kept = std::make_unique<F>(std::move(function));
    let_go(kept.get());
    const quark_status_t status = begin(kept.get());
    if (status != QUARK_OK) {
        (*kept)(Result<T>(Error(status)));
    } else {
        static_cast<void>(kept.release());
    }
}

/// Such a callback for a function that takes a `Result<Bytes>`.
template <class F>
void end_call(void *user_data, quark_bytes_t *reply, quark_error_t *error) noexcept {
    const Callbacks running;
    take_over(user_data);
    const std::unique_ptr<F> function(static_cast<F *>(user_data));
    (*function)(error != nullptr ? Result<Bytes>(Error(error)) : Result<Bytes>(Bytes(reply)));
}

}  // namespace detail

/// The outcomes of a broadcast, by the ids of the silos.
using Replies = std::map<std::string, Result<Bytes>>;

/// Operations common to silos and clients, implemented with the C functions listed in `C`.
template <class C>
class Caller {
public:
    Caller(Caller &&) noexcept = default;
    Caller &operator=(Caller &&other) noexcept {
        if (this != &other) {
            leave();
            handle_ = std::move(other.handle_);
        }
        return *this;
    }
    /// Leaves without waiting for running requests, unlike stop(). Blocks until running callbacks have returned,
    /// unless called by one of them.
    ~Caller() { leave(); }

    /// Calls an actor, wherever it lives, and waits for the reply.
    Result<Bytes> try_call(std::string_view actor_type, std::string_view actor_id, std::string_view method,
                           BytesView payload = {}, Timeout timeout = {}) const {
        return call_now(Message(actor_type, actor_id, method, timeout), payload);
    }

    /// Calls an actor so that the call takes effect once; see quark_silo_call_with_key. With std::nullopt, Quark makes a key.
    Result<Bytes> try_call_with_key(std::optional<std::string_view> key, std::string_view actor_type, std::string_view actor_id,
                                    std::string_view method, BytesView payload = {}, Timeout timeout = {}) const {
        return call_now(Message(actor_type, actor_id, method, timeout).with_key(key), payload);
    }

    /// Calls an actor and passes the outcome to a callable `void(Result<Bytes>)`, exactly once: on a callback thread,
    /// or in Loop::run() if the config has a loop. If the call cannot be made, the callable runs at once on this
    /// thread.
    template <class F>
    Call call_then(std::string_view actor_type, std::string_view actor_id, std::string_view method, BytesView payload,
                   Timeout timeout, F function) const {
        return call_later(Message(actor_type, actor_id, method, timeout), payload, std::move(function));
    }

    /// Like call_then(), with the key of try_call_with_key().
    template <class F>
    Call call_with_key_then(std::optional<std::string_view> key, std::string_view actor_type, std::string_view actor_id,
                            std::string_view method, BytesView payload, Timeout timeout, F function) const {
        return call_later(Message(actor_type, actor_id, method, timeout).with_key(key), payload, std::move(function));
    }

    /// Calls an actor whose handler answers in parts. The timeout applies to the first part. Errors that occur
    /// after this function has returned are reported by Parts::try_next().
    Result<Parts> try_call_parts(std::string_view actor_type, std::string_view actor_id, std::string_view method,
                                 BytesView payload = {}, Timeout timeout = {}) const {
        const Message message(actor_type, actor_id, method, timeout);
        if (message.problem()) return *message.problem();
        return detail::made<quark_parts_t>(
            [&](auto **parts, auto **error) {
                return C::call_parts(get(), message.actor_type.c_str(), message.actor_id.c_str(), message.method.c_str(),
                                     payload.get(), message.timeout_ms, parts, error);
            },
            [](quark_parts_t *parts) { return Parts(parts); });
    }

    /// Calls an actor and returns a future of the outcome. `call` may be nullptr; otherwise it receives a handle to
    /// cancel the call.
    std::future<Result<Bytes>> try_call_async(std::string_view actor_type, std::string_view actor_id,
                                              std::string_view method, BytesView payload = {}, Timeout timeout = {},
                                              Call *call = nullptr) const {
        std::promise<Result<Bytes>> promise;
        auto future = promise.get_future();
        auto keep = [promise = std::move(promise)](Result<Bytes> ending) mutable { promise.set_value(std::move(ending)); };
        Call made = call_then(actor_type, actor_id, method, payload, timeout, std::move(keep));
        if (call != nullptr) *call = std::move(made);
        return future;
    }

    /// Calls an actor and passes the outcome, with `user_data`, to Config::on_endings().
    Result<Call> try_call_batched(std::string_view actor_type, std::string_view actor_id, std::string_view method,
                                  BytesView payload, Timeout timeout, void *user_data) const {
        const Message message(actor_type, actor_id, method, timeout);
        if (message.problem()) return *message.problem();
        quark_call_t *call = nullptr;
        const quark_status_t status =
            C::call_async(get(), message.actor_type.c_str(), message.actor_id.c_str(), message.method.c_str(),
                          payload.get(), message.timeout_ms, nullptr, user_data, &call);
        if (auto problem = unbatched(status)) return *std::move(problem);
        return Call(call);
    }

    /// Makes several calls at once, which costs less than separate calls, and passes their outcomes to
    /// Config::on_endings(). Calls to one actor keep their order.
    Result<void> try_call_many(const std::vector<Outgoing> &calls, Timeout timeout = {}) const {
        detail::Arguments arguments;
        const std::uint64_t timeout_ms = arguments.ms("timeout", timeout);
        std::vector<quark_message_t> messages;
        messages.reserve(calls.size());
        for (const Outgoing &call : calls) {
            for (const std::string *text : {&call.actor_type, &call.actor_id, &call.method}) {
                if (text->find('\0') == text->npos) continue;
                const char *name = text == &call.actor_type ? ".actor_type" : text == &call.actor_id ? ".actor_id" : ".method";
                arguments.text("calls[" + std::to_string(messages.size()) + "]" + name, *text);
            }
            messages.push_back({call.actor_type.c_str(), call.actor_id.c_str(), call.method.c_str(), call.payload.get(),
                                call.user_data});
        }
        if (arguments.problem()) return *arguments.problem();
        const quark_status_t status = C::call_many(get(), messages.data(), messages.size(), timeout_ms, nullptr);
        if (auto problem = unbatched(status)) return *std::move(problem);
        return {};
    }

    /// Calls the handler of a type on each silo that serves it, and returns their outcomes by their ids; see quark_silo_broadcast.
    Result<Replies> try_broadcast(std::string_view actor_type, std::string_view method, BytesView payload = {}, Timeout timeout = {}) const {
        const Message message(actor_type, {}, method, timeout);
        if (message.problem()) return *message.problem();
        return detail::made<quark_replies_t>(
            [&](auto **replies, auto **error) {
                return C::broadcast(get(), message.actor_type.c_str(), message.method.c_str(), payload.get(), message.timeout_ms, replies, error);
            },
            [](quark_replies_t *made) {
                const detail::Handle<quark_replies_t, quark_replies_free> owned(made);
                Replies replies;
                for (std::size_t i = 0; i < quark_replies_count(made); ++i) {
                    replies.emplace(quark_replies_silo_id(made, i),
                                    detail::made<quark_bytes_t>([&](auto **reply, auto **error) { return quark_replies_get(made, i, reply, error); },
                                                                [](quark_bytes_t *reply) { return Bytes(reply); }));
                }
                return replies;
            });
    }

    /// Sends a one-way request. Waits for room at the handler, and returns once it is queued on a live link.
    Result<void> try_notify(std::string_view actor_type, std::string_view actor_id, std::string_view method,
                            BytesView payload = {}, Timeout timeout = {}) const {
        const Message message(actor_type, actor_id, method, timeout);
        if (message.problem()) return *message.problem();
        detail::OpenSpan span({false, actor_type, method, {}, {}});
        Result<void> sent;
        span.pass_on([&] {
            sent = detail::checked([&](auto **error) {
                return C::notify(get(), message.actor_type.c_str(), message.actor_id.c_str(), message.method.c_str(),
                                 payload.get(), message.timeout_ms, error);
            });
        });
        span.end_with(sent);
        return sent;
    }

    /// The same without waiting. A callable `void(Result<void>)` gets the outcome where that of call_then() would.
    template <class F>
    void notify_then(std::string_view actor_type, std::string_view actor_id, std::string_view method, BytesView payload,
                     Timeout timeout, F function) const {
        const Message message(actor_type, actor_id, method, timeout);
        if (message.problem()) return static_cast<void>(function(Result<void>(*message.problem())));
        // Shared with the callback, which may run before pass_on() returns.
        const auto span = std::make_shared<detail::OpenSpan>(detail::OpenSpan({false, actor_type, method, {}, {}}));
        auto ended = [span, function = std::move(function)](const Result<Bytes> &reply) mutable {
            Result<void> sent = reply ? Result<void>() : Result<void>(reply.error());
            span->end_with(sent);
            function(std::move(sent));
        };
        span->pass_on([&] {
            detail::with_callback<Bytes>(std::move(ended), [&](void *user_data) {
                return C::notify_async(get(), message.actor_type.c_str(), message.actor_id.c_str(), message.method.c_str(),
                                       payload.get(), message.timeout_ms, &detail::end_call<decltype(ended)>, user_data);
            });
        });
    }

    /// Sends a request envelope and waits for the response envelope, which may have an error from the handler. A
    /// one-way envelope has no response.
    Result<std::optional<Envelope>> try_send(const Envelope &envelope, Timeout timeout = {}) const {
        detail::Arguments arguments;
        const std::uint64_t timeout_ms = arguments.ms("timeout", timeout);
        if (arguments.problem()) return *arguments.problem();
        return detail::made<quark_envelope_t>(
            [&](auto **response, auto **error) { return C::send(get(), envelope.get(), timeout_ms, response, error); },
            [](quark_envelope_t *response) {
                return response == nullptr ? std::optional<Envelope>() : std::optional<Envelope>(Envelope(response));
            });
    }

    /// The same without waiting. A callable `void(Result<std::optional<Envelope>>)` gets the outcome where that of
    /// call_then() would.
    template <class F>
    void send_then(const Envelope &envelope, Timeout timeout, F function) const {
        using Response = std::optional<Envelope>;
        detail::Arguments arguments;
        const std::uint64_t timeout_ms = arguments.ms("timeout", timeout);
        if (arguments.problem()) return static_cast<void>(function(Result<Response>(*arguments.problem())));
        const quark_response_fn ended = [](void *user_data, quark_envelope_t *response, quark_error_t *error) noexcept {
            const detail::Callbacks running;
            detail::take_over(user_data);
            const std::unique_ptr<F> kept(static_cast<F *>(user_data));
            (*kept)(error != nullptr ? Result<Response>(Error(error))
                                     : Result<Response>(response == nullptr ? Response() : Response(Envelope(response))));
        };
        detail::with_callback<Response>(std::move(function), [&](void *user_data) {
            return C::send_async(get(), envelope.get(), timeout_ms, ended, user_data);
        });
    }

    /// The id of the silo that owns an actor; no value if no silo serves its type.
    Result<std::optional<std::string>> try_owner(std::string_view actor_type, std::string_view actor_id) const {
        detail::Arguments arguments;
        const std::string type = arguments.text("actor_type", actor_type), id = arguments.text("actor_id", actor_id);
        if (arguments.problem()) return *arguments.problem();
        return detail::made<char>(
            [&](auto **owner, auto **error) { return C::owner(get(), type.c_str(), id.c_str(), owner, error); },
            detail::taken);
    }

    /// Explains which silo owns an actor according to the current view, and which silos would take over.
    Result<Explanation> try_explain(std::string_view actor_type, std::string_view actor_id) const {
        detail::Arguments arguments;
        const std::string type = arguments.text("actor_type", actor_type), id = arguments.text("actor_id", actor_id);
        if (arguments.problem()) return *arguments.problem();
        return detail::made<quark_explanation_t>(
            [&](auto **made, auto **error) { return C::explain(get(), type.c_str(), id.c_str(), made, error); },
            [](quark_explanation_t *made) { return Explanation(made); });
    }

    /// A copy of the ring of an actor type in the current view.
    Result<HashRing> try_ring(std::string_view actor_type) const {
        detail::Arguments arguments;
        const std::string type = arguments.text("actor_type", actor_type);
        if (arguments.problem()) return *arguments.problem();
        return detail::made<quark_ring_t>(
            [&](auto **ring, auto **error) { return C::ring(get(), type.c_str(), ring, error); },
            [](quark_ring_t *ring) { return HashRing(ring); });
    }

    /// The silos of the current view.
    Result<SiloList> try_silos() const {
        return detail::made<quark_silo_list_t>([&](auto **silos, auto **error) { return C::silos(get(), silos, error); },
                                               [](quark_silo_list_t *silos) { return SiloList(silos); });
    }

    /// The silos that would own an actor if its owners left one after another: at most `most`. See
    /// quark_silo_next_owners.
    Result<std::vector<std::string>> try_next_owners(std::string_view actor_type, std::string_view actor_id,
                                                     std::size_t most) const {
        return ranked(C::next_owners, actor_type, actor_id, most);
    }

    /// The silos for replicas of an actor, spread over zones, at most `most`; see quark_silo_successors.
    Result<std::vector<std::string>> try_successors(std::string_view actor_type, std::string_view actor_id,
                                                    std::size_t most) const {
        return ranked(C::successors, actor_type, actor_id, most);
    }

    /// The health of the silo or client. Never blocks.
    Result<Health> try_health() const {
        std::int32_t state = 0;
        std::int64_t since_ms = 0;
        char *reason = nullptr;
        const quark_status_t status = C::health(get(), &state, &since_ms, &reason);
        if (status != QUARK_OK) return Error(status);
        using std::chrono::system_clock;
        const auto since = std::chrono::duration_cast<system_clock::duration>(std::chrono::milliseconds(since_ms));
        return Health{state, system_clock::time_point(since), detail::taken(reason).value_or(std::string())};
    }

    /// Waits until this silo or client sees the silo `silo_id` as active; see quark_silo_wait_for.
    Result<void> try_wait_for(std::string_view silo_id, Timeout timeout = {}) const {
        detail::Arguments arguments;
        const std::string id = arguments.text("silo_id", silo_id);
        const std::uint64_t timeout_ms = arguments.ms("timeout", timeout);
        if (arguments.problem()) return *arguments.problem();
        return detail::checked([&](auto **error) { return C::wait_for(get(), id.c_str(), timeout_ms, error); });
    }

    /// The metrics in the Prometheus text format.
    Result<Bytes> try_metrics() const {
        return detail::made<quark_bytes_t>([&](auto **text, auto **error) { return C::metrics(get(), text, error); },
                                           [](quark_bytes_t *text) { return Bytes(text); });
    }

    /// Leaves the cluster. Answers received requests and waits for running callbacks, for at most `drain` (0: no wait).
    /// By default, running tasks and steps have no limit, and the rest has 10 s. Fails if one-way requests are left undelivered.
    Result<void> try_stop(std::chrono::milliseconds drain = (std::chrono::milliseconds::max)()) {
        if (drain.count() < 0) {
            return detail::invalid("drain", std::to_string(drain.count()) + "ms", "must not be less than 0");
        }
        const detail::Callbacks::End stopped;
        return detail::checked(
            [&](auto **error) { return C::stop(get(), static_cast<std::uint64_t>(drain.count()), error); });
    }

#if QUARK_HPP_EXCEPTIONS
    Parts call_parts(std::string_view actor_type, std::string_view actor_id, std::string_view method, BytesView payload = {},
                     Timeout timeout = {}) const {
        return try_call_parts(actor_type, actor_id, method, payload, timeout).value();
    }
    void wait_for(std::string_view silo_id, Timeout timeout = {}) const { try_wait_for(silo_id, timeout).value(); }

    // Each of the following functions does the same as its `try_` version, but throws the error.
    Bytes call(std::string_view actor_type, std::string_view actor_id, std::string_view method, BytesView payload = {},
               Timeout timeout = {}) const {
        return try_call(actor_type, actor_id, method, payload, timeout).value();
    }

    /// Does the same as try_call_async(), but the future throws the error.
    std::future<Bytes> call_async(std::string_view actor_type, std::string_view actor_id, std::string_view method,
                                  BytesView payload = {}, Timeout timeout = {}, Call *call = nullptr) const {
        std::promise<Bytes> promise;
        auto future = promise.get_future();
        auto keep = [promise = std::move(promise)](Result<Bytes> ending) mutable {
            if (ending) {
                promise.set_value(*std::move(ending));
            } else {
                promise.set_exception(std::make_exception_ptr(ending.error()));
            }
        };
        Call made = call_then(actor_type, actor_id, method, payload, timeout, std::move(keep));
        if (call != nullptr) *call = std::move(made);
        return future;
    }

    Call call_batched(std::string_view actor_type, std::string_view actor_id, std::string_view method,
                      BytesView payload, Timeout timeout, void *user_data) const {
        return try_call_batched(actor_type, actor_id, method, payload, timeout, user_data).value();
    }

    Bytes call_with_key(std::optional<std::string_view> key, std::string_view actor_type, std::string_view actor_id,
                        std::string_view method, BytesView payload = {}, Timeout timeout = {}) const {
        return try_call_with_key(key, actor_type, actor_id, method, payload, timeout).value();
    }

    Replies broadcast(std::string_view actor_type, std::string_view method, BytesView payload = {}, Timeout timeout = {}) const {
        return try_broadcast(actor_type, method, payload, timeout).value();
    }

    void call_many(const std::vector<Outgoing> &calls, Timeout timeout = {}) const { try_call_many(calls, timeout).value(); }

    void notify(std::string_view actor_type, std::string_view actor_id, std::string_view method, BytesView payload = {},
                Timeout timeout = {}) const {
        try_notify(actor_type, actor_id, method, payload, timeout).value();
    }

    std::optional<Envelope> send(const Envelope &envelope, Timeout timeout = {}) const {
        return try_send(envelope, timeout).value();
    }

    std::optional<std::string> owner(std::string_view actor_type, std::string_view actor_id) const {
        return try_owner(actor_type, actor_id).value();
    }

    Explanation explain(std::string_view actor_type, std::string_view actor_id) const {
        return try_explain(actor_type, actor_id).value();
    }
    HashRing ring(std::string_view actor_type) const { return try_ring(actor_type).value(); }

    std::vector<std::string> next_owners(std::string_view actor_type, std::string_view actor_id, std::size_t most) const {
        return try_next_owners(actor_type, actor_id, most).value();
    }

    std::vector<std::string> successors(std::string_view actor_type, std::string_view actor_id, std::size_t most) const {
        return try_successors(actor_type, actor_id, most).value();
    }

    SiloList silos() const { return try_silos().value(); }
    Health health() const { return try_health().value(); }
    Bytes metrics() const { return try_metrics().value(); }
    void stop(std::chrono::milliseconds drain = (std::chrono::milliseconds::max)()) { try_stop(drain).value(); }
#endif

    /// The id; generated for a client.
    std::string_view id() const noexcept { return detail::view(C::id(get())); }
    /// The endpoint of the HTTP server; empty without one.
    std::string_view http_endpoint() const noexcept { return detail::view(C::http_endpoint(get())); }
    /// The version of the current view, which grows by one with each change.
    std::uint64_t view_version() const noexcept { return C::view_version(get()); }
    bool is_running() const noexcept { return C::is_running(get()); }
    typename C::type *get() const noexcept { return handle_.get(); }

protected:
    explicit Caller(typename C::type *started) noexcept : handle_(started) {}

    template <class T>
    static Result<T> started(const Config &config) {
        if (config.problem()) return *config.problem();
        detail::Callbacks::may_begin();
        return detail::made<typename C::type>([&](auto **to, auto **error) { return C::start(config.get(), to, error); },
                                              [](typename C::type *it) { return T(it); });
    }

private:
    struct Message : detail::Arguments {
        Message(std::string_view type, std::string_view id, std::string_view name, Timeout timeout)
            : actor_type(text("actor_type", type)),
              actor_id(text("actor_id", id)),
              method(text("method_name", name)),
              timeout_ms(ms("timeout", timeout)) {}

        const Message &with_key(std::optional<std::string_view> given) {
            has_key = true;
            if (given) key = text("idempotency_key", *given);
            return *this;
        }
        const char *key_or_null() const noexcept { return key ? key->c_str() : nullptr; }

        std::string actor_type, actor_id, method;
        std::uint64_t timeout_ms;
        bool has_key = false;
        std::optional<std::string> key;
    };

    /// Calls a C function that begins with the arguments of a message, or its twin for keys.
    template <class Plain, class Keyed, class... Rest>
    quark_status_t pass(Plain plain, Keyed keyed, const Message &message, BytesView payload, Rest... rest) const {
        const char *const type = message.actor_type.c_str(), *const id = message.actor_id.c_str(), *const method = message.method.c_str();
        return message.has_key ? keyed(get(), message.key_or_null(), type, id, method, payload.get(), message.timeout_ms, rest...)
                               : plain(get(), type, id, method, payload.get(), message.timeout_ms, rest...);
    }

    Result<Bytes> call_now(const Message &message, BytesView payload) const {
        if (message.problem()) return *message.problem();
        const auto call = [&] {
            return detail::made<quark_bytes_t>(
                [&](auto **reply, auto **error) { return pass(C::call, C::call_with_key, message, payload, reply, error); },
                [](quark_bytes_t *reply) { return Bytes(reply); });
        };
        detail::OpenSpan span({false, message.actor_type, message.method, {}, {}});
        if (!span) return call();
        std::optional<Result<Bytes>> result;
        span.pass_on([&] { result.emplace(call()); });
        span.end_with(*result);
        return *std::move(result);
    }

    template <class F>
    Call call_later(const Message &message, BytesView payload, F function) const {
        if (message.problem()) return function(Result<Bytes>(*message.problem())), Call();
        detail::OpenSpan span({false, message.actor_type, message.method, {}, {}});
        if (!span) return begin_call(message, payload, std::move(function));
        // Shared with the callback, because the call may end before pass_on() returns.
        auto open = std::make_shared<detail::OpenSpan>(std::move(span));
        Call made;
        open->pass_on([&] {
            made = begin_call(message, payload, [open, function = std::move(function)](Result<Bytes> result) mutable {
                open->end_with(result);
                function(std::move(result));
            });
        });
        return made;
    }

    /// Converts the status of calls whose outcomes go to Config::on_endings(). Returns no value on success.
    std::optional<Error> unbatched(quark_status_t status) const {
        if (status == QUARK_OK) return {};
        if (status != QUARK_INVALID_ARGUMENT || get() == nullptr) return Error(status);
        return detail::invalid("on_endings", "none", "must be given to the config for calls like this");
    }

    Result<std::vector<std::string>> ranked(decltype(C::successors) ask, std::string_view actor_type,
                                            std::string_view actor_id, std::size_t most) const {
        detail::Arguments arguments;
        const std::string type = arguments.text("actor_type", actor_type), id = arguments.text("actor_id", actor_id);
        if (arguments.problem()) return *arguments.problem();
        return detail::made<quark_silo_list_t>(
            [&](auto **silos, auto **error) { return ask(get(), type.c_str(), id.c_str(), most, silos, error); },
            [](quark_silo_list_t *list) {
                std::vector<std::string> ids;
                for (const SiloInfo &info : SiloList(list)) ids.emplace_back(info.id());
                return ids;
            });
    }

    template <class F>
    Call begin_call(const Message &message, BytesView payload, F function) const {
        quark_call_t *call = nullptr;
        detail::with_callback<Bytes>(std::move(function), [&](void *user_data) {
            return pass(C::call_async, C::call_with_key_async, message, payload, &detail::end_call<F>, user_data, &call);
        });
        return Call(call);
    }

    void leave() noexcept {
        if (handle_ != nullptr) C::stop(get(), 0, nullptr);
        handle_.reset();
        detail::Callbacks::have_ended();
    }

    detail::Handle<typename C::type, C::free> handle_;
};

namespace detail {

struct SiloFunctions {
    using type = quark_silo_t;
    static constexpr auto start = quark_silo_start;
    static constexpr auto free = quark_silo_free;
    static constexpr auto stop = quark_silo_stop;
    static constexpr auto call = quark_silo_call;
    static constexpr auto call_async = quark_silo_call_async;
    static constexpr auto call_many = quark_silo_call_many;
    static constexpr auto broadcast = quark_silo_broadcast;
    static constexpr auto call_with_key = quark_silo_call_with_key;
    static constexpr auto call_with_key_async = quark_silo_call_with_key_async;
    static constexpr auto enqueue = quark_silo_enqueue;
    static constexpr auto enqueue_async = quark_silo_enqueue_async;
    static constexpr auto jobs = quark_silo_jobs;
    static constexpr auto follow = quark_silo_follow;
    static constexpr auto states = quark_silo_states;
    static constexpr auto notify = quark_silo_notify;
    static constexpr auto notify_async = quark_silo_notify_async;
    static constexpr auto send = quark_silo_send;
    static constexpr auto send_async = quark_silo_send_async;
    static constexpr auto owner = quark_silo_owner;
    static constexpr auto explain = quark_silo_explain;
    static constexpr auto ring = quark_silo_ring;
    static constexpr auto next_owners = quark_silo_next_owners;
    static constexpr auto successors = quark_silo_successors;
    static constexpr auto silos = quark_silo_silos;
    static constexpr auto health = quark_silo_health;
    static constexpr auto call_parts = quark_silo_call_parts;
    static constexpr auto wait_for = quark_silo_wait_for;
    static constexpr auto metrics = quark_silo_metrics;
    static constexpr auto http_endpoint = quark_silo_http_endpoint;
    static constexpr auto id = quark_silo_id;
    static constexpr auto view_version = quark_silo_view_version;
    static constexpr auto is_running = quark_silo_is_running;
};

/// A silo that is neither stopped nor freed with its handle.
struct OwnSiloFunctions : SiloFunctions {
    static void free(quark_silo_t *) noexcept {}
    static quark_status_t stop(quark_silo_t *, std::uint64_t, quark_error_t **) noexcept { return QUARK_INVALID_ARGUMENT; }
};

struct ClientFunctions {
    using type = quark_client_t;
    static constexpr auto start = quark_client_start;
    static constexpr auto free = quark_client_free;
    static constexpr auto stop = quark_client_stop;
    static constexpr auto call = quark_client_call;
    static constexpr auto call_async = quark_client_call_async;
    static constexpr auto call_many = quark_client_call_many;
    static constexpr auto broadcast = quark_client_broadcast;
    static constexpr auto call_with_key = quark_client_call_with_key;
    static constexpr auto call_with_key_async = quark_client_call_with_key_async;
    static constexpr auto enqueue = quark_client_enqueue;
    static constexpr auto enqueue_async = quark_client_enqueue_async;
    static constexpr auto jobs = quark_client_jobs;
    static constexpr auto follow = quark_client_follow;
    static constexpr auto states = quark_client_states;
    static constexpr auto notify = quark_client_notify;
    static constexpr auto notify_async = quark_client_notify_async;
    static constexpr auto send = quark_client_send;
    static constexpr auto send_async = quark_client_send_async;
    static constexpr auto owner = quark_client_owner;
    static constexpr auto explain = quark_client_explain;
    static constexpr auto ring = quark_client_ring;
    static constexpr auto next_owners = quark_client_next_owners;
    static constexpr auto successors = quark_client_successors;
    static constexpr auto silos = quark_client_silos;
    static constexpr auto health = quark_client_health;
    static constexpr auto call_parts = quark_client_call_parts;
    static constexpr auto wait_for = quark_client_wait_for;
    static constexpr auto metrics = quark_client_metrics;
    static constexpr auto http_endpoint = quark_client_http_endpoint;
    static constexpr auto id = quark_client_id;
    static constexpr auto view_version = quark_client_view_version;
    static constexpr auto is_running = quark_client_is_running;
};

}  // namespace detail

/// A member of the cluster: runs handlers, owns a part of the ring and calls actors. Call stop() to let running
/// requests finish. The destructor leaves the cluster at once, and then blocks until running functions have returned.
class Silo : public Caller<detail::SiloFunctions> {
public:
    /// Starts a silo; see quark_silo_start.
    static Result<Silo> start(const Config &config) { return started<Silo>(config); }

    /// Returns whether this silo owns an actor, according to its current view, and serves it. False while it is leaving
    /// and after it has stopped.
    Result<bool> try_owns(std::string_view actor_type, std::string_view actor_id) const {
        detail::Arguments arguments;
        const std::string type = arguments.text("actor_type", actor_type), id = arguments.text("actor_id", actor_id);
        if (arguments.problem()) return *arguments.problem();
        bool owns = false;
        Result<void> asked =
            detail::checked([&](auto **error) { return quark_silo_owns(get(), type.c_str(), id.c_str(), &owns, error); });
        if (!asked) return asked.error();
        return owns;
    }

#if QUARK_HPP_EXCEPTIONS
    /// Does the same as start(), but throws the error.
    explicit Silo(const Config &config) : Silo(start(config).value()) {}
    bool owns(std::string_view actor_type, std::string_view actor_id) const {
        return try_owns(actor_type, actor_id).value();
    }
#endif

    /// Changes the weight of the running silo; see quark_silo_set_virtual_nodes.
    Result<void> try_set_virtual_nodes(std::uint32_t count) {
        return detail::checked([&](auto **error) { return quark_silo_set_virtual_nodes(get(), count, error); });
    }
    /// Drains the silo: until try_resume(), it keeps its ranges of the ring and gets no new ones; see quark_silo_drain.
    Result<void> try_drain() {
        return detail::checked([&](auto **error) { return quark_silo_drain(get(), error); });
    }
    Result<void> try_resume() {
        return detail::checked([&](auto **error) { return quark_silo_resume(get(), error); });
    }
#if QUARK_HPP_EXCEPTIONS
    void set_virtual_nodes(std::uint32_t count) { try_set_virtual_nodes(count).value(); }
    void drain() { try_drain().value(); }
    void resume() { try_resume().value(); }
#endif

    /// The endpoint that others dial.
    std::string_view endpoint() const noexcept { return detail::view(quark_silo_endpoint(get())); }

private:
    friend Caller;
    explicit Silo(quark_silo_t *silo) noexcept : Caller(silo) {}
};

/// The silo that runs an actor or a handler, for calls and queries.
class OwnSilo : public Caller<detail::OwnSiloFunctions> {
public:
    explicit OwnSilo(const quark_turn_t *turn = nullptr) noexcept : Caller(const_cast<quark_silo_t *>(quark_turn_silo(turn))) {}

private:
    friend class Request;
    OwnSilo(const quark_request_t *request, int) noexcept : Caller(const_cast<quark_silo_t *>(quark_request_silo(request))) {}
};

inline OwnSilo Request::silo() const { return OwnSilo(request_.get(), 0); }

/// Calls actors without being a member of the cluster.
class Client : public Caller<detail::ClientFunctions> {
public:
    /// Starts a client; see quark_client_start.
    static Result<Client> start(const Config &config) { return started<Client>(config); }
#if QUARK_HPP_EXCEPTIONS
    /// Does the same as start(), but throws the error.
    explicit Client(const Config &config) : Client(start(config).value()) {}
#endif

private:
    friend Caller;
    explicit Client(quark_client_t *client) noexcept : Caller(client) {}
};

/// Runs the tasks, actors and handlers of a config until SIGTERM or SIGINT, and returns the exit code for `main`:
/// `return quark::run_worker(config);`.
/// Running tasks then get the time of `drain`, by default without a limit. It reads the environment, and ends the process if code
/// hangs; see quark_run_worker.
[[nodiscard]] inline int run_worker(Config &config, Timeout drain = {}) {
    detail::Arguments given;
    const std::uint64_t drain_ms = given.ms("drain", drain);
    if (const Error *const problem = config.problem() ? config.problem() : given.problem()) {
        return std::fprintf(stderr, "the worker cannot start: %s\n", problem->what()), 1;
    }
    detail::Callbacks::may_begin();
    const detail::Callbacks::End stopped;
    return quark_run_worker(config.get(), drain_ms);
}

}  // namespace quark

#endif
