/// @file
/// Steps and waits, with which a job goes on where it was; see docs/reference/jobs.md. A part of quark_actors.hpp.
#ifndef QUARK_ACTORS_STEPS_HPP
#define QUARK_ACTORS_STEPS_HPP

#include "step_plans.hpp"

namespace quark {

namespace steps {

/// Runs a callable without parameters on this thread, and stores its result. It runs again only after a failure, a crash, or a
/// suspension within it. The steps that it takes on this thread are its inner steps.
template <class A, class F>
auto try_step(const Beside<A> &job, const Step &step, F &&function) {
    const auto call = [&] { return function(); };
    return detail::Journal::take(job, detail::Journal::function(job, step, &call));
}

/// Like Beside::in_turn(), and the turn's commit also stores its result. So it takes effect once.
template <class A, class F, class... Given>
auto try_turn_step(const Beside<A> &job, const Step &step, F &&function, const Given &...arguments) {
    const auto call = [&](A &actor, quark_turn_t *) { return std::invoke(function, actor, arguments...); };
    return detail::Journal::take(job, detail::Journal::with_value(job, step, QUARK_STEP_TURN, call));
}

/// Calls an actor with the step's id as the key, so it takes effect once: `call_step<Stock>(job, "reserve", "tea", &Stock::take, 1)`.
template <class Other, class A, class M, class... Given>
auto try_call_step(const Beside<A> &job, const Step &step, std::string_view actor_id, M method, const Given &...arguments) {
    return detail::Journal::take(job, detail::Journal::call<Other>(job, step, actor_id, method, std::cref(arguments)...));
}

/// The same without the actor's class. Its reply is a T, in the encoding of the job's own results.
template <class T = void, class A>
Result<T> try_call_step(const Beside<A> &job, const Step &step, const Letter &letter) {
    return detail::Journal::take(job, detail::Journal::call<T>(job, step, letter));
}

/// Starts the job of a letter as a child, once, and waits for its result: a T, in the encoding of this job's own results. A child that
/// fails or is cancelled is a StepFailed.
template <class T = void, class A>
Result<T> try_child_step(const Beside<A> &job, const Step &step, const Letter &letter) {
    return detail::Journal::take(job, detail::Journal::child<T, A>(step, letter));
}

/// Waits for a time, which counts from the first run that comes here. During a long wait, the job needs no thread or memory.
template <class A>
Result<void> try_sleep(const Beside<A> &job, const Step &step, std::chrono::milliseconds time) {
    return detail::Journal::take(job, detail::Journal::sleep(step, time));
}

template <class A, class Rep, class Period>
Result<void> try_sleep(const Beside<A> &job, const Step &step, std::chrono::duration<Rep, Period> time) {
    return detail::Journal::take(job, detail::Journal::sleep(step, detail::saturated(time)));
}

/// The same until a time on the store's clock.
template <class A>
Result<void> try_sleep_until(const Beside<A> &job, const Step &step, std::chrono::system_clock::time_point time) {
    return detail::Journal::take(job, detail::Journal::sleep_until(step, time));
}

/// Waits until a condition returns true, or a std::optional with a value, for the actor's stored state. Stores and returns that;
/// after the Step::timeout(), false or no value.
template <class A, class F>
auto try_until(const Beside<A> &job, const Step &step, F &&condition) {
    return detail::Journal::take(job, detail::Journal::until(job, step, std::addressof(condition)));
}

/// Waits for the signal with the name of the step, and returns its value; no value after the Step::timeout(). See jobs::Jobs::signal().
template <class T = bool, class Encoding = Json, class A>
Result<std::optional<T>> try_signal(const Beside<A> &job, const Step &step) {
    return detail::Journal::take(job, detail::Journal::signal<T, Encoding>(step));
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
template <class A, class Rep, class Period>
void sleep(const Beside<A> &job, const Step &step, std::chrono::duration<Rep, Period> time) {
    steps::try_sleep(job, step, detail::saturated(time)).value();
}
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
