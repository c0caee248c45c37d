/// @file
/// Steps and waits, with which a job goes on where it was; see docs/JOBS.md. A part of quark_actors.hpp.
#ifndef QUARK_ACTORS_STEPS_HPP
#define QUARK_ACTORS_STEPS_HPP

#include <functional>

#include "actor_ref.hpp"
#include "running.hpp"

namespace quark {

struct Json;

namespace detail {
struct Journal;
}

/// Steps and waits of jobs. All block. Their error is a stored refusal, a StepFailed, QUARK_INVALID_ARGUMENT for a mistake, or
/// QUARK_CANCELLED in a run that was suspended or cancelled, which the job just passes on. See quark_turn_step.
namespace steps {

/// Limits attempts across the cluster: `Limit("models").at_once(5).rate(60, 1min).key(customer)`. See quark_step_set_limit.
class [[nodiscard]] Limit {
public:
    explicit Limit(std::string_view name) : name_(name) {}

    Limit at_once(std::uint32_t count) const {
        Limit copy = *this;
        return copy.at_once_ = count, copy;
    }
    Limit rate(std::uint32_t count, std::chrono::milliseconds per) const {
        Limit copy = *this;
        return copy.rate_ = count, copy.per_ = per, copy;
    }
    Limit key(std::string_view key) const {
        Limit copy = *this;
        return copy.key_ = key, copy;
    }

private:
    friend struct detail::Journal;

    std::string name_, key_;
    std::optional<std::uint32_t> at_once_, rate_;
    std::chrono::milliseconds per_{};
};

/// The name of a step or a wait, and its options. A string converts to it. Each function returns a changed copy:
/// `Step("charge").retry(quark::Retry().attempts(3)).timeout(10s)`.
class [[nodiscard]] Step {
public:
    template <class Name, class = std::enable_if_t<std::is_convertible_v<const Name &, std::string_view>>>
    Step(const Name &name, const char *file = __builtin_FILE(), int line = __builtin_LINE()) : name_(name), file_(file), line_(line) {}

    /// Replaces the policy of the actor's type, or that of a child.
    Step retry(Retry policy) const {
        Step copy = *this;
        return copy.retry_ = std::move(policy), copy;
    }
    /// Limits each attempt of a function or a call, a whole child, or a wait of until() or signal(); see quark_step_set_timeout_ms.
    /// A function that is late sees Beside::is_cancelled().
    Step timeout(std::chrono::milliseconds limit) const {
        Step copy = *this;
        return copy.timeout_ = limit, copy;
    }
    /// Has each attempt wait for a place of this limit.
    Step limit(Limit limit) const {
        Step copy = *this;
        return copy.limit_ = std::move(limit), copy;
    }
    /// Stores a message with the result, which the job sends if it ends without success.
    Step undo(Letter letter) const {
        Step copy = *this;
        return copy.undo_ = std::move(letter), copy.undo_with_ = nullptr, copy;
    }
    /// The same for a callable `Letter(T)` that gets the result. It may run on any thread. `Encoding` is that of the job's results.
    template <class T, class Encoding = Json, class F>
    Step undo_with(F write) const {
        Step copy = *this;
        copy.undo_with_ = [write](BytesView stored) -> Result<Letter> {
            T result{};
            const Result<void> read = Encoding::decode(stored, result);
            return read ? Result<Letter>(write(std::move(result))) : read.error();
        };
        return copy.undo_.reset(), copy;
    }

private:
    friend struct detail::Journal;

    std::string name_;
    const char *file_;
    int line_;
    std::optional<Retry> retry_;
    Timeout timeout_;
    std::optional<Limit> limit_;
    std::optional<Letter> undo_;
    std::function<Result<Letter>(BytesView)> undo_with_;
};

/// A step has failed until its policy gave it up. Like a refusal, this ends the outer step or the job that passes it on.
struct StepFailed {
    /// The name of the step, behind those of its outer steps: `agent/ask`.
    std::string step;
    /// The class and the text of its last failure; see quark_error_exception_type.
    std::string exception_type, exception_text;

    /// Finds it in the error of a step; no value for a refusal, and for any other error.
    static std::optional<StepFailed> of(const Error &error) {
        const char *const step = quark_error_failed_step(error.get());
        if (step == nullptr) return std::nullopt;
        return StepFailed{step, quark_error_exception_type(error.get()), quark_error_exception_text(error.get())};
    }
};

/// The step whose function runs.
struct CurrentStep {
    /// Its name, behind those of its outer steps.
    std::string name;
    /// The same as Operation::id() there. Make the keys for other services from it.
    std::string id;
    /// 1, plus its attempts that have failed or asked to run later.
    std::uint32_t attempt;
};

/// Returns the step that runs on this thread. It takes the job's Beside or, in a turn, the actor.
template <class Running>
std::optional<CurrentStep> current_step(const Running &running) {
    const quark_turn_t *const turn = detail::RunningStep::within(detail::RunningTurn::of(running));
    const char *const name = quark_turn_step_name(turn);
    if (name == nullptr) return std::nullopt;
    return CurrentStep{name, quark_turn_operation_id(turn), quark_turn_attempt(turn)};
}

}  // namespace steps

namespace detail {

/// Passes steps to C, and converts their results.
struct Journal {
    /// An actor with plain bytes needs quark_json.hpp for steps that have results.
    template <class A>
    using EncodingOf = std::conditional_t<std::is_same_v<typename A::EncodingType, Raw>, Json, typename A::EncodingType>;

    static Timeout timeout_of(const steps::Step &step) { return step.timeout_; }
    static bool has_never(const steps::Step &step) { return step.retry_ && !Policy::never(*step.retry_).empty(); }

    /// Takes the step that `make` describes under its name, and returns the stored result.
    template <class A, class Make>
    static Result<Bytes> take(const Beside<A> &job, const steps::Step &step, Make &&make) {
        Arguments given;
        const std::string name = given.text("name", step.name_);
        if (given.problem()) return *given.problem();
        Handle<quark_step_t, quark_step_free> plan(make(name.c_str()));
        quark_step_set_place(plan.get(), step.file_, static_cast<std::uint32_t>(step.line_));
        if (step.timeout_) quark_step_set_timeout_ms(plan.get(), ms(*step.timeout_));
        if (step.retry_) {
            const auto set = [&](auto... numbers) { quark_step_set_retry_policy(plan.get(), numbers...); };
            if (Result<void> passed = Policy::pass(*step.retry_, set); !passed) return passed.error();
        }
        if (const auto &limit = step.limit_) {
            const std::string of = given.text("name", limit->name_), key = given.text("key", limit->key_);
            if (given.problem()) return *given.problem();
            if (limit->at_once_ == 0u || limit->rate_ == 0u) return invalid(limit->rate_ == 0u ? "rate" : "at_once", "0", "must be 1 or more");
            quark_step_set_limit(plan.get(), of.c_str(), key.c_str(), limit->at_once_.value_or(0), limit->rate_.value_or(0), ms(limit->per_));
        }
        if (step.undo_) {
            const Result<void> set = Post::with_first(*step.undo_, [&](auto *letter) { quark_step_set_undo(plan.get(), letter); });
            if (!set) return set.error();
        }
        std::optional<Letter> undo;
        auto write_undo = [&](quark_bytes_view_t result, quark_letter_t *written) {
            Result<Letter> letter = caught([&] { return step.undo_with_(BytesView(result)); });
            return letter && Post::with_first(undo.emplace(*std::move(letter)), [&](auto *first) { *written = *first; });
        };
        const quark_undo_fn enter = [](void *user_data, quark_bytes_view_t result, quark_letter_t *written) -> bool {
            return callable<decltype(write_undo)>(user_data)(result, written);
        };
        if (step.undo_with_) quark_step_set_undo_function(plan.get(), enter, &write_undo);
        quark_turn_t *const turn = RunningStep::within(RunningTurn::of(job));
        return made<quark_bytes_t>([&](auto **result, auto **error) { return quark_turn_step(turn, plan.release(), result, error); },
                                   [](quark_bytes_t *result) { return Bytes(result); });
    }

    /// The same for a step of a QUARK_STEP_... kind. `attempt` gets the actor and the turn, and returns the encoded result.
    template <class A, class F>
    static Result<Bytes> run(const Beside<A> &job, const steps::Step &step, std::int32_t kind, const F &attempt, BytesView arguments = {}) {
        const std::vector<IsFinal> never = step.retry_ ? Policy::never(*step.retry_) : std::vector<IsFinal>();
        // A turn may run on another thread.
        const Trace parent = current_trace != nullptr ? *current_trace : Trace{};
        auto begun = [&](quark_turn_t *turn) {
            const RunningStep running(RunningTurn::of(job), turn, step.retry_ ? &never : nullptr);
            A &actor = RunningTurn::actor_of(job);
            ActorFunctions<A>::run_step(actor, turn, kind == QUARK_STEP_TURN, [&] {
                OpenSpan span = kind == QUARK_STEP_UNTIL ? OpenSpan() : span_of_step(RunningTurn::of(job), turn, parent);
                return in_span(span, [&]() -> Result<std::string> { return attempt(actor, turn); });
            });
        };
        const quark_turn_fn enter = [](void *user_data, quark_turn_t *turn) { callable<decltype(begun)>(user_data)(turn); };
        return take(job, step, [&](const char *name) {
            quark_step_t *const plan = quark_step_new(name, kind, enter, &begun);
            return quark_step_set_arguments(plan, arguments.get()), plan;
        });
    }

    static OpenSpan span_of_step(const quark_turn_t *job, const quark_turn_t *attempt, const Trace &parent) {
        const quark_request_t *const request = quark_turn_request(job);
        if (tracer() == nullptr || request == nullptr) return OpenSpan();
        const SpanStart start{true, view(quark_request_actor_type(request)), view(quark_request_method_name(request)), parent.parent, parent.state};
        const char *const name = quark_turn_step_name(attempt);
        return OpenSpan(tracer()->begin_step(start, name != nullptr ? name : "", quark_turn_attempt(attempt)));
    }

    /// Runs an attempt in its span, and ends that.
    template <class F>
    static Result<std::string> in_span(OpenSpan &span, const F &attempt) {
        std::optional<Result<std::string>> result;
#if QUARK_HPP_EXCEPTIONS
        try {
            span.run([&] { result.emplace(attempt()); });
        } catch (...) {
            span.end_with(caught([]() -> Result<void> { throw; }));
            throw;
        }
#else
        span.run([&] { result.emplace(attempt()); });
#endif
        span.end_with(*result);
        return *std::move(result);
    }

    /// Like run(), for a function of the actor and the turn that returns a value, a Result or nothing.
    template <class A, class F>
    static auto run_for_value(const Beside<A> &job, const steps::Step &step, std::int32_t kind, const F &function, BytesView arguments = {}) {
        using Returned = std::decay_t<std::invoke_result_t<const F &, A &, quark_turn_t *>>;
        using Value = typename Plain<Returned>::type;
        static_assert(!IsTask<Returned>::value, "a coroutine cannot be a step");
        const auto attempt = [&](A &actor, quark_turn_t *turn) -> Result<std::string> {
            if constexpr (std::is_void_v<Returned>) {
                return function(actor, turn), nothing<A>();
            } else {
                const Result<Value> result = function(actor, turn);
                if (!result) return result.error();
                if constexpr (std::is_void_v<Value>) {
                    return nothing<A>();
                } else {
                    return encode<A>(turn, *result);
                }
            }
        };
        return decode<A, Value>(step, run(job, step, kind, attempt, arguments));
    }

    /// Encodes a result that must come back. Another attempt would not help one that does not.
    template <class A, class T>
    static Result<std::string> encode(quark_turn_t *turn, const T &value) {
        Result<std::string> encoded = EncodingOf<A>::encode(value);
        T again{};
        const Result<void> read = encoded ? EncodingOf<A>::decode(*encoded, again) : encoded.error();
        if (read) return encoded;
        quark_turn_give_up_on_failure(turn);
        return Error(QUARK_HANDLER_FAILED, "the result cannot be stored: " + read.error().message());
    }

    template <class A, class T>
    static Result<T> decode([[maybe_unused]] const steps::Step &step, const Result<Bytes> &stored) {
        if (!stored) return stored.error();
        if constexpr (std::is_void_v<T>) {
            return {};
        } else {
            T value{};
            const Result<void> read = EncodingOf<A>::decode(stored->view(), value);
            if (read) return value;
            const std::string message = "the stored result of the step \"" + step.name_ + "\" does not fit its type: ";
            return Error(QUARK_INVALID_ARGUMENT, message + read.error().message());
        }
    }

    template <class A>
    static std::string nothing() { return std::is_same_v<EncodingOf<A>, Json> ? "null" : Nothing<typename A::EncodingType>::reply; }

    /// A time that has passed counts as 0.
    static std::uint64_t ms(std::chrono::milliseconds time) { return static_cast<std::uint64_t>(std::max<std::int64_t>(time.count(), 0)); }
};

}  // namespace detail

namespace steps {

/// Runs a callable without parameters on this thread, and stores its result. It runs again only after a failure, a crash, or a
/// suspension within it. The steps that it takes on this thread are its inner steps.
template <class A, class F>
auto try_step(const Beside<A> &job, const Step &step, F &&function) {
    return detail::Journal::run_for_value(job, step, QUARK_STEP_FUNCTION, [&](A &, quark_turn_t *) { return function(); });
}

/// Like Beside::in_turn(), and the turn's commit also stores its result. So it takes effect once.
template <class A, class F, class... Given>
auto try_turn_step(const Beside<A> &job, const Step &step, F &&function, const Given &...arguments) {
    const auto call = [&](A &actor, quark_turn_t *) { return std::invoke(function, actor, arguments...); };
    return detail::Journal::run_for_value(job, step, QUARK_STEP_TURN, call);
}

/// Calls an actor with the step's id as the key, so it takes effect once: `call_step<Stock>(job, "reserve", "tea", &Stock::take, 1)`.
template <class Other, class A, class M, class... Given>
auto try_call_step(const Beside<A> &job, const Step &step, std::string_view actor_id, M method, const Given &...arguments) {
    const auto call = [&](A &, quark_turn_t *turn) {
        const ActorRef<Other> other(job.own_silo(), actor_id, detail::Journal::timeout_of(step));
        return other.idempotency_key(quark_turn_operation_id(turn)).try_call(method, arguments...);
    };
    const std::string content = detail::Post::content_of(quark::letter<Other>(actor_id, method, arguments...));
    return detail::Journal::run_for_value(job, step, QUARK_STEP_CALL, call, content);
}

/// The same without the actor's class. Its reply is a T, in the encoding of the job's own results.
template <class T = void, class A>
Result<T> try_call_step(const Beside<A> &job, const Step &step, const Letter &letter) {
    const auto call = [&](A &, quark_turn_t *turn) {
        return detail::Post::call(letter, job.own_silo(), quark_turn_operation_id(turn), detail::Journal::timeout_of(step));
    };
    return detail::Journal::decode<A, T>(step, detail::Journal::run(job, step, QUARK_STEP_CALL, call, detail::Post::content_of(letter)));
}

/// Starts the job of a letter as a child, once, and waits for its result: a T, in the encoding of this job's own results. A child that
/// fails or is cancelled is a StepFailed.
template <class T = void, class A>
Result<T> try_child_step(const Beside<A> &job, const Step &step, const Letter &letter) {
    if (const Result<void> checked = detail::Post::with_first(letter, [](auto *) {}); !checked) return checked.error();
    if (detail::Journal::has_never(step)) return detail::invalid("never", "a function", "cannot be given to a child; give that policy to the job itself");
    const auto make = [&](const char *name) {
        quark_step_t *plan = nullptr;
        static_cast<void>(detail::Post::with_first(letter, [&](auto *first) { plan = quark_step_new_child(name, first); }));
        return quark_step_set_arguments(plan, BytesView(detail::Post::content_of(letter)).get()), plan;
    };
    return detail::Journal::decode<A, T>(step, detail::Journal::take(job, step, make));
}

/// Waits for a time, which counts from the first run that comes here. During a long wait, the job needs no thread or memory.
template <class A>
Result<void> try_sleep(const Beside<A> &job, const Step &step, std::chrono::milliseconds time) {
    const auto make = [&](const char *name) { return quark_step_new_sleep(name, detail::Journal::ms(time)); };
    return detail::Journal::decode<A, void>(step, detail::Journal::take(job, step, make));
}

/// The same until a time on the store's clock.
template <class A>
Result<void> try_sleep_until(const Beside<A> &job, const Step &step, std::chrono::system_clock::time_point time) {
    const auto due = std::chrono::ceil<std::chrono::milliseconds>(time.time_since_epoch());
    const auto make = [&](const char *name) { return quark_step_new_sleep_until(name, due.count()); };
    return detail::Journal::decode<A, void>(step, detail::Journal::take(job, step, make));
}

/// Waits until a condition returns true, or a std::optional with a value, for the actor's stored state. Stores and returns that;
/// after the Step::timeout(), false or no value.
template <class A, class F>
auto try_until(const Beside<A> &job, const Step &step, F &&condition) {
    using State = typename A::StateType;
    using Found = std::decay_t<std::invoke_result_t<F &, const State &>>;
    using Value = typename detail::WithoutOptional<Found>::type;
    constexpr bool is_flag = std::is_same_v<Found, bool>;
    static_assert(is_flag || !std::is_same_v<Found, Value>, "a condition returns a bool or a std::optional");
    const auto look = [&](A &actor, quark_turn_t *turn) -> Result<std::string> {
        State state{};
        if (Result<void> read = detail::ActorFunctions<A>::read_state(actor, turn, state); !read) return read.error();
        const Found found = std::invoke(condition, std::as_const(state));
        if (!found) return std::string();
        if constexpr (is_flag) {
            return detail::Journal::encode<A>(turn, true);
        } else {
            return detail::Journal::encode<A>(turn, *found);
        }
    };
    const Result<Bytes> stored = detail::Journal::run(job, step, QUARK_STEP_UNTIL, look);
    if (stored && stored->empty()) return Result<Found>(Found());
    Result<Value> value = detail::Journal::decode<A, Value>(step, stored);
    return value ? Result<Found>(Found(*std::move(value))) : Result<Found>(value.error());
}

/// Waits for the signal with the name of the step, and returns its value; no value after the Step::timeout(). See jobs::Jobs::signal().
template <class T = bool, class Encoding = Json, class A>
Result<std::optional<T>> try_signal(const Beside<A> &job, const Step &step) {
    const Result<Bytes> stored = detail::Journal::take(job, step, quark_step_new_signal);
    if (!stored) return stored.error();
    if (stored->empty()) return std::optional<T>();
    T value{};
    const Result<void> read = Encoding::decode(stored->view(), value);
    if (!read) return Error(QUARK_INVALID_ARGUMENT, "the value of the signal does not fit its type: " + read.error().message());
    return std::optional<T>(std::move(value));
}

#if QUARK_HPP_EXCEPTIONS
template <class A, class F>
auto step(const Beside<A> &job, const Step &step, F &&function) { return steps::try_step(job, step, function).value(); }
template <class A, class F, class... Given>
auto turn_step(const Beside<A> &job, const Step &step, F &&function, const Given &...arguments) {
    return steps::try_turn_step(job, step, function, arguments...).value();
}
template <class Other, class A, class M, class... Given>
auto call_step(const Beside<A> &job, const Step &step, std::string_view actor_id, M method, const Given &...arguments) {
    return steps::try_call_step<Other>(job, step, actor_id, method, arguments...).value();
}
template <class T = void, class A>
T call_step(const Beside<A> &job, const Step &step, const Letter &letter) { return steps::try_call_step<T>(job, step, letter).value(); }
template <class T = void, class A>
T child_step(const Beside<A> &job, const Step &step, const Letter &letter) { return steps::try_child_step<T>(job, step, letter).value(); }
template <class A>
void sleep(const Beside<A> &job, const Step &step, std::chrono::milliseconds time) { steps::try_sleep(job, step, time).value(); }
template <class A>
void sleep_until(const Beside<A> &job, const Step &step, std::chrono::system_clock::time_point time) {
    steps::try_sleep_until(job, step, time).value();
}
template <class A, class F>
auto until(const Beside<A> &job, const Step &step, F &&condition) { return steps::try_until(job, step, condition).value(); }
template <class T = bool, class Encoding = Json, class A>
std::optional<T> signal(const Beside<A> &job, const Step &step) { return steps::try_signal<T, Encoding>(job, step).value(); }
#endif

}  // namespace steps

}  // namespace quark

#endif
