/// @file
/// The base of actor classes: state, timers and reminders. A part of quark_actors.hpp.
#ifndef QUARK_ACTORS_ACTOR_HPP
#define QUARK_ACTORS_ACTOR_HPP

#include <atomic>

#include "methods.hpp"
#include "retries.hpp"
#include "running_steps.hpp"

namespace quark {

/// The reason for an actor's deactivation.
enum class EndReason : std::int32_t {
    idle = QUARK_END_IDLE,
    moved = QUARK_END_MOVED,
    stopped = QUARK_END_STOPPED,
    failed = QUARK_END_FAILED,
    deleted = QUARK_END_DELETED,
};

template <class State, class Encoding>
class Actor;

/// The times of a reminder, for Actor::remind.
class Schedule {
public:
    /// Once after a delay, and then at an interval if that is not zero.
    static Schedule after(std::chrono::milliseconds delay, std::chrono::milliseconds every = {}) { return {Kind::after, delay, every}; }
    /// The same from the time at which the store's clock shows `time`; see quark_turn_remind_at.
    template <class Duration>
    static Schedule at(std::chrono::time_point<std::chrono::system_clock, Duration> time, std::chrono::milliseconds every = {}) {
        return {Kind::at, std::chrono::ceil<std::chrono::milliseconds>(time.time_since_epoch()), every};
    }
    /// At the times of a cron text: `Schedule::cron("0 3 * * *", "Europe/Berlin")`; see quark_turn_remind_cron.
    static Schedule cron(std::string_view text, std::string_view zone = "UTC") {
        Schedule schedule(Kind::cron, {}, {});
        schedule.cron_ = text;
        schedule.zone_ = zone;
        return schedule;
    }
    /// Returns this schedule for a reminder with another name than that of its method.
    Schedule name(std::string_view reminder) const {
        Schedule named = *this;
        named.name_ = reminder;
        return named;
    }

private:
    template <class State, class Encoding>
    friend class Actor;
    enum class Kind { after, at, cron };

    Schedule(Kind kind, std::chrono::milliseconds first, std::chrono::milliseconds every) : kind_(kind), first_(first), every_(every) {}

    quark_status_t set(quark_turn_t *turn, const char *method, quark_bytes_view_t arguments, quark_error_t **error) const {
        const auto ms = [](auto time) { return static_cast<std::uint64_t>(std::max<std::int64_t>(time.count(), 0)); };
        const char *own = name_.empty() ? nullptr : name_.c_str();
        if (kind_ == Kind::cron) return quark_turn_remind_cron(turn, method, arguments, cron_.c_str(), zone_.c_str(), own, error);
        if (kind_ == Kind::at) return quark_turn_remind_at(turn, method, arguments, first_.count(), ms(every_), own, error);
        return quark_turn_remind(turn, method, arguments, ms(first_), ms(every_), own, error);
    }

    Kind kind_;
    std::chrono::milliseconds first_, every_;
    std::string cron_, zone_, name_;
};

namespace detail {

template <class A>
struct ActorFunctions;

/// Owns a turn. Destroying it before the turn has ended fails the turn.
using Turn = Handle<quark_turn_t, quark_turn_free>;

/// What the objects of an actor class share.
struct ActorKind {
    std::uint32_t schema;
    /// The encoded default state. An object whose own differs has a default that is not constant.
    std::string first_default;
    bool (*has_method)(std::string_view name);
    std::vector<IsFinal> never;
};

/// Ends a turn that has changed nothing with the error of its method. That of a call keeps its code for Error::inner().
inline void refuse_turn(quark_turn_t *turn, const Error &error) {
    if (error.get() != nullptr) {
        quark_turn_pass_on(turn, error.get());
    } else if (error.retry_after()) {
        quark_turn_retry_later(turn, static_cast<std::uint64_t>(error.retry_after()->count()));
    } else if (error.is_own_refusal()) {
        quark_turn_refuse_explicitly(turn, error.message().c_str(), error.data().get());
    } else if (quark_turn_needs_explicit_refusal(turn)) {
        quark_turn_fail_unchanged(turn, error.message().c_str());
    } else {
        quark_turn_refuse(turn, error.message().c_str(), error.data().get());
    }
}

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

/// The part of actors that does not depend on their state.
class ActorBase {
public:
    ActorBase(const ActorBase &) = delete;
    ActorBase &operator=(const ActorBase &) = delete;
    virtual ~ActorBase() = default;

    /// Ends a turn with an encoded result.
    void reply(quark_turn_t *turn, Result<std::string> payload, bool stores) {
        Turn owned(turn);
        if (problem_) payload = *std::exchange(problem_, std::nullopt);
        if (payload && stores) {
            if (Result<void> stored = caught([&] { return store(turn); }); !stored) payload = stored.error();
        }
        if (!payload) return fail(owned.release(), payload.error().message());
        span_.end();
        turn_ = nullptr;
        quark_turn_reply(owned.release(), BytesView(*payload).get());
    }

    /// Ends a turn with a refusal and rolls the state back.
    void refuse(quark_turn_t *turn, const Error &error, bool stores) {
        Turn owned(turn);
        problem_.reset();
        if (stores) {
            if (Result<void> restored = caught([&] { return restore(turn); }); !restored) return fail(owned.release(), restored.error().message());
        }
        span_.end(&error);
        turn_ = nullptr;
        refuse_turn(owned.release(), error);
    }

    /// Ends a turn with a failure, which ends the object if its state has changed.
    void fail(quark_turn_t *turn, const std::string &message) {
        problem_.reset();
        const bool is_unchanged = caught([&] { return has_stored_state(turn); }).value_or(false);
        const Error error(QUARK_HANDLER_FAILED, message);
        span_.end(&error);
        turn_ = nullptr;
        is_unchanged ? quark_turn_fail_unchanged(turn, message.c_str()) : quark_turn_fail(turn, message.c_str());
    }

protected:
    ActorBase() = default;

    /// The actor's id.
    const std::string &id() const noexcept { return id_; }
    /// The silo that runs the actor: `quark::ActorRef<Cart>(own_silo(), "bob")`. Not for constructors.
    const OwnSilo &own_silo() const noexcept { return own_silo_; }

    // The following functions take effect when the running method has succeeded. An invalid argument fails the method.

    /// Calls a method at this interval while the actor lives; see quark_turn_set_timer. `method` is its name in methods().
    /// With `keep_alive`, the actor does not become idle while the timer is set.
    void set_timer(std::string_view method, std::chrono::microseconds every, bool keep_alive = false) {
        if (!check_scheduled_method(method)) return;
        change([&](auto **error) {
            const auto us = static_cast<std::uint64_t>(std::max<std::int64_t>(every.count(), 0));
            return quark_turn_set_timer(turn_, std::string(method).c_str(), us, keep_alive, error);
        });
    }
    /// The same with a member pointer: `set_timer(&Game::tick, 33ms)`.
    template <class A, class F>
    void set_timer(F A::*method, std::chrono::microseconds every, bool keep_alive = false) {
        static_assert(AllOptional<typename SignatureOf<F A::*>::Parameters>::value, "a timer's method takes no arguments");
        const Result<std::string_view> name = name_of<A>(method);
        name ? set_timer(*name, every, keep_alive) : keep_problem(name.error());
    }
    template <class A, class F>
    void cancel_timer(F A::*method) {
        const Result<std::string_view> name = name_of<A>(method);
        name ? cancel_timer(*name) : keep_problem(name.error());
    }
    void cancel_timer(std::string_view method) {
        change([&](auto **error) { return quark_turn_cancel_timer(turn_, std::string(method).c_str(), error); });
    }
    void cancel_reminder(std::string_view name) {
        change([&](auto **error) { return quark_turn_cancel_reminder(turn_, std::string(name).c_str(), error); });
    }
    /// Cancels the reminder that has the name of its method.
    template <class A, class F>
    void cancel_reminder(F A::*method) {
        const Result<std::string_view> name = name_of<A>(method);
        name ? cancel_reminder(*name) : keep_problem(name.error());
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
    template <class State, class Encoding>
    friend class quark::Actor;
    friend struct RunningTurn;

    bool check_scheduled_method(std::string_view method) {
        if (actor_kind_ == nullptr || actor_kind_->has_method(method)) return true;
        return keep_problem(invalid("method", '"' + std::string(method) + '"', "methods() does not list it")), false;
    }

    virtual Result<void> store(quark_turn_t *turn) = 0;
    virtual Result<void> restore(quark_turn_t *turn) = 0;
    virtual Result<bool> has_stored_state(quark_turn_t *turn) = 0;

    std::string id_;
    OwnSilo own_silo_;
    const ActorKind *actor_kind_ = nullptr;
    /// Atomic, because a turn that was given up may still run when an interleaved method gets one.
    std::atomic<quark_turn_t *> turn_{nullptr};
    std::optional<Error> problem_;
    OpenSpan span_;
};

/// Lets functions reach an actor's turn. As members, their names could clash with those of the program's classes.
struct RunningTurn {
    static quark_turn_t *of(const ActorBase &actor) noexcept { return actor.turn_; }
    template <class A>
    static quark_turn_t *of(const Beside<A> &beside) noexcept { return beside.turn_; }
    template <class A>
    static RunningSteps &steps_of(const Beside<A> &beside) noexcept { return *beside.steps_; }
    template <class A>
    static A &actor_of(const Beside<A> &beside) noexcept { return *beside.actor_; }

    /// Applies Retry::never() to an error with which a turn is about to end.
    static void judge(const ActorBase &actor, quark_turn_t *turn, const std::exception &error) noexcept {
        const bool is_call = quark_turn_request(turn) != nullptr && !quark_turn_is_repeated(turn);
        if (is_call || actor.actor_kind_ == nullptr) return;
        const std::vector<IsFinal> *const of_step = static_cast<const std::vector<IsFinal> *>(RunningStep::never(turn));
        const auto ask = [&](const std::vector<IsFinal> &never) {
            for (const IsFinal &is_final : never) {
                if (caught([&] { return Result<bool>(is_final(error)); }).value_or(false)) quark_turn_give_up_on_failure(turn);
            }
        };
        ask(actor.actor_kind_->never);
        if (of_step != nullptr) ask(*of_step);
    }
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
/// If it has logs or maps, it should define `static auto collections()`, which returns quark::collections(...).
///
/// A state is stored when a method has changed it. After `const` methods, the state is not even encoded.
template <class State = NoState, class Encoding = Raw>
class Actor : public detail::ActorBase {
    static_assert(!std::is_same_v<Encoding, Raw> || std::is_convertible_v<State &, std::string &> || std::is_convertible_v<State &, NoState &>,
                  "this state needs an encoding: include quark_json.hpp, and derive from quark::Actor<State, quark::Json>");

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
        remind(method, Schedule::after(after, every).name(name), std::forward<Given>(arguments)...);
    }
    /// The same with a member pointer, for which the compiler checks the arguments: `remind(&Order::close, 30s)`.
    template <class A, class F, class... Given>
    void remind(F A::*method, std::chrono::milliseconds after, Given &&...arguments) {
        remind_every(method, after, std::chrono::milliseconds(0), {}, std::forward<Given>(arguments)...);
    }
    template <class A, class F, class... Given>
    void remind_every(F A::*method, std::chrono::milliseconds after, std::chrono::milliseconds every, std::string_view name,
                      Given &&...arguments) {
        remind(method, Schedule::after(after, every).name(name), std::forward<Given>(arguments)...);
    }
    /// The same at the times of a Schedule: `remind(&Billing::close, quark::Schedule::cron("0 3 * * *", "Europe/Berlin"))`.
    template <class... Given>
    void remind(std::string_view method, const Schedule &schedule, Given &&...arguments) {
        remind_encoded(method, schedule, detail::Shapes<Encoding>::encode_arguments(std::tuple<std::decay_t<Given>...>(arguments...), nullptr, 0));
    }
    template <class A, class F, class... Given>
    void remind(F A::*method, const Schedule &schedule, Given &&...arguments) {
        remind_listed<A>(method, schedule, std::forward<Given>(arguments)...);
    }
    /// The same for a job. A reminder that repeats starts none while its last one has not ended.
    template <class A, class R, class... P, class... Given>
    void remind(R (*job)(Beside<A>, P...), const Schedule &schedule, Given &&...arguments) {
        remind_listed<A>(job, schedule, std::forward<Given>(arguments)...);
    }
    template <class A, class R, class... P, class... Given>
    void remind(R (*job)(Beside<A>, P...), std::chrono::milliseconds after, Given &&...arguments) {
        remind_listed<A>(job, Schedule::after(after), std::forward<Given>(arguments)...);
    }

    /// Stores the state now; a later failure of the method rolls back to this point. Blocks. An error in a message, a call
    /// with a key and the last turn of a job.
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

    template <class A, class M, class... Given>
    void remind_listed(M method, const Schedule &schedule, Given &&...arguments) {
        const Result<std::string_view> listed = detail::name_of<A>(method);
        if (!listed) return keep_problem(listed.error());
        remind_encoded(*listed, schedule, detail::encode_call<A>(method, std::forward<Given>(arguments)...));
    }

    void remind_encoded(std::string_view method, const Schedule &schedule, const Result<std::string> &arguments) {
        if (!arguments) return keep_problem(arguments.error());
        if (!check_scheduled_method(method)) return;
        change([&](auto **error) { return schedule.set(turn(), std::string(method).c_str(), BytesView(*arguments).get(), error); });
    }

    bool equals_stored(const quark_turn_t *turn, const std::string &encoded) const {
        quark_bytes_view_t stored;
        std::uint32_t schema = 0;
        return quark_turn_state(turn, &stored, &schema) && schema == actor_kind_->schema && BytesView(stored) == BytesView(encoded);
    }

    Result<bool> has_stored_state(quark_turn_t *turn) final {
        const Result<std::string> encoded = Encoding::encode_state(state_, rest_);
        return std::is_same_v<State, NoState> || (encoded && (loaded_ == *encoded || equals_stored(turn, *encoded)));
    }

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
        rest_ = typename Encoding::Rest();
        return read(turn, state_, rest_);
    }

    /// Reads the stored state, which may have another schema.
    Result<void> read(quark_turn_t *turn, State &state, typename Encoding::Rest &rest) {
        quark_bytes_view_t stored;
        std::uint32_t schema = 0;
        if (!quark_turn_state(turn, &stored, &schema)) return {};
        if (schema == actor_kind_->schema) return Encoding::decode_state(stored, state, rest);
        const BytesView bytes(stored);
        std::optional<State> upgraded = upgrade(schema, detail::Shapes<Encoding>::are_used ? BytesView(detail::Shaped::of(bytes.text()).data) : bytes);
        if (!upgraded) {
            return Error(QUARK_HANDLER_FAILED, "the stored state has the schema " + std::to_string(schema) + ", the type has " +
                                                   std::to_string(actor_kind_->schema) + ", and upgrade() does not convert it");
        }
        state = *std::move(upgraded);
        return {};
    }

    /// Reads the state anew, and notes the bytes with which it counts as unchanged. There are none if another
    /// activation would read a different state, because a default is a token or a time.
    Result<void> load(quark_turn_t *turn) {
        loaded_.reset();
        if (Result<void> restored = restore(turn); !restored) return restored;
        Result<std::string> encoded = Encoding::encode_state(state_, rest_);
        if (!encoded) return encoded.error();
        if (equals_stored(turn, *encoded)) return {};
        const bool is_stored = quark_turn_state(turn, nullptr, nullptr);
        State state{};
        typename Encoding::Rest rest;
        if (Result<void> again = read(turn, state, rest); !again) return again;
        Result<std::string> again = Encoding::encode_state(state, rest);
        if (again && *again == *encoded && (is_stored || *encoded == actor_kind_->first_default)) loaded_ = *std::move(encoded);
        return {};
    }

    State state_{};
    typename Encoding::Rest rest_;
    /// The state as it was read, if the store has other bytes or none; kept until the state changes.
    std::optional<std::string> loaded_;
};

}  // namespace quark

#endif
