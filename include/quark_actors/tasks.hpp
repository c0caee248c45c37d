/// @file
/// Tasks: functions with a name, which any worker with a free slot runs; see docs/languages/tasks.md. A part of quark_actors.hpp.
#ifndef QUARK_ACTORS_TASKS_HPP
#define QUARK_ACTORS_TASKS_HPP

#include <cstdio>

#include "step_plans.hpp"

namespace quark {

namespace detail {

/// Stands in for the actor that steps expect. Each run of a task has its own.
template <class Encoding>
struct TaskObject final : Actor<NoState, Encoding> {};

}  // namespace detail

/// The first parameter of a task. The functions of quark::steps take it, and it has is_cancelled(), was_interrupted(), operation()
/// and own_silo().
using TaskContext = Beside<detail::TaskObject<Json>>;

/// What happens to a job whose code a crash, a stop or its `attempt_timeout` has cut off.
enum class IfInterrupted : std::int32_t {
    repeat = QUARK_IF_INTERRUPTED_REPEAT,
    fail = QUARK_IF_INTERRUPTED_FAIL,
};

/// Settings of a task, documented at quark_config_set_task_.... Unset options use their defaults.
struct TaskOptions {
    /// By default five attempts, with pauses that double from 10 s.
    std::optional<Retry> retry_policy = std::nullopt;
    Timeout timeout = std::nullopt;
    Timeout keep_jobs = std::nullopt;
    /// With false, a replay runs new steps wherever it meets them, and its job is not held.
    bool strict = true;
    /// The name of a task.
    std::string on_failure = {};
    Timeout attempt_timeout = std::nullopt;
    Timeout grace = std::nullopt;
    IfInterrupted if_interrupted = IfInterrupted::repeat;
    /// The queue of the jobs whose start names none; by default `default`.
    std::string queue = {};
};

namespace detail {

/// The signature of a callable, as a std::function; void unless it has exactly one.
template <class F, class = void>
struct FunctionOf {
    using type = void;
};
template <class F>
struct FunctionOf<F, std::void_t<decltype(std::function(std::declval<F>()))>> {
    using type = decltype(std::function(std::declval<F>()));
};

/// What Quark calls for the runs of one task.
template <class Function>
struct TaskFunction {
    static constexpr bool takes_context = false;
};

template <class R, class Context, class... P>
struct TaskFunction<std::function<R(Context, P...)>> {
    static_assert(!IsTask<R>::value, "a coroutine cannot be a task");
    static constexpr bool takes_context = std::is_same_v<std::decay_t<Context>, TaskContext>;

    std::string name;
    std::function<R(TaskContext, P...)> function;
    ActorKind kind;

    /// Makes a callable copyable, and lets it take its context in any way.
    template <class F>
    static auto shared(F given) {
        return [own = std::make_shared<F>(std::move(given))](TaskContext job, P... arguments) -> R {
            return (*own)(std::forward<Context>(job), std::forward<P>(arguments)...);
        };
    }

    ~TaskFunction() { take_over(&kind); }

    template <class Encoding>
    static void run(void *user_data, quark_turn_t *turn) noexcept {
        take_over(user_data);
        const auto &self = callable<TaskFunction>(user_data);
        ActorFunctions<TaskObject<Encoding>>::template run_task<Signature<R, true, P...>>(self.name, self.kind, turn, self.function);
        let_go(&self.kind);
    }
};

inline void set_task_options(Config &config, const char *name, const TaskOptions &options) {
    quark_config_t *const to = config.get();
    Arguments given;
    if (options.timeout) quark_config_set_task_timeout_ms(to, name, given.ms("timeout", options.timeout));
    if (options.keep_jobs) quark_config_set_task_keep_jobs_ms(to, name, given.ms("keep_jobs", options.keep_jobs));
    if (!options.queue.empty()) quark_config_set_task_queue(to, name, given.text("queue", options.queue).c_str());
    if (!options.strict) quark_config_set_task_lenient(to, name);
    if (!options.on_failure.empty()) quark_config_set_task_on_failure(to, name, given.text("on_failure", options.on_failure).c_str());
    if (options.attempt_timeout) quark_config_set_task_attempt_timeout_ms(to, name, given.ms("attempt_timeout", options.attempt_timeout));
    if (options.grace) quark_config_set_task_grace_ms(to, name, options.grace->count() == 0 ? 0 : given.ms("grace", options.grace));
    if (options.if_interrupted != IfInterrupted::repeat) {
        quark_config_set_task_if_interrupted(to, name, static_cast<std::int32_t>(options.if_interrupted));
    }
    if (given.problem()) config.refuse(*given.problem());
    if (!options.retry_policy) return;
    const auto set = [&](auto... numbers) { quark_config_set_task_retry_policy(to, name, numbers...); };
    if (Result<void> passed = Policy::pass(*options.retry_policy, set); !passed) config.refuse(passed.error());
}

}  // namespace detail

/// Adds a task to the config of a silo: a function or a lambda that takes a TaskContext and then its arguments. It returns, refuses and
/// fails as a job does, and may run on several threads at once. Needs quark_json.hpp.
template <class Encoding = Json, class F>
Config &add_task(Config &config, std::string_view name, F function, const TaskOptions &options = {}) {
    using Function = detail::TaskFunction<typename detail::FunctionOf<F>::type>;
    static_assert(Function::takes_context, "a task takes a quark::TaskContext first, and none of its parameters is `auto`");
    if constexpr (Function::takes_context) {
        detail::Arguments given;
        const std::string checked = given.text("name", name);
        if (given.problem()) return config.refuse(*given.problem()), config;
        const detail::ActorKind kind{1, {}, nullptr, detail::Policy::never(options.retry_policy.value_or(Retry()))};
        Function *const user_data = new Function{checked, Function::shared(std::move(function)), kind};
        detail::let_go(user_data);
        quark_config_set_task(config.get(), checked.c_str(), Function::template run<Encoding>, user_data, detail::destroy<Function>);
        if (detail::Shapes<Encoding>::are_used) quark_config_set_actor_shapes(config.get(), checked.c_str());
        detail::set_task_options(config, checked.c_str(), options);
    }
    return config;
}

}  // namespace quark

#endif
