/// @file
/// Actors in C++17: classes whose methods can be called remotely. Maintained by hand.
///
/// An actor is an object of a class derived from quark::Actor. It exists on the silo that owns its id, from its first
/// call until it has been idle for a while. It takes one call at a time, so its methods need no lock. Its state
/// outlives the object. quark_json.hpp provides the encoding shared with actors in Python and Rust; a program can also
/// supply its own.
///
/// Different actors run at the same time, on threads of Quark. With Config::loop(), all run in Loop::run() instead, and
/// share the data of that thread without a lock.
///
/// A method returns its result, a Result that wraps it, or nothing. It refuses by returning or throwing an Error: the
/// caller gets QUARK_HANDLER_FAILED with its message and data, and state() is rolled back; other members are not
/// restored. Other exceptions are failures: if the state has changed, the object is destroyed, and the next call creates
/// a new object from the stored state. In messages, jobs and calls with a key, only Error::refusal() and refusal() refuse.
///
/// A method that answers later takes a Reply<T> as its first parameter and returns nothing or, in C++20,
/// is a coroutine that returns Task<T>. The actor's next call waits for the answer.
#ifndef QUARK_ACTORS_HPP
#define QUARK_ACTORS_HPP

#include "quark_actors/actor_ref.hpp"
#include "quark_actors/blob.hpp"
#include "quark_actors/collections.hpp"
#include "quark_actors/jobs.hpp"
#include "quark_actors/running.hpp"
#include "quark_actors/step_group.hpp"
#include "quark_actors/steps.hpp"
#include "quark_actors/tasks.hpp"

namespace quark {

/// The consequence of a failed call; see QUARK_ON_FAILURE_....
enum class OnFailure : std::int32_t {
    resume = QUARK_ON_FAILURE_RESUME,
    restart = QUARK_ON_FAILURE_RESTART,
    stop = QUARK_ON_FAILURE_STOP,
};

/// Settings of an actor type, documented at quark_config_set_actor_.... Unset options use their defaults.
struct ActorOptions {
    Timeout idle, turn_timeout, save_every;
    std::optional<std::size_t> mailbox;
    OnFailure on_failure = OnFailure::resume;
    /// The version of the state's structure. See Actor::upgrade().
    std::uint32_t schema = 1;
    std::optional<std::uint32_t> threads;
    /// The type and id of the actor that is notified of failures. The id defaults to the failed actor's.
    std::string supervisor_type, supervisor_id;
    Timeout silence_timeout = std::nullopt;
    Timeout keep_keys = std::nullopt;
    Timeout give_up_after = std::nullopt;
    std::optional<std::uint32_t> max_jobs = std::nullopt;
    bool overlap_saves = false;
    Retry retry_policy = Retry();
    Timeout keep_jobs = std::nullopt;
    /// The names of the jobs that are cancelled after some time; see quark_config_set_actor_job_timeout_ms.
    std::vector<std::pair<std::string, std::chrono::milliseconds>> job_timeouts = {};
    /// The names of the jobs that are held if a replay leaves their stored steps, even if `lenient_jobs` has them. All others are by default.
    std::vector<std::string> strict_jobs = {};
    /// The names of the jobs that are not held for that, because they name their steps by data that change.
    std::vector<std::string> lenient_jobs = {};
};

namespace detail {

template <class T, class = void>
struct IsSet : std::false_type {};
template <class T>
struct IsSet<T, std::void_t<typename T::key_type>> : std::is_same<typename T::key_type, typename T::value_type> {};

/// Describes the parameters of a method, so that a key knows its arguments in every spelling.
template <class Encoding, class M, class... P>
void describe_parameters(quark_config_t *config, const char *type, const M &method, const std::tuple<P...> *) {
    struct Parameter {
        bool is_optional, is_set;
        std::vector<std::string> (*sets_within)(const std::string &place);
    };
    const std::array<Parameter, sizeof...(P)> parameters{{Parameter{AllOptional<std::tuple<P>>::value, IsSet<P>::value, SetPlaces<Encoding>::template within<P>}...}};
    std::size_t at = 0;
    for (const Parameter &parameter : parameters) {
        const std::string name(at < method.parameters.size() ? method.parameters[at] : std::string_view());
        const char *const default_value = parameter.is_optional ? "null" : nullptr;
        quark_config_set_actor_parameter(config, type, std::string(method.name).c_str(), name.c_str(), default_value, parameter.is_set);
        for (const std::string &place : parameter.sets_within('/' + std::to_string(at++))) {
            quark_config_set_actor_unordered(config, type, std::string(method.name).c_str(), place.c_str());
        }
    }
}

}  // namespace detail

/// Adds an actor class to the config of a silo. `create` returns the object for an id, and is called for each activation.
template <class A, class F, class = std::enable_if_t<std::is_invocable_r_v<std::unique_ptr<A>, F &, std::string_view>>>
Config &add_actor(Config &config, F create, const ActorOptions &options = {}) {
    using Functions = detail::ActorFunctions<A>;
    using Encoding = typename A::EncodingType;
    const char *const type = A::type_name;
    quark_config_t *const to = config.get();
    const quark_actor_functions_t functions = {Functions::activate, Functions::request, Functions::deactivate, Functions::destroy};
    Result<std::string> first = Encoding::encode_state(typename A::StateType(), typename Encoding::Rest());
    const std::string first_default = first ? *std::move(first) : std::string();
    const detail::ActorKind kind{options.schema, first_default, Functions::has_method, detail::Policy::never(options.retry_policy)};
    Functions *const user_data = new Functions{std::move(create), kind};
    detail::let_go(user_data);
    quark_config_set_actor(to, type, &functions, user_data, detail::destroy<Functions>);
    quark_config_set_actor_encoding(to, type, Encoding::name, options.schema);
    if (detail::Shapes<Encoding>::are_used) quark_config_set_actor_shapes(to, type);
    const auto set_time = [&](auto *setter, const char *name, const Timeout &time) {
        if (!time) return;
        if (time->count() < 1) config.refuse(detail::invalid(name, std::to_string(time->count()) + "ms", "must be more than 0"));
        setter(to, type, static_cast<std::uint64_t>(time->count()));
    };
    set_time(quark_config_set_actor_idle_ms, "idle", options.idle);
    set_time(quark_config_set_actor_turn_timeout_ms, "turn_timeout", options.turn_timeout);
    set_time(quark_config_set_actor_silence_timeout_ms, "silence_timeout", options.silence_timeout);
    set_time(quark_config_set_actor_save_every_ms, "save_every", options.save_every);
    set_time(quark_config_set_actor_keep_keys_ms, "keep_keys", options.keep_keys);
    set_time(quark_config_set_actor_give_up_after_ms, "give_up_after", options.give_up_after);
    set_time(quark_config_set_actor_keep_jobs_ms, "keep_jobs", options.keep_jobs);
    detail::Policy::set(config, type, options.retry_policy);
    quark_config_set_actor_overlap_saves(to, type, options.overlap_saves);
    if (options.max_jobs) quark_config_set_actor_max_jobs(to, type, *options.max_jobs);
    if (options.mailbox) quark_config_set_actor_mailbox(to, type, *options.mailbox);
    if (options.threads) quark_config_set_actor_threads(to, type, *options.threads);
    quark_config_set_actor_on_failure(to, type, static_cast<std::int32_t>(options.on_failure));
    if (!options.supervisor_type.empty()) {
        const std::string &id = options.supervisor_id;
        quark_config_set_actor_supervisor(to, type, options.supervisor_type.c_str(), id.empty() ? nullptr : id.c_str());
    }
    quark_config_set_actor_default_state(to, type, BytesView(first_default).get());
    std::vector<std::string_view> known;
    const auto describe = [&](const auto &method) {
        if (std::find(known.begin(), known.end(), method.name) != known.end()) {
            config.refuse(detail::invalid(std::string(type) + "::methods()", std::string(method.name), "is there twice"));
        }
        known.push_back(method.name);
        std::string signature = "(";
        for (std::string_view name : method.parameters) signature.append(signature.size() > 1 ? ", " : "").append(name);
        const std::string name(method.name);
        signature += ')';
        method.is_job ? quark_config_set_actor_job(to, type, name.c_str(), signature.c_str())
                      : quark_config_set_actor_method(to, type, name.c_str(), signature.c_str(), method.is_interleaved);
        using Parameters = typename detail::SignatureOf<decltype(method.function)>::Parameters;
        detail::describe_parameters<Encoding>(to, type, method, static_cast<const Parameters *>(nullptr));
    };
    std::apply([&](const auto &...methods) { (describe(methods), ...); }, A::methods());
    for (const auto &[name, timeout] : options.job_timeouts) quark_config_set_actor_job_timeout_ms(to, type, name.c_str(), detail::Journal::ms(timeout));
    for (const std::string &name : options.lenient_jobs) quark_config_set_actor_job_lenient(to, type, name.c_str());
    for (const std::string &name : options.strict_jobs) quark_config_set_actor_job_strict(to, type, name.c_str());
    if constexpr (detail::ListsCollections<A>::value) A::collections().add_to(to, type);
    return config;
}

/// Adds an actor class that has a default constructor.
template <class A>
Config &add_actor(Config &config, const ActorOptions &options = {}) {
    return add_actor<A>(config, [](std::string_view) { return std::make_unique<A>(); }, options);
}

}  // namespace quark

#endif
