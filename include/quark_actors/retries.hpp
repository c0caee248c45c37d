/// @file
/// The policy for repeating messages, jobs and reminders. A part of quark_actors.hpp.
#ifndef QUARK_ACTORS_RETRIES_HPP
#define QUARK_ACTORS_RETRIES_HPP

#include <functional>
#include <limits>

#include "../quark.hpp"

namespace quark {

namespace detail {
struct Policy;
using IsFinal = std::function<bool(const std::exception &)>;
}  // namespace detail

/// How the messages, jobs and reminders of an actor type are repeated after a failure; see ActorOptions::retry_policy. Each
/// function returns a changed copy: `quark::Retry().attempts(5).never<std::invalid_argument>()`. With an invalid value, the silo
/// does not start. A policy inherits what it leaves out: that of a step from its task or type, and that of a task from the
/// default of five attempts, with pauses from 10 s to 10 min.
class [[nodiscard]] Retry {
public:
    /// Gives up when the method has failed this often, so 1 means no repetition. UINT32_MAX sets no limit.
    Retry attempts(std::int64_t count) const {
        Retry copy = *this;
        return copy.attempts_ = count, copy;
    }
    /// Gives up at a failure that comes this long after the first one. Without attempts(), no limit of attempts is then inherited.
    Retry give_up_after(std::chrono::milliseconds time) const {
        Retry copy = *this;
        return copy.give_up_after_ = time, copy;
    }
    /// Sets the first pause, and the longest. Each is twice the one before.
    Retry pauses(std::chrono::milliseconds first, std::chrono::milliseconds longest) const {
        Retry copy = *this;
        return copy.first_pause_ = first, copy.longest_pause_ = longest, copy;
    }
    /// Gives up at once if this is true for what a method throws, or for the Error that it returns. It adds to earlier calls of
    /// never() and to the inherited ones, and may run on several threads at once. If it throws, it counts as false.
    Retry never(std::function<bool(const std::exception &)> is_final) const {
        Retry copy = *this;
        if (is_final) copy.never_.push_back(std::move(is_final));
        return copy;
    }
    /// The same for exceptions of these classes, and of those derived from them.
    template <class... Exceptions>
    Retry never() const {
        static_assert(sizeof...(Exceptions) > 0 && (std::is_base_of_v<std::exception, Exceptions> && ...),
                      "never<>() takes classes that are derived from std::exception");
        return never([](const std::exception &error) { return ((dynamic_cast<const Exceptions *>(&error) != nullptr) || ...); });
    }

private:
    friend struct detail::Policy;

    std::optional<std::int64_t> attempts_;
    Timeout give_up_after_, first_pause_, longest_pause_;
    std::vector<detail::IsFinal> never_;
};

/// The error with which a message, a job or a reminder asks to run again after a pause: `throw quark::RetryLater{30s}`, or
/// return it in a Result. See quark_turn_retry_later. A time below 0.1 s counts as 0.1 s.
class RetryLater : public Error {
public:
    explicit RetryLater(std::chrono::milliseconds after) : Error(QUARK_HANDLER_FAILED, "RetryLater: after=" + std::to_string(after.count()) + "ms") {
        retry_after_ = std::max(after, std::chrono::milliseconds(0));
    }
    explicit RetryLater(std::chrono::system_clock::time_point time)
        : RetryLater(std::chrono::ceil<std::chrono::milliseconds>(time - std::chrono::system_clock::now())) {}
};

namespace detail {

/// Passes a policy to C, and keeps what only C++ can decide.
struct Policy {
    static void set(Config &config, const char *actor_type, const Retry &policy) {
        const auto set = [&](auto... numbers) { quark_config_set_actor_retry_policy(config.get(), actor_type, numbers...); };
        if (Result<void> passed = pass(policy, set); !passed) config.refuse(passed.error());
    }

    /// Calls `set` with the four numbers that C takes.
    template <class F>
    static Result<void> pass(const Retry &policy, const F &set) {
        Arguments given;
        const std::int64_t attempts = policy.attempts_.value_or(0);
        if (policy.attempts_ && (attempts < 1 || attempts > std::numeric_limits<std::uint32_t>::max())) {
            given.refuse(invalid("attempts", std::to_string(attempts), "must be 1 to 4294967295, and includes the first"));
        }
        const std::uint64_t limit = given.ms("give_up_after", policy.give_up_after_);
        const std::uint64_t first = given.ms("pauses", policy.first_pause_), longest = given.ms("pauses", policy.longest_pause_);
        if (given.problem()) return *given.problem();
        return set(static_cast<std::uint32_t>(attempts), limit, first, longest), Result<void>();
    }

    static std::vector<IsFinal> never(const Retry &policy) { return policy.never_; }
};

}  // namespace detail

}  // namespace quark

#endif
