/// @file
/// Actors in C++17: classes whose methods can be called remotely. Maintained by hand.
///
/// An actor is an object of a class derived from quark::Actor. It exists on the silo that owns its id, from its first
/// call until it has been idle for a while. It takes one call at a time, so its methods need no lock. Its state
/// outlives the object. quark_json.hpp provides the encoding shared with actors in Python and Rust; a program can also
/// supply its own.
///
/// Different actors run at the same time, on threads of Quark. With Config::loop(), all run in Loop::run() instead, and
/// share the data of that thread without a lock.
///
/// A method returns its result, a Result that wraps it, or nothing. It refuses by returning or throwing an Error: the
/// caller gets QUARK_HANDLER_FAILED with its message and data, and state() is rolled back; other members are not
/// restored. Other exceptions are failures: the object is destroyed, and the next call creates a new object from the
/// stored state. A method that answers later takes a Reply<T> as its first parameter and returns nothing or, in C++20,
/// is a coroutine that returns Task<T>. The actor's next call waits for the answer.
#ifndef QUARK_ACTORS_HPP
#define QUARK_ACTORS_HPP

#include <array>
#include <atomic>
#include <functional>
#include <tuple>

#include "quark.hpp"

#if defined(__cpp_impl_coroutine) && __has_include(<coroutine>)
#include <coroutine>
#define QUARK_HPP_COROUTINES 1
#else
#define QUARK_HPP_COROUTINES 0
#endif

namespace quark {

/// The reason for an actor's deactivation.
enum class EndReason : std::int32_t {
    idle = QUARK_END_IDLE,
    moved = QUARK_END_MOVED,
    stopped = QUARK_END_STOPPED,
    failed = QUARK_END_FAILED,
    deleted = QUARK_END_DELETED,
};

/// The consequence of a failed call; see QUARK_ON_FAILURE_....
enum class OnFailure : std::int32_t {
    resume = QUARK_ON_FAILURE_RESUME,
    restart = QUARK_ON_FAILURE_RESTART,
    stop = QUARK_ON_FAILURE_STOP,
};

/// Settings of an actor type, documented at quark_config_set_actor_.... Unset options use their defaults.
struct ActorOptions {
    Timeout idle, turn_timeout, save_every;
    std::optional<std::size_t> mailbox;
    OnFailure on_failure = OnFailure::resume;
    /// The version of the state's structure. See Actor::upgrade().
    std::uint32_t schema = 1;
    std::optional<std::uint32_t> threads;
    /// The type and id of the actor that is notified of failures. The id defaults to the failed actor's.
    std::string supervisor_type, supervisor_id;
};

/// The state type of stateless actors.
struct NoState {};

/// An encoding of plain bytes: methods take at most one std::string and return one or nothing.
///
/// Every encoding provides these members. `decode_arguments` gets the parameter names given to quark::method().
/// A constant `nothing`, if there is one, is the reply of methods that return void.
struct Raw {
    static constexpr const char *name = "raw";
    /// The fields of a stored state that this program does not know.
    struct Rest {};

    static Result<std::string> encode(const std::string &value) { return value; }
    static Result<std::string> encode_state(const std::string &state, const Rest &) { return state; }
    static Result<std::string> encode_state(const NoState &, const Rest &) { return std::string(); }
    static Result<void> decode(BytesView bytes, std::string &value) { return value = bytes.str(), Result<void>(); }
    static Result<void> decode_state(BytesView bytes, std::string &state, Rest &) { return decode(bytes, state); }
    static Result<void> decode_state(BytesView, NoState &, Rest &) { return {}; }
    static Result<std::string> encode_arguments(const std::tuple<> &) { return std::string(); }
    static Result<std::string> encode_arguments(const std::tuple<std::string> &given) { return std::get<0>(given); }
    static Result<void> decode_arguments(BytesView, std::tuple<> &, const std::string_view *, std::size_t) { return {}; }
    static Result<void> decode_arguments(BytesView bytes, std::tuple<std::string> &taken, const std::string_view *, std::size_t) {
        return decode(bytes, std::get<0>(taken));
    }
};

/// A method of an actor class, with the names of its parameters if they are known.
template <class F, std::size_t Names>
struct Method {
    std::string_view name;
    F function;
    std::array<std::string_view, Names> parameters;
    bool is_interleaved;
};

/// Describes a method: `quark::method("add", &Cart::add)`. If the parameter names are listed, callers in other
/// languages can pass arguments by name: `quark::method("add", &Cart::add, "item", "quantity")`. Only timers and
/// reminders call a method whose name begins with `_`.
template <class F, class... Names>
constexpr Method<F, sizeof...(Names)> method(std::string_view name, F function, Names... parameters) {
    return {name, function, {std::string_view(parameters)...}, false};
}

/// Describes a static method that runs concurrently with the actor's other methods: it gets the last stored state as
/// its first argument, a `const State &`, and cannot change it.
template <class F, class... Names>
constexpr Method<F, sizeof...(Names)> interleaved(std::string_view name, F function, Names... parameters) {
    return {name, function, {std::string_view(parameters)...}, true};
}

/// The list of methods that a class returns from its static function `methods()`.
template <class... Methods>
constexpr std::tuple<Methods...> methods(Methods... listed) { return {listed...}; }

/// Sends the parts of an answer. An interleaved method takes a PartSender after the state and returns nothing:
/// `static void ask(const History &, quark::PartSender<std::string> parts, std::string text)`.
template <class T>
class PartSender {
public:
    using Encode = Result<std::string> (*)(const T &);
    PartSender(const quark_request_t *request, Encode encode, std::optional<Error> *problem) noexcept
        : request_(request), encode_(encode), problem_(problem) {}

    /// Sends a part. Blocks if the caller falls behind. Fails with QUARK_CANCELLED if the caller has stopped reading.
    /// If the last part of an answer could not be sent, the call fails with that error.
    Result<void> try_send(const T &part) const {
        Result<void> sent = send_encoded(encode_(part));
        problem_->reset();
        if (!sent) *problem_ = sent.error();
        return sent;
    }
#if QUARK_HPP_EXCEPTIONS
    void send(const T &part) const { try_send(part).value(); }
#endif

private:
    Result<void> send_encoded(const Result<std::string> &part) const {
        if (!part) return part.error();
        return detail::checked([&](auto **error) { return quark_request_send_part(request_, BytesView(*part).get(), error); });
    }

    const quark_request_t *request_;
    Encode encode_;
    /// Set if the latest part could not be sent; the call then fails with this error.
    std::optional<Error> *problem_;
};

template <class T>
class Reply;
#if QUARK_HPP_COROUTINES
template <class T>
class Task;
#endif

namespace detail {

template <class A>
struct ActorFunctions;

/// Owns a turn. Destroying it before the turn has ended fails the turn.
using Turn = Handle<quark_turn_t, quark_turn_free>;

template <class T>
struct Plain { using type = T; };
template <class T>
struct Plain<Result<T>> { using type = T; };
#if QUARK_HPP_COROUTINES
template <class T>
struct Plain<Task<T>> { using type = T; };
#endif

/// The result and parameters of a method as its callers see them.
template <class R, bool Const, class... P>
struct Signature {
    using Returned = R;
    using Value = typename Plain<R>::type;
    using Parameters = std::tuple<std::decay_t<P>...>;
    using Part = void;
    static constexpr bool is_const = Const, answers_later = false;
};
template <bool Const, class T, class... P>
struct Signature<void, Const, Reply<T>, P...> {
    using Returned = void;
    using Value = T;
    using Parameters = std::tuple<std::decay_t<P>...>;
    static constexpr bool is_const = Const, answers_later = true;
};

template <class F>
struct SignatureOf;
template <class R, class A, class... P>
struct SignatureOf<R (A::*)(P...)> : Signature<R, false, P...> {};
template <class R, class A, class... P>
struct SignatureOf<R (A::*)(P...) const> : Signature<R, true, P...> {};
template <class R, class A, class... P>
struct SignatureOf<R (A::*)(P...) noexcept> : Signature<R, false, P...> {};
template <class R, class A, class... P>
struct SignatureOf<R (A::*)(P...) const noexcept> : Signature<R, true, P...> {};
/// Static methods get the state first.
template <class R, class State, class... P>
struct SignatureOf<R (*)(State, P...)> : Signature<R, true, P...> {};
template <class R, class State, class T, class... P>
struct SignatureOf<R (*)(State, PartSender<T>, P...)> : Signature<R, true, P...> {
    using Part = T;
};
template <class R, class... P>
struct SignatureOf<R (*)(P...) noexcept> : SignatureOf<R (*)(P...)> {};

/// The reply of a method that returns void.
template <class Encoding, class = void>
struct Nothing {
    static constexpr const char *reply = "";
};
template <class Encoding>
struct Nothing<Encoding, std::void_t<decltype(Encoding::nothing)>> {
    static constexpr const char *reply = Encoding::nothing;
};

/// True for a tuple of parameters that a call may leave out.
template <class Parameters>
struct AllOptional : std::is_same<Parameters, std::tuple<>> {};
template <class First, class... Others>
struct AllOptional<std::tuple<std::optional<First>, Others...>> : AllOptional<std::tuple<Others...>> {};

template <class Encoding, class T>
Result<std::string> encode(const T &value) { return Encoding::encode(value); }

/// Calls a user function that returns a Result. An exception becomes an error.
template <class F>
std::invoke_result_t<F> caught(F &&function) noexcept {
#if QUARK_HPP_EXCEPTIONS
    try {
        return function();
    } catch (const std::exception &error) {
        return Error(QUARK_HANDLER_FAILED, error.what());
    } catch (...) {
        return Error(QUARK_HANDLER_FAILED, "an exception of unknown type");
    }
#else
    return function();
#endif
}

/// A turn that several threads may try to end.
class SharedTurn {
public:
    explicit SharedTurn(quark_turn_t *turn) noexcept : turn_(turn) {}
    SharedTurn(const SharedTurn &) = delete;
    SharedTurn &operator=(const SharedTurn &) = delete;
    ~SharedTurn() { quark_turn_free(take()); }

    /// Returns the turn to the first caller, and nullptr to later ones.
    quark_turn_t *take() noexcept { return turn_.exchange(nullptr); }
    bool is_taken() const noexcept { return turn_ == nullptr; }

private:
    std::atomic<quark_turn_t *> turn_;
};

/// The part of actors that does not depend on their state.
class ActorBase {
public:
    ActorBase(const ActorBase &) = delete;
    ActorBase &operator=(const ActorBase &) = delete;
    virtual ~ActorBase() = default;

    /// Ends a turn with an encoded result.
    void reply(quark_turn_t *turn, Result<std::string> payload, bool stores) {
        Turn owned(turn);
        if (payload && stores) {
            if (Result<void> stored = caught([&] { return store(turn); }); !stored) payload = stored.error();
        }
        if (problem_) payload = *std::exchange(problem_, std::nullopt);
        if (!payload) return fail(owned.release(), payload.error().message());
        turn_ = nullptr;
        span_.end();
        quark_turn_reply(owned.release(), BytesView(*payload).get());
    }

    /// Ends a turn with a refusal and rolls the state back.
    void refuse(quark_turn_t *turn, const Error &error, bool stores) {
        Turn owned(turn);
        problem_.reset();
        if (stores) {
            if (Result<void> restored = caught([&] { return restore(turn); }); !restored) return fail(owned.release(), restored.error().message());
        }
        turn_ = nullptr;
        span_.end(&error);
        quark_turn_refuse(owned.release(), error.message().c_str(), error.data().get());
    }

    void fail(quark_turn_t *turn, const std::string &message) {
        problem_.reset();
        turn_ = nullptr;
        const Error error(QUARK_HANDLER_FAILED, message);
        span_.end(&error);
        quark_turn_fail(turn, message.c_str());
    }

protected:
    ActorBase() = default;

    /// The actor's id.
    const std::string &id() const noexcept { return id_; }

    // The following functions take effect when the running method has succeeded. An invalid argument fails the method.

    /// Calls a method at this interval while the actor lives; see quark_turn_set_timer. `method` is its name in methods().
    /// With `keep_alive`, the actor does not become idle while the timer is set.
    void set_timer(std::string_view method, std::chrono::microseconds every, bool keep_alive = false) {
        change([&](auto **error) {
            const auto us = static_cast<std::uint64_t>(std::max<std::int64_t>(every.count(), 0));
            return quark_turn_set_timer(turn_, std::string(method).c_str(), us, keep_alive, error);
        });
    }
    void cancel_timer(std::string_view method) {
        change([&](auto **error) { return quark_turn_cancel_timer(turn_, std::string(method).c_str(), error); });
    }
    void cancel_reminder(std::string_view name) {
        change([&](auto **error) { return quark_turn_cancel_reminder(turn_, std::string(name).c_str(), error); });
    }
    /// Deactivates the actor. Its state is kept.
    void deactivate() {
        change([&](auto **) { return quark_turn_deactivate(turn_); });
    }
    /// Deactivates the actor, and deletes its state and reminders.
    void delete_all() {
        change([&](auto **) { return quark_turn_delete(turn_); });
    }

    /// The running turn, for functions of quark.h; nullptr outside of methods.
    quark_turn_t *turn() const noexcept { return turn_; }

    /// Calls a C function that changes the turn. The first error is kept, and fails the method when it ends.
    template <class F>
    void change(F &&function) {
        if (Result<void> changed = checked(function); !changed) keep_problem(changed.error());
    }
    /// Keeps the first error of a change, with which the method fails when it ends.
    void keep_problem(const Error &problem) {
        if (!problem_) problem_ = problem;
    }

private:
    template <class A>
    friend struct ActorFunctions;

    virtual Result<void> store(quark_turn_t *turn) = 0;
    virtual Result<void> restore(quark_turn_t *turn) = 0;

    std::string id_;
    quark_turn_t *turn_ = nullptr;
    std::optional<Error> problem_;
    OpenSpan span_;
};

/// Begins the span of the request that a turn handles. Timers have none.
inline OpenSpan span_of(const quark_turn_t *turn) {
    const quark_request_t *const request = quark_turn_request(turn);
    if (tracer() == nullptr || request == nullptr) return OpenSpan();
    return OpenSpan({true, view(quark_request_actor_type(request)), view(quark_request_method_name(request)),
                     view(quark_request_traceparent(request)), view(quark_request_tracestate(request))});
}

}  // namespace detail

/// The base of actor classes. `State` must be default-constructible and encodable. A derived class must define:
///
/// - `static constexpr const char *type_name`, the name that callers use
/// - `static auto methods()`, which returns quark::methods(...)
///
/// A state is stored when a method has changed it. After `const` methods, the state is not even encoded.
template <class State = NoState, class Encoding = Raw>
class Actor : public detail::ActorBase {
public:
    using StateType = State;
    using EncodingType = Encoding;

protected:
    State &state() noexcept { return state_; }
    const State &state() const noexcept { return state_; }

    /// Runs before the first method. What it changes is stored when it returns.
    virtual void on_activate() {}
    /// Runs after the last method. A changed state is stored. Not called if a method is still running when the silo is
    /// destroyed.
    virtual void on_deactivate(EndReason) {}
    /// Converts a stored state whose schema differs from ActorOptions::schema. Returning no value fails the activation.
    /// May run concurrently with other methods, so it must not use members.
    virtual std::optional<State> upgrade(std::uint32_t /*schema*/, BytesView /*stored*/) { return std::nullopt; }

    /// Calls a method after a delay, even if the actor has ended or moved, or its silo was killed; see
    /// quark_turn_remind.
    template <class... Given>
    void remind(std::string_view method, std::chrono::milliseconds after, Given &&...arguments) {
        remind_every(method, after, std::chrono::milliseconds(0), {}, std::forward<Given>(arguments)...);
    }
    /// Like remind(), but repeats the call. An actor can have several reminders for one method, with different names.
    template <class... Given>
    void remind_every(std::string_view method, std::chrono::milliseconds after, std::chrono::milliseconds every,
                      std::string_view name, Given &&...arguments) {
        Result<std::string> encoded = Encoding::encode_arguments(std::tuple<std::decay_t<Given>...>(arguments...));
        if (!encoded) return keep_problem(encoded.error());
        change([&](auto **error) {
            const std::string own(name);
            const auto ms = [](auto time) { return static_cast<std::uint64_t>(std::max<std::int64_t>(time.count(), 0)); };
            return quark_turn_remind(turn(), std::string(method).c_str(), BytesView(*encoded).get(), ms(after), ms(every),
                                     own.empty() ? nullptr : own.c_str(), error);
        });
    }

    /// Stores the state now; a later failure of the method rolls back to this point. Blocks.
    Result<void> try_save() {
        if (Result<void> set = store(turn()); !set) return set;
        return detail::checked([&](auto **error) { return quark_turn_save(turn(), error); });
    }
#if QUARK_HPP_EXCEPTIONS
    void save() { try_save().value(); }
#endif

private:
    template <class A>
    friend struct detail::ActorFunctions;

    Result<void> store(quark_turn_t *turn) final {
        Result<std::string> encoded = Encoding::encode_state(state_, rest_);
        if (!encoded) return encoded.error();
        if (loaded_ == *encoded) return {};
        loaded_.reset();
        if constexpr (std::is_same_v<State, NoState>) return {};
        return detail::checked([&](auto **error) { return quark_turn_set_state(turn, BytesView(*encoded).get(), error); });
    }

    Result<void> restore(quark_turn_t *turn) final {
        state_ = State();
        return read(turn, state_, rest_);
    }

    /// Reads the stored state, which may have another schema.
    Result<void> read(quark_turn_t *turn, State &state, typename Encoding::Rest &rest) {
        quark_bytes_view_t stored;
        std::uint32_t schema = 0;
        if (!quark_turn_state(turn, &stored, &schema)) return {};
        if (schema == schema_) return Encoding::decode_state(stored, state, rest);
        std::optional<State> upgraded = upgrade(schema, stored);
        if (!upgraded) {
            return Error(QUARK_HANDLER_FAILED, "the stored state has the schema " + std::to_string(schema) + ", the type has " +
                                                   std::to_string(schema_) + ", and upgrade() does not convert it");
        }
        state = *std::move(upgraded);
        return {};
    }

    /// Reads the state for a new object, and notes the bytes with which it counts as unchanged. There are none if another
    /// activation would read a different state, because a default is a token or a time. `first` is the type's first default.
    Result<void> load(quark_turn_t *turn, const std::string &first) {
        if (Result<void> restored = restore(turn); !restored) return restored;
        Result<std::string> encoded = Encoding::encode_state(state_, rest_);
        if (!encoded) return encoded.error();
        quark_bytes_view_t stored;
        std::uint32_t schema = 0;
        const bool is_stored = quark_turn_state(turn, &stored, &schema);
        if (is_stored && schema == schema_ && BytesView(stored) == BytesView(*encoded)) return {};
        State state{};
        typename Encoding::Rest rest;
        if (Result<void> again = read(turn, state, rest); !again) return again;
        Result<std::string> again = Encoding::encode_state(state, rest);
        if (again && *again == *encoded && (is_stored || *encoded == first)) loaded_ = *std::move(encoded);
        return {};
    }

    State state_{};
    typename Encoding::Rest rest_;
    /// The state as it was read, if the store has other bytes or none; kept until the state changes.
    std::optional<std::string> loaded_;
    std::uint32_t schema_ = 1;
};

/// Handle for a deferred reply, usable from any thread. Without a reply, the call fails.
template <class T>
class Reply {
public:
    Reply() = default;
    Reply(Reply &&) noexcept = default;
    Reply &operator=(Reply &&) noexcept = default;

    /// Ends the call with a result, or refuses it with an error. Only the first answer counts.
    void operator()(Result<T> result) {
        if (!*this) return;
        Result<std::string> payload = std::string();
        if constexpr (std::is_void_v<T>) {
            payload = encode_(NoState());
        } else {
            if (result) payload = detail::caught([&] { return encode_(*result); });
        }
        quark_turn_t *const turn = turn_->take();
        if (turn == nullptr) return;
        result ? actor_->reply(turn, std::move(payload), stores_) : actor_->refuse(turn, result.error(), stores_);
    }
    /// Ends the call without a result.
    template <class U = T, class = std::enable_if_t<std::is_void_v<U>>>
    void operator()() { (*this)(Result<void>()); }
    /// Ends the call as a failure: the next call begins with the stored state.
    void fail(const std::string &message) {
        quark_turn_t *const turn = turn_ ? turn_->take() : nullptr;
        if (turn != nullptr) actor_->fail(turn, message);
    }
    /// True until the call has ended.
    explicit operator bool() const noexcept { return turn_ != nullptr && !turn_->is_taken(); }

private:
    template <class A>
    friend struct detail::ActorFunctions;
    using Encode = Result<std::string> (*)(const std::conditional_t<std::is_void_v<T>, NoState, T> &);

    Reply(quark_turn_t *turn, detail::ActorBase *actor, Encode encode, bool stores)
        : turn_(std::make_shared<detail::SharedTurn>(turn)), actor_(actor), encode_(encode), stores_(stores) {}
    Reply(const Reply &) = default;

    /// Shared with the code that invokes the method, so that it can end the turn if the method throws.
    std::shared_ptr<detail::SharedTurn> turn_;
    detail::ActorBase *actor_ = nullptr;
    Encode encode_ = nullptr;
    bool stores_ = false;
};

#if QUARK_HPP_COROUTINES
namespace detail {

template <class T>
struct TaskPromiseBase {
    Reply<T> reply;
    std::optional<Result<T>> result;
    std::optional<std::string> failure;

    /// Answers only after the coroutine's locals are destroyed, because the answer lets the actor's next call begin.
    struct End {
        bool await_ready() const noexcept { return false; }
        template <class P>
        void await_suspend(std::coroutine_handle<P> coroutine) noexcept {
            Reply<T> reply = std::move(coroutine.promise().reply);
            const std::optional<std::string> failure = std::move(coroutine.promise().failure);
            std::optional<Result<T>> result = std::move(coroutine.promise().result);
            coroutine.destroy();
            if (failure) return reply.fail(*failure);
            if (result) reply(*std::move(result));
        }
        void await_resume() const noexcept {}
    };

    std::suspend_always initial_suspend() noexcept { return {}; }
    End final_suspend() noexcept { return {}; }
    void unhandled_exception() noexcept {
#if QUARK_HPP_EXCEPTIONS
        try {
            throw;
        } catch (const Error &error) {
            result.emplace(error);
        } catch (const std::exception &error) {
            failure = error.what();
        } catch (...) {
            failure = "an exception of unknown type";
        }
#else
        std::terminate();
#endif
    }
};
template <class T>
struct TaskPromise : TaskPromiseBase<T> {
    void return_value(Result<T> value) { this->result.emplace(std::move(value)); }
};
template <>
struct TaskPromise<void> : TaskPromiseBase<void> {
    void return_void() { result.emplace(); }
};

}  // namespace detail

/// The return type of a coroutine method. Such a method awaits calls to other actors with ActorRef::async() and must
/// take its parameters by value.
template <class T>
class Task {
public:
    struct promise_type : detail::TaskPromise<T> {
        Task get_return_object() { return Task(std::coroutine_handle<promise_type>::from_promise(*this)); }
    };
    Task(Task &&other) noexcept : coroutine_(std::exchange(other.coroutine_, nullptr)) {}
    ~Task() {
        if (coroutine_) coroutine_.destroy();
    }

private:
    template <class A>
    friend struct detail::ActorFunctions;

    explicit Task(std::coroutine_handle<promise_type> coroutine) : coroutine_(coroutine) {}
    void start(Reply<T> reply) && {
        coroutine_.promise().reply = std::move(reply);
        std::exchange(coroutine_, nullptr).resume();
    }

    std::coroutine_handle<promise_type> coroutine_;
};
#endif

namespace detail {

template <class T>
struct IsTask : std::false_type {};
#if QUARK_HPP_COROUTINES
template <class T>
struct IsTask<Task<T>> : std::true_type {};
#endif

/// The functions that Quark calls for actors of class A.
template <class A>
struct ActorFunctions {
    using State = typename A::StateType;
    using Encoding = typename A::EncodingType;

    std::function<std::unique_ptr<A>(std::string_view)> create;
    std::uint32_t schema;
    std::string first_default;

    static A &of(void *actor) noexcept { return *static_cast<A *>(actor); }

    static void activate(void *user_data, quark_turn_t *turn) noexcept {
        auto &self = callable<ActorFunctions>(user_data);
        Turn owned(turn);
        guarded(owned, [&] {
            std::unique_ptr<A> actor = self.create(view(quark_turn_actor_id(turn)));
            if (actor == nullptr) return static_cast<void>(quark_turn_fail(owned.release(), "the function for new actors returned nullptr"));
            Actor<State, Encoding> &base = *actor;
            base.id_ = view(quark_turn_actor_id(turn));
            base.schema_ = self.schema;
            if (Result<void> read = base.load(turn, self.first_default); !read) {
                return static_cast<void>(quark_turn_fail(owned.release(), read.error().message().c_str()));
            }
            base.turn_ = turn;
            base.on_activate();
            base.turn_ = nullptr;
            if (Result<void> stored = base.store(turn); !stored) base.keep_problem(stored.error());
            if (base.problem_) return static_cast<void>(quark_turn_fail(owned.release(), base.problem_->message().c_str()));
            quark_turn_activated(owned.release(), actor.release());
        });
    }

    static void request(void *actor, quark_turn_t *turn) noexcept {
        const std::string_view name = view(quark_turn_method_name(turn));
        const auto call = [&](const auto &method) { return method.name == name && (run(of(actor), turn, method), true); };
        const auto find = [&](const auto &...methods) { return (call(methods) || ...); };
        if (std::apply(find, A::methods())) return;
        std::string names;
        const auto list = [&](std::string_view known) {
            if (known[0] != '_') names.append(names.empty() ? "" : ", ").append(known);
        };
        std::apply([&](const auto &...methods) { (list(methods.name), ...); }, A::methods());
        const std::string message = std::string(A::type_name) + " has no method " + std::string(name) + "; it has " + names;
        quark_turn_reject(turn, message.c_str());
    }

    static void deactivate(void *actor, quark_turn_t *turn, std::int32_t reason) noexcept {
        Actor<State, Encoding> &base = of(actor);
        Turn owned(turn);
        guarded(owned, [&] {
            // The object may still hold changes made by a failed method.
            const bool stores = reason != QUARK_END_FAILED && reason != QUARK_END_DELETED;
            if (reason == QUARK_END_FAILED) static_cast<void>(base.restore(turn));
            base.turn_ = turn;
            base.on_deactivate(static_cast<EndReason>(reason));
            base.reply(owned.release(), std::string(), stores);
        });
    }

    static void destroy(void *actor) noexcept { delete &of(actor); }

private:
    /// Runs the program's code. An exception fails the turn.
    template <class F>
    static void guarded(Turn &turn, F &&function) noexcept {
#if QUARK_HPP_EXCEPTIONS
        try {
            function();
        } catch (const std::exception &error) {
            if (turn) quark_turn_fail(turn.release(), error.what());
        } catch (...) {
            if (turn) quark_turn_fail(turn.release(), "an exception of unknown type");
        }
#else
        static_cast<void>(turn);
        function();
#endif
    }

    /// Returns the result of `function`, or the `Error` that it throws.
    template <class Value, class F>
    static Result<Value> result_or_thrown(F &&function) {
#if QUARK_HPP_EXCEPTIONS
        try {
            return function();
        } catch (const Error &error) {
            return Result<Value>(error);
        }
#else
        return function();
#endif
    }

    template <class M>
    static void run(A &actor, quark_turn_t *turn, const M &method) noexcept {
        using Signature = SignatureOf<decltype(method.function)>;
        typename Signature::Parameters arguments{};
        const BytesView given = quark_turn_arguments(turn);
        Result<void> taken = Encoding::decode_arguments(given, arguments, method.parameters.data(), method.parameters.size());
        if (!taken) {
            const std::string where = std::string(A::type_name) + "." + std::string(method.name) + ": ";
            quark_turn_reject(turn, (where + taken.error().message()).c_str());
            return;
        }
        if constexpr (std::is_member_function_pointer_v<decltype(method.function)>) {
            run_turn<Signature>(actor, turn, method.function, std::move(arguments));
        } else {
            run_beside<Signature>(actor, turn, method.function, std::move(arguments));
        }
    }

    template <class Signature, class F>
    static void run_turn(A &actor, quark_turn_t *turn, F function, typename Signature::Parameters arguments) noexcept {
        using Value = typename Signature::Value;
        constexpr bool stores = !Signature::is_const;
        Actor<State, Encoding> &base = actor;
        base.turn_ = turn;
        base.span_ = span_of(turn);
        Reply<Value> reply(turn, &base, encoder<Value>(), stores);
        Reply<Value> of_method(reply);
        const auto call = [&](auto &&...first) {
            return std::apply([&](auto &&...given) { return (actor.*function)(std::move(first)..., std::move(given)...); }, std::move(arguments));
        };
        const auto invoke = [&] {
            if constexpr (Signature::answers_later) {
                call(std::move(of_method));
            } else if constexpr (IsTask<typename Signature::Returned>::value) {
                call().start(std::move(of_method));
            } else if constexpr (std::is_void_v<typename Signature::Returned>) {
                call();
                reply();
            } else {
                reply(Result<Value>(call()));
            }
        };
#if QUARK_HPP_EXCEPTIONS
        try {
            base.span_.run(invoke);
        } catch (const Error &error) {
            reply(Result<Value>(error));
        } catch (const std::exception &error) {
            reply.fail(error.what());
        } catch (...) {
            reply.fail("an exception of unknown type");
        }
#else
        base.span_.run(invoke);
#endif
    }

    template <class Signature, class F>
    static void run_beside(A &actor, quark_turn_t *turn, F function, typename Signature::Parameters arguments) noexcept {
        using Value = typename Signature::Value;
        Turn owned(turn);
        OpenSpan span = span_of(turn);
        guarded(owned, [&] {
            State stored{};
            typename Encoding::Rest rest;
            Actor<State, Encoding> &base = actor;
            if (Result<void> read = base.read(turn, stored, rest); !read) {
                span.end_with(read);
                return static_cast<void>(quark_turn_refuse(owned.release(), read.error().message().c_str(), {nullptr, 0}));
            }
            const State &seen = stored;
            const auto call = [&](auto &&...given) -> Result<Value> {
                using Part = typename Signature::Part;
                if constexpr (!std::is_void_v<Part>) {
                    std::optional<Error> problem;
                    function(seen, PartSender<Part>(quark_turn_request(turn), encoder<Part>(), &problem), std::move(given)...);
                    return problem ? Result<void>(*std::move(problem)) : Result<void>();
                } else {
                    return function(seen, std::move(given)...);
                }
            };
            std::optional<Result<Value>> ended;
            span.run([&] { ended.emplace(result_or_thrown<Value>([&] { return std::apply(call, std::move(arguments)); })); });
            Result<Value> &result = *ended;
            Result<std::string> encoded = std::string();
            if (!result) {
                encoded = result.error();
            } else if constexpr (!std::is_void_v<Value>) {
                encoded = encoder<Value>()(*result);
            } else if constexpr (std::is_void_v<typename Signature::Part>) {
                encoded = encoder<Value>()(NoState());
            }
            span.end_with(encoded);
            if (encoded) {
                quark_turn_reply(owned.release(), BytesView(*encoded).get());
            } else {
                quark_turn_refuse(owned.release(), encoded.error().message().c_str(), encoded.error().data().get());
            }
        });
        // The span is still open only if the method has thrown.
        if (span) span.end_with(Result<void>(Error(QUARK_HANDLER_FAILED, "the method threw an exception")));
    }

    template <class Value>
    static constexpr auto encoder() noexcept {
        using Given = std::conditional_t<std::is_void_v<Value>, NoState, Value>;
        using Encode = Result<std::string> (*)(const Given &);
        if constexpr (std::is_void_v<Value>) {
            return Encode([](const Given &) { return Result<std::string>(std::string(Nothing<Encoding>::reply)); });
        } else {
            return Encode([](const Given &value) { return Result<std::string>(Encoding::encode(value)); });
        }
    }
};

}  // namespace detail

/// Adds an actor class to the config of a silo. `create` returns the object for an id, and is called for each activation.
template <class A, class F, class = std::enable_if_t<std::is_invocable_r_v<std::unique_ptr<A>, F &, std::string_view>>>
Config &add_actor(Config &config, F create, const ActorOptions &options = {}) {
    using Functions = detail::ActorFunctions<A>;
    using Encoding = typename A::EncodingType;
    const char *const type = A::type_name;
    quark_config_t *const to = config.get();
    const quark_actor_functions_t functions = {Functions::activate, Functions::request, Functions::deactivate, Functions::destroy};
    Result<std::string> first = Encoding::encode_state(typename A::StateType(), typename Encoding::Rest());
    const std::string first_default = first ? *std::move(first) : std::string();
    quark_config_set_actor(to, type, &functions, new Functions{std::move(create), options.schema, first_default}, detail::destroy<Functions>);
    quark_config_set_actor_encoding(to, type, Encoding::name, options.schema);
    const auto set_time = [&](auto *setter, const char *name, const Timeout &time) {
        if (!time) return;
        if (time->count() < 1) config.refuse(detail::invalid(name, std::to_string(time->count()) + "ms", "must be more than 0"));
        setter(to, type, static_cast<std::uint64_t>(time->count()));
    };
    set_time(quark_config_set_actor_idle_ms, "idle", options.idle);
    set_time(quark_config_set_actor_turn_timeout_ms, "turn_timeout", options.turn_timeout);
    set_time(quark_config_set_actor_save_every_ms, "save_every", options.save_every);
    if (options.mailbox) quark_config_set_actor_mailbox(to, type, *options.mailbox);
    if (options.threads) quark_config_set_actor_threads(to, type, *options.threads);
    quark_config_set_actor_on_failure(to, type, static_cast<std::int32_t>(options.on_failure));
    if (!options.supervisor_type.empty()) {
        const std::string &id = options.supervisor_id;
        quark_config_set_actor_supervisor(to, type, options.supervisor_type.c_str(), id.empty() ? nullptr : id.c_str());
    }
    quark_config_set_actor_default_state(to, type, BytesView(first_default).get());
    std::vector<std::string_view> known;
    const auto describe = [&](const auto &method) {
        if (std::find(known.begin(), known.end(), method.name) != known.end()) {
            config.refuse(detail::invalid(std::string(type) + "::methods()", std::string(method.name), "is there twice"));
        }
        known.push_back(method.name);
        std::string signature = "(";
        for (std::string_view name : method.parameters) signature.append(signature.size() > 1 ? ", " : "").append(name);
        quark_config_set_actor_method(to, type, std::string(method.name).c_str(), (signature + ")").c_str(), method.is_interleaved);
    };
    std::apply([&](const auto &...methods) { (describe(methods), ...); }, A::methods());
    return config;
}

/// Adds an actor class that has a default constructor.
template <class A>
Config &add_actor(Config &config, const ActorOptions &options = {}) {
    return add_actor<A>(config, [](std::string_view) { return std::make_unique<A>(); }, options);
}

/// Calls the methods of one actor, wherever it lives: `ActorRef<Cart>(silo, "ann").call(&Cart::add, "apple", 3)`. Keeps a
/// pointer to the silo or client, which must outlive this object and must not be moved.
template <class A>
class ActorRef {
public:
    template <class C>
    ActorRef(const Caller<C> &caller, std::string_view id, Timeout timeout = {})
        : id_(id), timeout_(timeout), caller_(&caller), call_(call_now<C>), parts_(call_parts<C>), send_(send<C>), notify_(notify<C>) {}

    /// Calls a method and waits for its result. In the program's event loop, use then().
    template <class M, class... Given>
    auto try_call(M method, Given &&...arguments) const -> Result<typename detail::SignatureOf<M>::Value> {
        Result<std::string_view> name = name_of(method);
        if (!name) return name.error();
        Result<std::string> encoded = encode<M>(std::forward<Given>(arguments)...);
        if (!encoded) return encoded.error();
        return decode<typename detail::SignatureOf<M>::Value>(call_(caller_, id_, *name, *encoded, timeout_));
    }

    /// Calls a method and passes its result to a callable `void(Result<T>)`, which must not throw. Never blocks. The callable
    /// runs where that of Caller::call_then() would, and may outlive this object.
    template <class F, class M, class... Given>
    void then(F function, M method, Given &&...arguments) const {
        using Value = typename detail::SignatureOf<M>::Value;
        auto end = [function = std::move(function)](Result<Bytes> reply) mutable { function(decode<Value>(reply)); };
        Result<std::string_view> name = name_of(method);
        if (!name) return end(name.error());
        Result<std::string> encoded = encode<M>(std::forward<Given>(arguments)...);
        if (!encoded) return end(encoded.error());
        // std::function requires a copyable callable.
        auto shared = std::make_shared<decltype(end)>(std::move(end));
        send_(caller_, id_, *name, *encoded, timeout_, [shared](Result<Bytes> reply) { (*shared)(std::move(reply)); });
    }

    /// Calls a method that answers in parts, and passes each to a callable `void(T)` or `bool(T)`, which returns false
    /// to stop reading. Blocks until the end.
    template <class F, class M, class... Given>
    Result<void> try_for_each(F function, M method, Given &&...arguments) const {
        using Part = typename detail::SignatureOf<M>::Part;
        static_assert(!std::is_void_v<Part>, "the method takes no quark::PartSender");
        Result<std::string_view> name = name_of(method);
        if (!name) return name.error();
        Result<std::string> encoded = encode<M>(std::forward<Given>(arguments)...);
        if (!encoded) return encoded.error();
        Result<Parts> parts = parts_(caller_, id_, *name, *encoded, timeout_);
        if (!parts) return parts.error();
        while (true) {
            Result<std::optional<Bytes>> next = parts->try_next();
            if (!next) return next.error();
            if (!*next) return {};
            Part part{};
            if (Result<void> read = A::EncodingType::decode((*next)->view(), part); !read) return read;
            if constexpr (std::is_void_v<std::invoke_result_t<F &, Part>>) {
                function(std::move(part));
            } else {
                if (!function(std::move(part))) return {};
            }
        }
    }

    /// Calls a method without waiting for it to finish. Blocks until the request is on its way; later failures are not
    /// reported. In the program's event loop, use then().
    template <class M, class... Given>
    Result<void> try_notify(M method, Given &&...arguments) const {
        Result<std::string_view> name = name_of(method);
        if (!name) return name.error();
        Result<std::string> encoded = encode<M>(std::forward<Given>(arguments)...);
        if (!encoded) return encoded.error();
        return notify_(caller_, id_, *name, *encoded, timeout_);
    }

#if QUARK_HPP_EXCEPTIONS
    template <class M, class... Given>
    auto call(M method, Given &&...arguments) const {
        return try_call(method, std::forward<Given>(arguments)...).value();
    }
    template <class M, class... Given>
    void notify(M method, Given &&...arguments) const { try_notify(method, std::forward<Given>(arguments)...).value(); }
#endif

#if QUARK_HPP_COROUTINES
    /// Calls a method in a coroutine: `Result<int> total = co_await cart.async(&Cart::add, "apple", 3);`. After
    /// resuming, the coroutine's calls still inherit the deadline and trace of the request that it handles.
    template <class M, class... Given>
    auto async(M method, Given &&...arguments) const {
        using Value = typename detail::SignatureOf<M>::Value;
        struct Awaiter {
            std::function<void(std::function<void(Result<Value>)>)> begin;
            std::optional<Result<Value>> result;

            bool await_ready() const noexcept { return false; }
            void await_suspend(std::coroutine_handle<> coroutine) {
                // The coroutine, and this object with it, may be gone when `call` returns.
                const auto call = std::move(begin);
                call([this, coroutine, context = std::make_shared<Context>(Context::current())](Result<Value> got) {
                    result.emplace(std::move(got));
                    context->run([&] { coroutine.resume(); });
                });
            }
            Result<Value> await_resume() { return *std::move(result); }
        };
        return Awaiter{[=, *this](std::function<void(Result<Value>)> end) { then(std::move(end), method, arguments...); }, {}};
    }
#endif

private:
    using End = std::function<void(Result<Bytes>)>;

    template <class M>
    static Result<std::string_view> name_of(M method) {
        std::string_view name;
        int count = 0;
        const auto compare = [&](const auto &listed) {
            if constexpr (std::is_same_v<M, std::decay_t<decltype(listed.function)>>) {
                if (listed.function == method) name = listed.name, ++count;
            }
        };
        std::apply([&](const auto &...listed) { (compare(listed), ...); }, A::methods());
        if (count == 1) return name;
        // Linkers may give functions with the same code one address.
        const char *const problem = count == 0 ? "::methods() does not list this method" : "::methods() lists several methods with this address";
        return Error(QUARK_INVALID_ARGUMENT, std::string(A::type_name) + problem);
    }

    template <class M, class... Given>
    static Result<std::string> encode(Given &&...arguments) {
        using Parameters = typename detail::SignatureOf<M>::Parameters;
        // Without arguments, a raw method gets the empty payload.
        constexpr bool needs_none = detail::AllOptional<Parameters>::value || std::is_same_v<typename A::EncodingType, Raw>;
        static_assert(sizeof...(Given) == 0 ? needs_none : std::is_constructible_v<Parameters, Given...>, "the method takes other arguments");
        return A::EncodingType::encode_arguments(Parameters(std::forward<Given>(arguments)...));
    }

    template <class Value>
    static Result<Value> decode(const Result<Bytes> &reply) {
        if (!reply) return reply.error();
        if constexpr (std::is_void_v<Value>) {
            return {};
        } else {
            Value value{};
            if (Result<void> read = A::EncodingType::decode(reply->view(), value); !read) {
                return Error(QUARK_PROTOCOL, std::string(A::type_name) + ": the result is not what is expected: " + read.error().message());
            }
            return value;
        }
    }

    template <class C>
    static Result<Bytes> call_now(const void *caller, const std::string &id, std::string_view method, BytesView payload, Timeout timeout) {
        return static_cast<const Caller<C> *>(caller)->try_call(A::type_name, id, method, payload, timeout);
    }
    template <class C>
    static Result<Parts> call_parts(const void *caller, const std::string &id, std::string_view method, BytesView payload, Timeout timeout) {
        return static_cast<const Caller<C> *>(caller)->try_call_parts(A::type_name, id, method, payload, timeout);
    }
    template <class C>
    static void send(const void *caller, const std::string &id, std::string_view method, BytesView payload, Timeout timeout, End end) {
        static_cast<const Caller<C> *>(caller)->call_then(A::type_name, id, method, payload, timeout, std::move(end));
    }
    template <class C>
    static Result<void> notify(const void *caller, const std::string &id, std::string_view method, BytesView payload, Timeout timeout) {
        return static_cast<const Caller<C> *>(caller)->try_notify(A::type_name, id, method, payload, timeout);
    }

    std::string id_;
    Timeout timeout_;
    const void *caller_;
    Result<Bytes> (*call_)(const void *, const std::string &, std::string_view, BytesView, Timeout);
    Result<Parts> (*parts_)(const void *, const std::string &, std::string_view, BytesView, Timeout);
    void (*send_)(const void *, const std::string &, std::string_view, BytesView, Timeout, End);
    Result<void> (*notify_)(const void *, const std::string &, std::string_view, BytesView, Timeout);
};

}  // namespace quark

#endif
