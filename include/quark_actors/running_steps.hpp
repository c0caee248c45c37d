/// @file
/// Finds the step of a job to which the code on a thread belongs. A part of quark_actors.hpp.
#ifndef QUARK_ACTORS_RUNNING_STEPS_HPP
#define QUARK_ACTORS_RUNNING_STEPS_HPP

#include <algorithm>
#include <mutex>
#include <thread>
#include <vector>

#include "../quark/errors.hpp"

namespace quark::detail {

/// Marks the step whose function runs on this thread, for the lifetime of this object.
class RunningStep {
public:
    RunningStep(const quark_turn_t *job, quark_turn_t *turn, const void *never) : frame_(new StepFrame{job, {turn}, never}), scope_(frame_) {}
    RunningStep(const RunningStep &) = delete;
    RunningStep &operator=(const RunningStep &) = delete;
    ~RunningStep() { frame_->turn = nullptr; }

    /// Returns the turn of the job's innermost step, or else the job's own. On an event loop, a thread may run several jobs.
    static quark_turn_t *within(quark_turn_t *job) noexcept {
        const std::shared_ptr<StepFrame> step = StepScope::current();
        quark_turn_t *const turn = step && step->job == job ? step->turn.load() : nullptr;
        return turn != nullptr ? turn : job;
    }
    /// Returns what the step of this turn never repeats, if it has a policy of its own.
    static const void *never(const quark_turn_t *turn) noexcept {
        const std::shared_ptr<StepFrame> step = StepScope::current();
        return step && step->turn == turn ? step->never : nullptr;
    }

private:
    const std::shared_ptr<StepFrame> frame_;
    const StepScope scope_;
};

/// The steps of one run of a job whose functions run.
class RunningSteps {
public:
    /// Lists a step for the lifetime of this object. `outer` is the turn of the job, or of the step around it.
    class Entry {
    public:
        Entry(RunningSteps &all, quark_turn_t *turn, const quark_turn_t *outer, bool is_listed) : all_(all), turn_(turn), outer_(outer) {
            const std::scoped_lock lock(all_.mutex_);
            if (is_listed) all_.running_.push_back(this);
        }
        Entry(const Entry &) = delete;
        Entry &operator=(const Entry &) = delete;
        ~Entry() {
            const std::scoped_lock lock(all_.mutex_);
            all_.running_.erase(std::remove(all_.running_.begin(), all_.running_.end(), this), all_.running_.end());
        }

    private:
        friend class RunningSteps;

        RunningSteps &all_;
        quark_turn_t *turn_;
        const quark_turn_t *outer_;
    };

    /// Notes that this thread takes steps, so that it is no mere helper of another thread's step.
    void add_branch() const noexcept { branch_of_ = this; }

    /// Gives `read` the turn to which this thread belongs. A thread that nobody has told, as with `std::async` within a step, belongs
    /// to the step that runs. If several do, the turn is NULL.
    template <class F>
    auto with_turn(quark_turn_t *job, F read) const {
        quark_turn_t *turn = RunningStep::within(job);
        if (turn != job || branch_of_ == this || std::this_thread::get_id() == thread_of_job_) return read(turn);
        const std::scoped_lock lock(mutex_);
        for (const Entry *step : running_) {
            if (is_innermost(*step)) turn = turn == job ? step->turn_ : nullptr;
        }
        return read(turn);
    }

    /// Returns whether the code on this thread should end. If it may belong to any of several steps, that must hold for all of them.
    bool is_cancelled(quark_turn_t *job) const {
        return with_turn(job, [&](const quark_turn_t *turn) {
            if (turn != nullptr) return quark_turn_is_cancelled(turn);
            const auto are_all = [&](auto is_so) {
                return std::all_of(running_.begin(), running_.end(), [&](const Entry *step) { return !is_innermost(*step) || is_so(step->turn_); });
            };
            // A step that is told loses its result, so none is told unless all are.
            return quark_turn_is_cancelled(job) || (are_all(quark_turn_peek_cancelled) && are_all(quark_turn_is_cancelled));
        });
    }

private:
    bool is_innermost(const Entry &step) const {
        return std::none_of(running_.begin(), running_.end(), [&](const Entry *other) { return other->outer_ == step.turn_; });
    }

    static inline thread_local const RunningSteps *branch_of_ = nullptr;

    const std::thread::id thread_of_job_ = std::this_thread::get_id();
    mutable std::mutex mutex_;
    std::vector<const Entry *> running_;
};

}  // namespace quark::detail

#endif
