/// @file
/// The options of a start; see docs/reference/options.md. A part of quark_actors.hpp.
#ifndef QUARK_ACTORS_TERMS_HPP
#define QUARK_ACTORS_TERMS_HPP

#include <functional>
#include <memory>
#include <vector>

#include "../quark.hpp"

namespace quark {

namespace jobs {

/// The options of the start of a job or a task: `Terms().delay(5s).queue("gpu").context("request", id)`. Each function returns a changed
/// copy. The start reports an invalid value.
class [[nodiscard]] Terms {
public:
    explicit Terms() = default;

    /// The job joins the order of its id only after this time. One that has passed counts as 0.
    Terms delay(std::chrono::milliseconds time) const {
        Terms copy = after("delay", time);
        return copy.delay_ = time, copy;
    }
    Terms delay_until(std::chrono::system_clock::time_point time) const { return at("delay", time); }
    /// From -100 to 100. A higher one gets a slot first.
    Terms priority(std::int32_t priority) const {
        Terms copy = with([priority](auto *to) { quark_start_options_set_number(to, "priority", priority); });
        return copy.priority_ = priority, copy;
    }
    /// `queue`, `skip` or `replace`. A task needs an id for the last two.
    Terms if_exists(std::string_view way) const {
        Terms copy = text("if_exists", way);
        return copy.if_exists_ = way, copy;
    }
    /// Only the workers of this queue take the task.
    Terms queue(std::string_view name) const { return text("queue", name); }
    /// The task is cancelled unless its code has begun within this time after it is due.
    Terms expires(std::chrono::milliseconds time) const { return after("expires", time); }
    Terms expires_at(std::chrono::system_clock::time_point time) const { return at("expires", time); }
    /// Names a tenant. Within a task and a priority, workers go round the keys that have ready jobs.
    Terms fairness_key(std::string_view key) const { return text("fairness_key", key); }
    /// Limits each run of a task, in place of the task's own `attempt_timeout`.
    Terms attempt_timeout(std::chrono::milliseconds time) const { return after("attempt_timeout", time); }
    /// Adds an entry that the job reads with Beside::start_context(), and that its children inherit.
    Terms context(std::string_view name, std::string_view value) const {
        detail::Arguments given;
        const std::string key = given.text("a name of context", name), entry = given.text("context", value);
        return with([key, entry](auto *to) { quark_start_options_add_context(to, key.c_str(), entry.c_str()); }, given);
    }

    /// Returns `delay`, `priority` and `if_exists` for the functions of C that take only those. Valid while this lives.
    quark_terms_t get() const noexcept { return {ms(delay_), priority_, if_exists_.c_str()}; }

    /// Returns all options for C.
    Result<std::shared_ptr<const quark_start_options_t>> options() const {
        if (problem_) return *problem_;
        const std::shared_ptr<quark_start_options_t> made(quark_start_options_new(), quark_start_options_free);
        for (const Setter &set : setters_) set(made.get());
        return std::shared_ptr<const quark_start_options_t>(made);
    }

private:
    using Setter = std::function<void(quark_start_options_t *)>;

    static std::uint64_t ms(std::chrono::milliseconds time) noexcept { return time.count() < 0 ? 0 : static_cast<std::uint64_t>(time.count()); }

    Terms with(Setter set, const detail::Arguments &given = {}) const {
        Terms copy = *this;
        if (!copy.problem_ && given.problem()) copy.problem_ = *given.problem();
        return copy.setters_.push_back(std::move(set)), copy;
    }
    Terms text(const char *option, std::string_view value) const {
        detail::Arguments given;
        const std::string checked = given.text(option, value);
        return with([option, checked](auto *to) { quark_start_options_set_text(to, option, checked.c_str()); }, given);
    }
    Terms after(const char *option, std::chrono::milliseconds time) const {
        return with([option, time](auto *to) { quark_start_options_set_duration_ms(to, option, ms(time)); });
    }
    Terms at(const char *option, std::chrono::system_clock::time_point time) const {
        const std::int64_t at_ms = std::chrono::ceil<std::chrono::milliseconds>(time.time_since_epoch()).count();
        return with([option, at_ms](auto *to) { quark_start_options_set_time(to, option, at_ms); });
    }

    std::vector<Setter> setters_;
    std::optional<Error> problem_;
    std::chrono::milliseconds delay_{};
    std::int32_t priority_ = 0;
    std::string if_exists_ = "queue";
};

}  // namespace jobs

}  // namespace quark

#endif
