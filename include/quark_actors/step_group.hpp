/// @file
/// Steps, children and waits side by side; see docs/languages/cpp.md. A part of quark_actors.hpp.
#ifndef QUARK_ACTORS_STEP_GROUP_HPP
#define QUARK_ACTORS_STEP_GROUP_HPP

#include <exception>
#include <stdexcept>

#include "step_plans.hpp"

namespace quark::steps {

/// Steps of a job that run side by side. Add them, and then wait for all, or let them race:
///
///     steps::StepGroup group(job);
///     const auto audio = group.step("audio", [&] { return extract_audio(file); });
///     const auto picture = group.child_step<int>("picture", quark::letter<Encoder>(id, &Encoder::run, file));
///     group.wait_all();
///     mux(audio.get(), picture.get());
///
/// They begin with that wait, and no function runs after its return, so functions may use the job's local variables. Each adding
/// function is like the free one of its name, but copies its arguments. Functions run on other threads. Once the steps only wait,
/// the job is suspended, and holds no thread. See quark_turn_all_steps.
///
/// A job that only waits for the children of one group is replayed when all have succeeded, or when one has failed. If they have
/// a Limit, or the group has other waits too, it is replayed for each child that ends. So for thousands of children, put the
/// limit on a step inside the child.
///
/// A thread that a step starts should run its work in that step's Context. Otherwise its steps count as those of the job itself,
/// and is_cancelled() is true there only when it is true for all parallel steps. Prefer a group to std::async, whose branches
/// hold a thread while they wait, and keep the job from being suspended.
template <class A>
class StepGroup {
public:
    /// The result of one step, after the wait.
    template <class T>
    class Pending {
    public:
        /// False before the wait, after its error, and for a step that has lost a race.
        bool has_result() const noexcept { return stored_->has_value(); }
        Result<T> try_get() const {
            if (!has_result()) return Error(QUARK_INVALID_ARGUMENT, "get(): the step has no result; wait for its group first, and ask only the winner of a race");
            return read_((*stored_)->view());
        }
#if QUARK_HPP_EXCEPTIONS
        T get() const { return try_get().value(); }
#endif

    private:
        friend class StepGroup;

        explicit Pending(std::function<Result<T>(BytesView)> read) : read_(std::move(read)) {}

        std::function<Result<T>(BytesView)> read_;
        std::shared_ptr<std::optional<Bytes>> stored_ = std::make_shared<std::optional<Bytes>>();
    };

    explicit StepGroup(const Beside<A> &job) : job_(job) {}
    StepGroup(const StepGroup &) = delete;
    StepGroup &operator=(const StepGroup &) = delete;
#if QUARK_HPP_EXCEPTIONS
    /// Throws if steps were added and never waited for, unless another exception is under way.
    ~StepGroup() noexcept(false) {
        if (!added_.plans.empty() && std::uncaught_exceptions() == exceptions_) {
            throw std::logic_error("the steps of a group have not run; call wait_all() or wait_first(), or race()");
        }
    }
#endif

    template <class F>
    auto step(const Step &step, F function) { return add(Journal::function(job_, step, std::make_shared<F>(std::move(function)))); }

    template <class F, class... Given>
    auto turn_step(const Step &step, F function, Given... arguments) {
        const auto call = [function, arguments...](A &actor, quark_turn_t *) { return std::invoke(function, actor, arguments...); };
        return add(Journal::with_value(job_, step, QUARK_STEP_TURN, call));
    }

    template <class Other, class M, class... Given>
    auto call_step(const Step &step, std::string_view actor_id, M method, Given... arguments) {
        return add(Journal::call<Other>(job_, step, actor_id, method, Copy<Given>{std::move(arguments)}...));
    }

    template <class T = void>
    Pending<T> call_step(const Step &step, const Letter &letter) { return add(Journal::call<T>(job_, step, letter)); }

    template <class T = void>
    Pending<T> child_step(const Step &step, const Letter &letter) { return add(Journal::child<T, A>(step, letter)); }

    Pending<void> sleep(const Step &step, std::chrono::milliseconds time) { return add(Journal::sleep(step, time)); }

    template <class Rep, class Period>
    Pending<void> sleep(const Step &step, std::chrono::duration<Rep, Period> time) { return add(Journal::sleep(step, detail::saturated(time))); }

    Pending<void> sleep_until(const Step &step, std::chrono::system_clock::time_point time) { return add(Journal::sleep_until(step, time)); }

    template <class F>
    auto until(const Step &step, F condition) { return add(Journal::until(job_, step, std::make_shared<F>(std::move(condition)))); }

    template <class T = bool, class Encoding = Json>
    Pending<std::optional<T>> signal(const Step &step) { return add(Journal::signal<T, Encoding>(step)); }

    /// Has the next wait_all() run at most this many functions of step() at once; see quark_turn_all_steps_with_width. Children do
    /// not count, so give them a Limit.
    StepGroup &width(std::size_t count) { return added_.width = count, *this; }

    /// Takes the steps that were added since the last wait. The error of one ends the others, and is returned.
    Result<void> try_wait_all() {
        Added added = std::exchange(added_, Added());
        if (added.problem) return *added.problem;
        const std::vector<quark_step_t *> steps = added.release();
        std::vector<quark_bytes_t *> results(steps.size());
        const Result<void> ended = detail::checked([&](auto **error) {
            quark_turn_t *const turn = Journal::turn_for_steps(job_);
            return added.width ? quark_turn_all_steps_with_width(turn, steps.data(), steps.size(), *added.width, results.data(), error)
                               : quark_turn_all_steps(turn, steps.data(), steps.size(), results.data(), error);
        });
        for (std::size_t place = 0; ended && place < results.size(); ++place) added.results[place]->emplace(results[place]);
        for (std::size_t place = 0; ended && place < results.size(); ++place) {
            if (const std::optional<Error> misfit = added.misfits[place]()) return Journal::hold(job_, *misfit);
        }
        return ended;
    }

    /// Lets them race, within a step of this name. Returns the place of the one whose event is the earliest, counted from 0, or its
    /// error. The losers are stopped and undone. A race that was skipped returns the number of its steps. See quark_turn_race.
    Result<std::size_t> try_race(std::string_view name, std::optional<IfPast> if_past = std::nullopt) {
        const std::int32_t choice = if_past ? static_cast<std::int32_t>(*if_past) : 0;
        return find_winner(name, [choice](quark_turn_t *turn, const char *own, auto... rest) { return quark_turn_race(turn, own, choice, rest...); });
    }

    /// Returns the place of the first that ends, or its error, and stores that in a step of this name. Unlike try_race(), it neither
    /// cancels the children of the losers nor undoes their steps.
    Result<std::size_t> try_wait_first(std::string_view name) { return find_winner(name, quark_turn_first_step); }

#if QUARK_HPP_EXCEPTIONS
    void wait_all() { try_wait_all().value(); }
    std::size_t race(std::string_view name, std::optional<IfPast> if_past = std::nullopt) { return try_race(name, if_past).value(); }
    std::size_t wait_first(std::string_view name) { return try_wait_first(name).value(); }
#endif

private:
    using Journal = detail::Journal;

    /// Keeps an argument where std::cref would refer to it.
    template <class T>
    struct Copy {
        T value;
        const T &get() const noexcept { return value; }
    };

    struct Added {
        std::vector<std::unique_ptr<detail::StepPlan>> plans;
        std::vector<std::shared_ptr<std::optional<Bytes>>> results;
        /// Each returns why the result of its step holds the job.
        std::vector<std::function<std::optional<Error>()>> misfits;
        /// The first mistake in the description of a step.
        std::optional<Error> problem;
        std::optional<std::size_t> width;

        std::vector<quark_step_t *> release() {
            std::vector<quark_step_t *> steps;
            for (const auto &plan : plans) steps.push_back(plan->step.release()), detail::let_go(plan.get());
            return steps;
        }
    };

    template <class Take>
    Result<std::size_t> find_winner(std::string_view name, Take take) {
        Added added = std::exchange(added_, Added());
        detail::Arguments given;
        const std::string outer = given.text("name", name);
        if (added.width) given.refuse(detail::invalid("width", std::to_string(*added.width), "is only for wait_all(); all steps of a race run at once"));
        if (added.problem || given.problem()) return added.problem ? *added.problem : *given.problem();
        const std::vector<quark_step_t *> steps = added.release();
        std::size_t winner = 0;
        quark_bytes_t *result = nullptr;
        const Result<void> ended = detail::checked([&](auto **error) {
            return take(Journal::turn_for_steps(job_), outer.c_str(), steps.data(), steps.size(), &winner, &result, error);
        });
        if (!ended) return ended.error();
        Bytes stored(result);
        if (winner == steps.size()) return winner;
        added.results[winner]->emplace(std::move(stored));
        if (const std::optional<Error> misfit = added.misfits[winner]()) return Journal::hold(job_, *misfit);
        return winner;
    }

    template <class T>
    Pending<T> add(detail::Planned<T> planned) {
        Pending<T> pending(std::move(planned.read));
        if (planned.plan) {
            added_.plans.push_back(*std::move(planned.plan));
            added_.results.push_back(pending.stored_);
            added_.misfits.push_back([pending, must_fit = planned.must_fit]() -> std::optional<Error> {
                const Result<T> result = pending.try_get();
                if (result || !must_fit) return std::nullopt;
                return result.error();
            });
        } else if (!added_.problem) {
            added_.problem = planned.plan.error();
        }
        return pending;
    }

    Beside<A> job_;
    int exceptions_ = std::uncaught_exceptions();
    Added added_;
};

}  // namespace quark::steps

#endif
