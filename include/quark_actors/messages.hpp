/// @file
/// Messages and jobs, which take effect once; see docs/actors/messages.md. A part of quark_actors.hpp.
#ifndef QUARK_ACTORS_MESSAGES_HPP
#define QUARK_ACTORS_MESSAGES_HPP

#include "actor.hpp"

namespace quark {

namespace detail {
struct Post;
}

/// A message that is yet to be enqueued. letter() writes one whose arguments the compiler checks.
class [[nodiscard]] Letter {
public:
    /// `arguments` are in the encoding of the receiver's type.
    Letter(std::string_view actor_type, std::string_view actor_id, std::string_view method, BytesView arguments = {}) {
        detail::Arguments given;
        first_ = {given.text("actor_type", actor_type), given.text("actor_id", actor_id), given.text("method_name", method), arguments.str()};
        if (given.problem()) problem_ = *given.problem();
    }

    /// Returns a copy for which `instead` is sent if it is refused or given up, in place of setting it aside. That method finds
    /// the error in Operation::cause().
    Letter on_error(const Letter &instead) const {
        Letter copy = *this;
        copy.on_error_ = instead.first_;
        if (!copy.problem_) copy.problem_ = instead.problem_;
        if (instead.on_error_) copy.problem_ = Error(QUARK_INVALID_ARGUMENT, "on_error: that letter cannot have an on_error itself");
        return copy;
    }

    /// Returns a copy for another id. The jobs of one task and id run one at a time, in order.
    Letter id(std::string_view id) const {
        Letter copy = *this;
        detail::Arguments given;
        copy.first_.actor_id = given.text("id", id);
        if (given.problem()) copy.problem_ = *given.problem();
        return copy;
    }

private:
    friend struct detail::Post;

    struct Content {
        std::string actor_type, actor_id, method, arguments;

        quark_letter_t get() const noexcept { return {actor_type.c_str(), actor_id.c_str(), method.c_str(), BytesView(arguments).get()}; }
    };

    Content first_;
    std::optional<Content> on_error_;
    /// Reported when the letter is enqueued.
    std::optional<Error> problem_;
};

namespace detail {

/// Passes letters to C.
struct Post {
    static Letter spoilt(const char *actor_type, const Error &problem) {
        Letter letter(actor_type, {}, {});
        letter.problem_ = problem;
        return letter;
    }

    static OpenSpan span_of(const Letter &letter) { return OpenSpan({false, letter.first_.actor_type, letter.first_.method, {}, {}}); }

    /// Calls `enqueue(letter, on_error, error)` as a child of the span.
    template <class F>
    static Result<void> pass(const Letter &letter, const OpenSpan &span, F &&enqueue) {
        if (letter.problem_) return *letter.problem_;
        const quark_letter_t first = letter.first_.get(), instead = letter.on_error_ ? letter.on_error_->get() : first;
        Result<void> passed;
        span.pass_on([&] { passed = checked([&](auto **error) { return enqueue(&first, letter.on_error_ ? &instead : nullptr, error); }); });
        return passed;
    }

    /// Gives a letter that can have no `on_error` to a function.
    template <class F>
    static Result<void> with_first(const Letter &letter, F &&use) {
        if (letter.problem_) return *letter.problem_;
        if (letter.on_error_) return Error(QUARK_INVALID_ARGUMENT, "on_error: only a letter that is enqueued can have one");
        const quark_letter_t first = letter.first_.get();
        return use(&first), Result<void>();
    }

    /// Calls the letter's method with a key. The arguments lose their shape, because the receiver may be a handler of bytes.
    static Result<std::string> call(const Letter &letter, const OwnSilo &silo, std::string_view key, Timeout timeout) {
        if (letter.problem_) return *letter.problem_;
        const Letter::Content &to = letter.first_;
        const BytesView arguments(Shaped::of(to.arguments).data);
        const Result<Bytes> reply = silo.try_call_with_key(key, to.actor_type, to.actor_id, to.method, arguments, timeout);
        return reply ? Result<std::string>(reply->str()) : reply.error();
    }

    /// Returns the receiver, the method and the arguments, to compare them.
    static std::string content_of(const Letter &letter) {
        const Letter::Content &to = letter.first_;
        return to.actor_type + '\n' + to.actor_id + '\n' + to.method + '\n' + std::string(Shaped::of(to.arguments).data);
    }

    /// The same as pass(), in a span of its own.
    template <class F>
    static Result<void> send(const Letter &letter, F &&enqueue) {
        OpenSpan span = span_of(letter);
        Result<void> sent = pass(letter, span, enqueue);
        span.end_with(sent);
        return sent;
    }
};

/// The key and the time limit of a message from outside.
struct Sending : Arguments {
    Sending(std::optional<std::string_view> given, Timeout timeout) : timeout_ms(ms("timeout", timeout)) {
        if (given) key = text("idempotency_key", *given);
    }
    const char *key_or_null() const noexcept { return key ? key->c_str() : nullptr; }

    std::uint64_t timeout_ms;
    std::optional<std::string> key;
};

inline Error outside_of_turn(const char *function) {
    return Error(QUARK_INVALID_ARGUMENT, std::string(function) + ": the actor has no turn now; a job takes one with in_turn()");
}

}  // namespace detail

/// Writes a letter for a method or a job of the actor with this id: `quark::letter<Account>("bob", &Account::deposit, 5)`.
template <class A, class M, class... Given>
Letter letter(std::string_view actor_id, M method, Given &&...arguments) {
    const Result<std::string_view> name = detail::name_of<A>(method);
    if (!name) return detail::Post::spoilt(A::type_name, name.error());
    if constexpr (!std::is_member_function_pointer_v<M>) {
        if (std::apply([&](const auto &...listed) { return ((listed.name == *name && !listed.is_job) || ...); }, A::methods())) {
            const char *const why = "takes no turn, so it cannot take a message; make it a turn or a job";
            return detail::Post::spoilt(A::type_name, detail::invalid("method", '"' + std::string(*name) + '"', why));
        }
    }
    const Result<std::string> encoded = detail::encode_call<A>(method, std::forward<Given>(arguments)...);
    return encoded ? Letter(A::type_name, actor_id, *name, *encoded) : detail::Post::spoilt(A::type_name, encoded.error());
}

/// Sends a message or starts a job, as a part of the running method or hook of an actor: `quark::try_enqueue(*this, letter)`.
/// Never blocks. See quark_turn_enqueue.
inline Result<void> try_enqueue(detail::ActorBase &sender, const Letter &letter) {
    quark_turn_t *const turn = detail::RunningTurn::of(sender);
    if (turn == nullptr) return detail::outside_of_turn("enqueue");
    return detail::Post::send(letter, [&](auto *first, auto *on_error, auto **error) { return quark_turn_enqueue(turn, first, on_error, error); });
}

/// Sends a message or starts a job from outside of actors, and waits until it is stored. See quark_silo_enqueue.
template <class C>
Result<void> try_enqueue(const Caller<C> &caller, const Letter &letter, std::optional<std::string_view> idempotency_key = {}, Timeout timeout = {}) {
    const detail::Sending sending(idempotency_key, timeout);
    if (sending.problem()) return *sending.problem();
    return detail::Post::send(letter, [&](auto *first, auto *on_error, auto **error) {
        return C::enqueue(caller.get(), first, on_error, sending.key_or_null(), sending.timeout_ms, error);
    });
}

/// The same without waiting. A callable `void(Result<void>)`, which must not throw, gets the outcome where that of
/// Caller::call_then() would.
template <class C, class F>
void enqueue_then(const Caller<C> &caller, const Letter &letter, F function, std::optional<std::string_view> idempotency_key = {}, Timeout timeout = {}) {
    const detail::Sending sending(idempotency_key, timeout);
    if (sending.problem()) return static_cast<void>(function(Result<void>(*sending.problem())));
    // Shared with the callback, which may run before pass() returns.
    const auto span = std::make_shared<detail::OpenSpan>(detail::Post::span_of(letter));
    auto end = [span, function = std::move(function)](Result<void> outcome) mutable { span->end_with(outcome), function(std::move(outcome)); };
    using End = decltype(end);
    End *const kept = new End(std::move(end));
    const quark_reply_fn ended = [](void *user_data, quark_bytes_t *reply, quark_error_t *error) noexcept {
        quark_bytes_free(reply);
        (*std::unique_ptr<End>(static_cast<End *>(user_data)))(detail::said(quark_error_code(error), error));
    };
    Result<void> begun = detail::Post::pass(letter, *span, [&](auto *first, auto *on_error, auto **) {
        return C::enqueue_async(caller.get(), first, on_error, sending.key_or_null(), sending.timeout_ms, ended, kept);
    });
    if (!begun) (*std::unique_ptr<End>(kept))(std::move(begun));
}

/// Cancels the actor's jobs, if the running method succeeds.
inline Result<void> try_cancel_jobs(detail::ActorBase &actor) {
    quark_turn_t *const turn = detail::RunningTurn::of(actor);
    if (turn == nullptr) return detail::outside_of_turn("cancel_jobs");
    return detail::checked([&](auto **error) { return quark_turn_cancel_jobs(turn, error); });
}

/// For tests: waits until no message or job is due or running. See quark_silo_settle.
inline Result<void> try_settle(const Silo &silo, Timeout timeout = {}) {
    detail::Arguments arguments;
    const std::uint64_t timeout_ms = arguments.ms("timeout", timeout);
    if (arguments.problem()) return *arguments.problem();
    return detail::checked([&](auto **error) { return quark_silo_settle(silo.get(), timeout_ms, error); });
}

#if QUARK_HPP_EXCEPTIONS
inline void enqueue(detail::ActorBase &sender, const Letter &letter) { quark::try_enqueue(sender, letter).value(); }
template <class C>
void enqueue(const Caller<C> &caller, const Letter &letter, std::optional<std::string_view> idempotency_key = {}, Timeout timeout = {}) {
    quark::try_enqueue(caller, letter, idempotency_key, timeout).value();
}
inline void cancel_jobs(detail::ActorBase &actor) { quark::try_cancel_jobs(actor).value(); }
inline void settle(const Silo &silo, Timeout timeout = {}) { quark::try_settle(silo, timeout).value(); }
#endif

/// The message, job, call with a key or due reminder for which a method runs: `quark::Operation(*this).id()`.
class Operation {
public:
    explicit Operation(const detail::ActorBase &actor) : Operation(detail::RunningTurn::of(actor)) {}
    explicit Operation(const quark_turn_t *turn) : id_(detail::view(quark_turn_operation_id(turn))), attempt_(quark_turn_attempt(turn)) {
        if (quark_error_t *const cause = quark_turn_cause(turn)) cause_.emplace(cause);
    }

    /// Unique in the cluster, and the same in each run. Make the keys of nested calls from it.
    std::string id() const { return id_; }
    /// 1 in the first run; see quark_turn_attempt.
    std::uint32_t attempt() const noexcept { return attempt_; }
    /// In a message that Letter::on_error() has sent: why the first one did not succeed.
    std::optional<Error> cause() const { return cause_; }

private:
    std::string id_;
    std::uint32_t attempt_;
    std::optional<Error> cause_;
};

}  // namespace quark

#endif
