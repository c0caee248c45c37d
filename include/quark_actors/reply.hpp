/// @file
/// Methods that answer later, and coroutines. A part of quark_actors.hpp.
#ifndef QUARK_ACTORS_REPLY_HPP
#define QUARK_ACTORS_REPLY_HPP

#include "actor.hpp"
#include "argument_memory.hpp"
#include "failure_text.hpp"

namespace quark {

namespace detail {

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
    /// Keeps the views among the arguments valid for a method that answers later.
    void keep(ArgumentMemory memory) noexcept { memory_ = std::move(memory); }

private:
    std::atomic<quark_turn_t *> turn_;
    ArgumentMemory memory_;
};

template <class T, class F>
void ending_on_throw(Reply<T> &reply, F &&method) noexcept;

}  // namespace detail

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
        if (!result) return refuse(result.error());
        Result<std::string> payload = std::string();
        if constexpr (std::is_void_v<T>) {
            payload = encode_(NoState());
        } else {
            if (!drops_result_) payload = detail::caught([&] { return encode_(*result); });
        }
        quark_turn_t *const turn = turn_->take();
        if (turn != nullptr) actor_->reply(turn, std::move(payload), stores_);
    }
    /// Ends the call without a result.
    template <class U = T, class = std::enable_if_t<std::is_void_v<U>>>
    void operator()() { (*this)(Result<void>()); }
    /// Ends the call as a failure, like an exception that is no Error.
    void fail(const std::string &message) {
        quark_turn_t *const turn = turn_ ? turn_->take() : nullptr;
        if (turn != nullptr) actor_->fail(turn, message);
    }
    /// True until the call has ended.
    explicit operator bool() const noexcept { return turn_ != nullptr && !turn_->is_taken(); }

private:
    template <class A>
    friend struct detail::ActorFunctions;
    template <class U, class F>
    friend void detail::ending_on_throw(Reply<U> &reply, F &&method) noexcept;
    using Encode = Result<std::string> (*)(const std::conditional_t<std::is_void_v<T>, NoState, T> &);

    Reply(quark_turn_t *turn, detail::ActorBase *actor, Encode encode, bool stores)
        : turn_(std::make_shared<detail::SharedTurn>(turn)), actor_(actor), encode_(encode), stores_(stores),
          drops_result_(quark_turn_drops_result(turn)) {}
    Reply(const Reply &) = default;

    /// Takes the turn in order to end it with this error; nullptr if it has ended.
    quark_turn_t *take_for(const std::exception &error) noexcept {
        quark_turn_t *const turn = turn_ ? turn_->take() : nullptr;
        if (turn != nullptr) detail::RunningTurn::judge(*actor_, turn, error);
        return turn;
    }
    void refuse(const Error &error) {
        if (quark_turn_t *const turn = take_for(error)) actor_->refuse(turn, error, stores_);
    }
    void fail_by(const std::exception &error) {
        if (quark_turn_t *const turn = take_for(error)) actor_->fail(turn, detail::failure_text(turn, error).c_str());
    }

    /// Shared with the code that invokes the method, so that it can end the turn if the method throws.
    std::shared_ptr<detail::SharedTurn> turn_;
    detail::ActorBase *actor_ = nullptr;
    Encode encode_ = nullptr;
    bool stores_ = false, drops_result_ = false;
};

/// Runs a method. What it throws ends its turn.
template <class T, class F>
void detail::ending_on_throw(Reply<T> &reply, F &&method) noexcept {
#if QUARK_HPP_EXCEPTIONS
    try {
        method();
    } catch (const Error &error) {
        reply.refuse(error);
    } catch (const std::exception &error) {
        reply.fail_by(error);
    } catch (...) {
        reply.fail("an exception of unknown type");
    }
#else
    static_cast<void>(reply);
    method();
#endif
}

#if QUARK_HPP_COROUTINES
namespace detail {

template <class T>
struct TaskPromiseBase {
    Reply<T> reply;
    std::optional<Result<T>> result;
    std::exception_ptr thrown;

    /// Answers only after the coroutine's locals are destroyed, because the answer lets the actor's next call begin.
    struct End {
        bool await_ready() const noexcept { return false; }
        template <class P>
        void await_suspend(std::coroutine_handle<P> coroutine) noexcept {
            Reply<T> reply = std::move(coroutine.promise().reply);
            const std::exception_ptr thrown = std::move(coroutine.promise().thrown);
            std::optional<Result<T>> result = std::move(coroutine.promise().result);
            coroutine.destroy();
            if (thrown) return detail::ending_on_throw(reply, [&] { std::rethrow_exception(thrown); });
            if (result) reply(*std::move(result));
        }
        void await_resume() const noexcept {}
    };

    std::suspend_always initial_suspend() noexcept { return {}; }
    End final_suspend() noexcept { return {}; }
    void unhandled_exception() noexcept {
#if QUARK_HPP_EXCEPTIONS
        thrown = std::current_exception();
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

}  // namespace quark

#endif
