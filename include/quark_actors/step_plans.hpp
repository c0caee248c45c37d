/// @file
/// The options of steps, and how a step is described for C. A part of quark_actors.hpp.
#ifndef QUARK_ACTORS_STEP_PLANS_HPP
#define QUARK_ACTORS_STEP_PLANS_HPP

#include <functional>

#include "actor_ref.hpp"
#include "running.hpp"
#include "terms.hpp"

namespace quark {

struct Json;

namespace detail {
struct Journal;

/// Converts a time such as `hours::max()`, which would overflow.
template <class Rep, class Period>
std::chrono::milliseconds saturated(std::chrono::duration<Rep, Period> time) {
    using std::chrono::milliseconds;
    const std::chrono::duration<double, std::milli> wide = time;
    if (wide >= milliseconds::max() / 2) return milliseconds::max();
    return wide <= milliseconds::min() / 2 ? milliseconds::min() : std::chrono::ceil<milliseconds>(time);
}
}  // namespace detail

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
    /// Has an attempt count this often towards the rate, such as once for each token.
    Limit cost(std::uint32_t units) const {
        Limit copy = *this;
        return copy.cost_ = units, copy;
    }
    /// Has an attempt wait for a further limit too.
    Limit also(const Limit &other) const {
        Limit copy = *this;
        return copy.others_.push_back(other), copy;
    }

private:
    friend struct detail::Journal;

    std::string name_, key_;
    std::optional<std::uint32_t> at_once_, rate_;
    std::chrono::milliseconds per_{};
    std::uint32_t cost_ = 1;
    std::vector<Limit> others_;
};

/// What a new step or wait does in the past, which is before its job has reached the newest one that it has stored.
enum class IfPast : std::int32_t {
    /// It stores an empty result, for which the job gets `T{}`. In a StepGroup or on another thread, that is an error.
    skip = QUARK_IF_PAST_SKIP,
    /// It runs.
    run = QUARK_IF_PAST_RUN,
};

/// The name of a step or a wait, and its options. A string converts to it. Each function returns a changed copy:
/// `Step("charge").retry(quark::Retry().attempts(3)).timeout(10s)`.
class [[nodiscard]] Step {
public:
    template <class Name, class = std::enable_if_t<std::is_convertible_v<const Name &, std::string_view>>>
    Step(const Name &name, const char *file = __builtin_FILE(), int line = __builtin_LINE()) : name_(name), file_(file), line_(line) {}

    /// Sets a policy that inherits what it leaves out from that of the task or the actor's type, which for a child is its own.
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
    template <class Rep, class Period>
    Step timeout(std::chrono::duration<Rep, Period> limit) const { return timeout(detail::saturated(limit)); }
    /// Without it, a new step in the past holds its job.
    Step if_past(IfPast choice) const {
        Step copy = *this;
        return copy.if_past_ = choice, copy;
    }
    /// Has a wait of signal() take the oldest signal of this name that no such wait has taken. So a loop gets each in turn.
    Step signal(std::string name) const {
        Step copy = *this;
        return copy.signal_ = std::move(name), copy;
    }
    /// Has each attempt wait for a slot of this limit, and of those that the step has already.
    Step limit(Limit limit) const {
        Step copy = *this;
        return copy.limit_ = limit_ ? limit_->also(limit) : std::move(limit), copy;
    }
    /// Starts the child of this step with these options.
    Step child_terms(jobs::Terms terms) const {
        Step copy = *this;
        return copy.child_terms_ = std::move(terms), copy;
    }
    /// Starts the undo of this step, which must be a job or a task, with these options.
    Step undo_terms(jobs::Terms terms) const {
        Step copy = *this;
        return copy.undo_terms_ = std::move(terms), copy;
    }
    /// Stores a message with the result, which the job sends if it ends without success. It replaces an earlier one.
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
    std::optional<std::string> signal_;
    std::optional<IfPast> if_past_;
    std::optional<Limit> limit_;
    std::optional<jobs::Terms> child_terms_, undo_terms_;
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
    const auto read = [](const quark_turn_t *turn) -> std::optional<CurrentStep> {
        const char *const name = quark_turn_step_name(turn);
        if (name == nullptr) return std::nullopt;
        return CurrentStep{name, quark_turn_operation_id(turn), quark_turn_attempt(turn)};
    };
    if constexpr (std::is_base_of_v<detail::ActorBase, Running>) {
        return read(detail::RunningStep::within(detail::RunningTurn::of(running)));
    } else {
        return detail::RunningTurn::steps_of(running).with_turn(detail::RunningTurn::of(running), read);
    }
}

}  // namespace steps

namespace detail {

/// A step as C gets it, with all that its callbacks need until it has ended.
struct StepPlan {
    Handle<quark_step_t, quark_step_free> step;
    std::function<void(quark_turn_t *)> attempt;
    std::function<Result<Letter>(BytesView)> undo_with;
    /// What that has returned last.
    std::optional<Result<Letter>> undo;

    ~StepPlan() { take_over(this); }
};

/// A step that is yet to be taken, and the way to read its result.
template <class T>
struct Planned {
    Result<std::unique_ptr<StepPlan>> plan;
    std::function<Result<T>(BytesView)> read;
    /// A result that does not fit holds the job. The value of a signal comes from outside, so no fix of the program would help.
    bool must_fit = true;
};

/// Describes steps for C, and converts their results.
struct Journal {
    using Plan = Result<std::unique_ptr<StepPlan>>;

    /// An actor with plain bytes needs quark_json.hpp for steps that have results.
    template <class A>
    using EncodingOf = std::conditional_t<std::is_same_v<typename A::EncodingType, Raw>, Json, typename A::EncodingType>;

    /// Returns the turn in which this thread takes steps.
    template <class A>
    static quark_turn_t *turn_for_steps(const Beside<A> &job) {
        RunningTurn::steps_of(job).add_branch();
        return RunningStep::within(RunningTurn::of(job));
    }

    /// Takes one step on this thread.
    template <class A, class T>
    static Result<T> take(const Beside<A> &job, Planned<T> planned) {
        if (!planned.plan) return planned.plan.error();
        const auto take = [&](auto **result, auto **error) { return quark_turn_step(turn_for_steps(job), (*planned.plan)->step.release(), result, error); };
        const Result<Bytes> stored = made<quark_bytes_t>(take, [](quark_bytes_t *result) { return Bytes(result); });
        Result<T> result = stored ? planned.read(stored->view()) : Result<T>(stored.error());
        if (stored && !result && planned.must_fit) return hold(job, result.error());
        return result;
    }

    /// Holds the job for a result that does not fit. Returns the error with which its run ends.
    template <class A>
    static Error hold(const Beside<A> &job, const Error &misfit) {
        return checked([&](auto **error) { return quark_turn_hold(turn_for_steps(job), misfit.message().c_str(), error); }).error();
    }

    template <class A, class F>
    static auto function(const Beside<A> &job, const steps::Step &step, F function) {
        return with_value(job, step, QUARK_STEP_FUNCTION, [function](A &, quark_turn_t *) { return (*function)(); });
    }

    template <class Other, class A, class M, class... Given>
    static auto call(const Beside<A> &job, const steps::Step &step, std::string_view actor_id, M method, Given... arguments) {
        const std::string content = Post::content_of(quark::letter<Other>(actor_id, method, std::as_const(arguments).get()...));
        const auto call = [job, id = std::string(actor_id), timeout = step.timeout_, method, arguments...](A &, quark_turn_t *turn) {
            const ActorRef<Other> other(job.own_silo(), id, timeout);
            return other.idempotency_key(quark_turn_operation_id(turn)).try_call(method, arguments.get()...);
        };
        return with_value(job, step, QUARK_STEP_CALL, call, content);
    }

    template <class T, class A>
    static Planned<T> call(const Beside<A> &job, const steps::Step &step, const Letter &letter) {
        const auto call = [job, letter, timeout = step.timeout_](A &, quark_turn_t *turn) {
            return Post::call(letter, job.own_silo(), quark_turn_operation_id(turn), timeout);
        };
        return {with_attempts(job, step, QUARK_STEP_CALL, call, Post::content_of(letter)), reader<A, T>(step)};
    }

    template <class T, class A>
    static Planned<T> child(const steps::Step &step, const Letter &letter) {
        if (const Result<void> checked = Post::with_first(letter, [](auto *) {}); !checked) return {checked.error(), nullptr};
        if (step.retry_ && !Policy::never(*step.retry_).empty()) {
            return {invalid("never", "a function", "cannot be given to a child; give that policy to the job itself"), nullptr};
        }
        const auto make = [&](const char *name, StepPlan &) {
            quark_step_t *made = nullptr;
            static_cast<void>(Post::with_first(letter, [&](auto *first) { made = quark_step_new_child(name, first); }));
            return quark_step_set_arguments(made, BytesView(Post::content_of(letter)).get()), made;
        };
        return {describe(step, make), reader<A, T>(step)};
    }

    static Planned<void> sleep(const steps::Step &step, std::chrono::milliseconds time) {
        return {describe(step, [&](const char *name, StepPlan &) { return quark_step_new_sleep(name, ms(time)); }), ignore};
    }

    static Planned<void> sleep_until(const steps::Step &step, std::chrono::system_clock::time_point time) {
        const auto due = std::chrono::ceil<std::chrono::milliseconds>(time.time_since_epoch());
        return {describe(step, [&](const char *name, StepPlan &) { return quark_step_new_sleep_until(name, due.count()); }), ignore};
    }

    /// `condition` points to the program's function.
    template <class A, class F>
    static auto until(const Beside<A> &job, const steps::Step &step, F condition) {
        using State = typename A::StateType;
        using Found = std::decay_t<std::invoke_result_t<decltype(*condition), const State &>>;
        using Value = typename WithoutOptional<Found>::type;
        constexpr bool is_flag = std::is_same_v<Found, bool>;
        static_assert(is_flag || !std::is_same_v<Found, Value>, "a condition returns a bool or a std::optional");
        const auto look = [condition](A &actor, quark_turn_t *turn) -> Result<std::string> {
            State state{};
            if (Result<void> read = ActorFunctions<A>::read_state(actor, turn, state); !read) return read.error();
            const Found found = std::invoke(*condition, std::as_const(state));
            if (!found) return std::string();
            if constexpr (is_flag) {
                return encode<A>(turn, true);
            } else {
                return encode<A>(turn, *found);
            }
        };
        const auto read = [read_value = reader<A, Value>(step)](BytesView stored) {
            if (stored.empty()) return Result<Found>(Found());
            Result<Value> value = read_value(stored);
            return value ? Result<Found>(Found(*std::move(value))) : Result<Found>(value.error());
        };
        return Planned<Found>{with_attempts(job, step, QUARK_STEP_UNTIL, look), read};
    }

    template <class T, class Encoding>
    static Planned<std::optional<T>> signal(const steps::Step &step) {
        const auto read = [](BytesView stored) -> Result<std::optional<T>> {
            if (stored.empty()) return std::optional<T>();
            T value{};
            const Result<void> decoded = Shapes<Encoding>::decode_strictly(stored, value);
            if (!decoded) return Error(QUARK_INVALID_ARGUMENT, "the value of the signal does not fit its type: " + decoded.error().message());
            return std::optional<T>(std::move(value));
        };
        return {describe(step, [](const char *name, StepPlan &) { return quark_step_new_checked_signal(name, fits<T, Encoding>, nullptr); }), read, false};
    }

    template <class T, class Encoding>
    static bool fits(void *, quark_bytes_view_t signal) noexcept {
        const auto decode = [&]() -> Result<void> {
            T value{};
            return Shapes<Encoding>::decode_strictly(BytesView(signal), value);
        };
        return caught(decode).has_value();
    }

    /// Gives the step that `make` returns for its name its options.
    template <class Make>
    static Plan describe(const steps::Step &step, Make &&make) {
        Arguments given;
        const std::string name = given.text("name", step.name_), signal_name = given.text("signal", step.signal_.value_or(""));
        if (given.problem()) return *given.problem();
        auto plan = std::make_unique<StepPlan>();
        plan->step.reset(make(name.c_str(), *plan));
        quark_step_t *const made = plan->step.get();
        quark_step_set_place(made, step.file_, static_cast<std::uint32_t>(step.line_));
        if (step.if_past_) quark_step_set_if_past(made, static_cast<std::int32_t>(*step.if_past_));
        if (step.timeout_) quark_step_set_timeout_ms(made, ms(*step.timeout_));
        if (step.signal_) quark_step_set_signal(made, signal_name.c_str());
        if (step.retry_) {
            const auto set = [&](auto... numbers) { quark_step_set_retry_policy(made, numbers...); };
            if (Result<void> passed = Policy::pass(*step.retry_, set); !passed) return passed.error();
        }
        if (Result<void> added = step.limit_ ? add_limit(made, *step.limit_) : Result<void>(); !added) return added.error();
        if (step.undo_) {
            const Result<void> set = Post::with_first(*step.undo_, [&](auto *letter) { quark_step_set_undo(made, letter); });
            if (!set) return set.error();
        }
        plan->undo_with = step.undo_with_;
        if (step.undo_with_) quark_step_set_undo_function(made, write_undo, plan.get());
        for (const auto &[terms, set] : {std::pair(&step.child_terms_, &quark_step_set_child_options), std::pair(&step.undo_terms_, &quark_step_set_undo_options)}) {
            if (!*terms) continue;
            const auto options = (*terms)->options();
            if (!options) return options.error();
            set(made, options->get());
        }
        return plan;
    }

    static Result<void> add_limit(quark_step_t *step, const steps::Limit &limit) {
        Arguments given;
        const std::string name = given.text("name", limit.name_), key = given.text("key", limit.key_);
        if (given.problem()) return *given.problem();
        if (limit.at_once_ == 0u || limit.rate_ == 0u) return invalid(limit.rate_ == 0u ? "rate" : "at_once", "0", "must be 1 or more");
        quark_step_add_limit(step, name.c_str(), key.c_str(), limit.at_once_.value_or(0), limit.rate_.value_or(0), ms(limit.per_), limit.cost_);
        for (const steps::Limit &other : limit.others_) {
            if (Result<void> added = add_limit(step, other); !added) return added;
        }
        return {};
    }

    static bool write_undo(void *user_data, quark_bytes_view_t result, quark_letter_t *written) noexcept {
        StepPlan &plan = callable<StepPlan>(user_data);
        const Custody custody(&plan);
        Result<Letter> &undo = plan.undo.emplace(caught([&] { return plan.undo_with(BytesView(result)); }));
        if (undo) {
            if (const Result<void> passed = Post::with_first(*undo, [&](auto *first) { *written = *first; }); !passed) undo = passed.error();
        }
        if (!undo) written->method_name = undo.error().message().c_str();
        return undo.has_value();
    }

    /// Describes a step of a QUARK_STEP_... kind. `attempt` gets the actor and the turn, and returns the encoded result.
    template <class A, class F>
    static Plan with_attempts(const Beside<A> &job, const steps::Step &step, std::int32_t kind, F attempt, BytesView arguments = {}) {
        const auto never = step.retry_ ? std::optional(Policy::never(*step.retry_)) : std::nullopt;
        // An attempt may run on another thread.
        const Trace parent = current_trace != nullptr ? *current_trace : Trace{};
        const quark_turn_t *const outer = RunningStep::within(RunningTurn::of(job));
        const auto begun = [job, kind, attempt, never, parent, outer](quark_turn_t *turn, const StepPlan *plan) {
            quark_turn_t *const of_job = RunningTurn::of(job);
            const RunningStep running(of_job, turn, never ? &*never : nullptr);
            A &actor = RunningTurn::actor_of(job);
            ActorFunctions<A>::run_step(actor, turn, kind == QUARK_STEP_TURN, [&] {
                const Custody custody(plan);
                const RunningSteps::Entry listed(RunningTurn::steps_of(job), turn, outer, kind != QUARK_STEP_UNTIL);
                OpenSpan span = kind == QUARK_STEP_UNTIL ? OpenSpan() : span_of_step(of_job, turn, parent);
                return in_span(span, [&]() -> Result<std::string> { return attempt(actor, turn); });
            });
        };
        // A copy, because the plan may be gone as soon as the turn has ended.
        const quark_turn_fn enter = [](void *user_data, quark_turn_t *turn) {
            take_over(user_data);
            std::function(callable<StepPlan>(user_data).attempt)(turn);
        };
        return describe(step, [&](const char *name, StepPlan &plan) {
            plan.attempt = [begun, own = &plan](quark_turn_t *turn) { begun(turn, own); };
            quark_step_t *const made = quark_step_new(name, kind, enter, &plan);
            return quark_step_set_arguments(made, arguments.get()), made;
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

    /// The same for a function of the actor and the turn that returns a value, a Result or nothing.
    template <class A, class F>
    static auto with_value(const Beside<A> &job, const steps::Step &step, std::int32_t kind, F function, BytesView arguments = {}) {
        using Returned = std::decay_t<std::invoke_result_t<const F &, A &, quark_turn_t *>>;
        using Value = typename Plain<Returned>::type;
        static_assert(!IsTask<Returned>::value, "a coroutine cannot be a step");
        const auto attempt = [function](A &actor, quark_turn_t *turn) -> Result<std::string> {
            if constexpr (std::is_void_v<Returned>) {
                return function(actor, turn), nothing<A>();
            } else {
                const Result<Value> result(function(actor, turn));
                if (!result) return result.error();
                if constexpr (std::is_void_v<Value>) {
                    return nothing<A>();
                } else {
                    return encode<A>(turn, *result);
                }
            }
        };
        return Planned<Value>{with_attempts(job, step, kind, attempt, arguments), reader<A, Value>(step)};
    }

    /// Encodes a result that must come back. Another attempt would not help one that does not.
    template <class A, class T>
    static Result<std::string> encode(quark_turn_t *turn, const T &value) {
        Result<std::string> encoded = EncodingOf<A>::encode(value);
        T again{};
        const Result<void> read = encoded ? EncodingOf<A>::decode(*encoded, again) : encoded.error();
        if (read) return Shapes<typename A::EncodingType>::around(std::move(encoded));
        quark_turn_give_up_on_failure(turn);
        return Error(QUARK_HANDLER_FAILED, "the result cannot be stored: " + read.error().message());
    }

    template <class A, class T>
    static std::function<Result<T>(BytesView)> reader([[maybe_unused]] const steps::Step &step) {
        if constexpr (std::is_void_v<T>) {
            return ignore;
        } else {
            return [name = step.name_, may_be_skipped = step.if_past_.has_value()](BytesView stored) -> Result<T> {
                T value{};
                const Result<void> read = may_be_skipped && stored.empty() ? Result<void>() : Shapes<EncodingOf<A>>::decode_strictly(stored, value);
                if (read) return Result<T>(std::move(value));
                return Error(QUARK_INVALID_ARGUMENT, "the stored result of the step \"" + name + "\" does not fit its type: " + read.error().message());
            };
        }
    }

    static Result<void> ignore(BytesView) { return {}; }

    template <class A>
    static std::string nothing() { return std::is_same_v<EncodingOf<A>, Json> ? "null" : Nothing<typename A::EncodingType>::reply; }

    /// A time that has passed counts as 0.
    static std::uint64_t ms(std::chrono::milliseconds time) { return static_cast<std::uint64_t>(std::max<std::int64_t>(time.count(), 0)); }
};

}  // namespace detail

}  // namespace quark

#endif
