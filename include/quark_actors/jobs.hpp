/// @file
/// Handles of jobs, from outside of turns; see docs/reference/jobs.md. A part of quark_actors.hpp.
#ifndef QUARK_ACTORS_JOBS_HPP
#define QUARK_ACTORS_JOBS_HPP

#include "messages.hpp"
#include "terms.hpp"

namespace quark {

struct Json;

namespace detail {

/// A value of nlohmann::json converts to any type, also to a string that it is not.
template <class T, class = void>
struct IsJson : std::false_type {};
template <class T>
struct IsJson<T, std::void_t<typename T::value_t>> : std::true_type {};

/// A string literal counts as a string.
template <class Encoding, class T>
Result<std::string> encode_argument(const T &value) {
    if constexpr (std::is_convertible_v<const T &, std::string_view> && !IsJson<T>::value) {
        return Encoding::encode(std::string(std::string_view(value)));
    } else {
        return Encoding::encode(value);
    }
}

template <class Encoding, class... Given>
Letter letter_by_name(std::string_view actor_type, std::string_view actor_id, std::string_view method, const Given &...arguments) {
    std::string list;
    for (const Result<std::string> &one : std::initializer_list<Result<std::string>>{encode_argument<Encoding>(arguments)...}) {
        if (!one) return Post::spoilt(std::string(actor_type).c_str(), one.error());
        list += (list.empty() ? "" : ",") + *one;
    }
    return Letter(actor_type, actor_id, method, *Shapes<Encoding>::around('[' + list + ']'));
}

}  // namespace detail

/// Starts jobs, and asks about them.
namespace jobs {

/// Returns `failed` or `cancelled` for the error of a job that has ended so; no value for a refusal, and for any other error.
inline std::optional<std::string_view> status_of(const Error &error) {
    const char *const status = quark_error_job_status(error.get());
    return status == nullptr ? std::nullopt : std::optional<std::string_view>(status);
}

/// Writes the letter that starts a task by its name, with these arguments: `jobs::task("welcome", "Ann")`. It goes wherever that of a job
/// does. Needs quark_json.hpp.
template <class Encoding = Json, class... Given>
Letter task(std::string_view name, const Given &...arguments) {
    return detail::letter_by_name<Encoding>(name, {}, QUARK_TASK, arguments...);
}

/// The jobs of a cluster: `Jobs(silo).start(quark::letter<Order>("7", &Order::fulfil, "tea"))`. A job is named by its id, which any
/// process can use. Its functions block unless their names end in `_then`; quark_jobs_start and those after it describe them.
class Jobs {
public:
    template <class C>
    explicit Jobs(const Caller<C> &caller) {
        quark_jobs_t *made = nullptr;
        C::jobs(caller.get(), &made);
        jobs_ = std::shared_ptr<quark_jobs_t>(made, quark_jobs_free);
    }

    /// Returns the id of the job once it is stored.
    Result<std::string> try_start(const Letter &letter, std::optional<std::string_view> idempotency_key = {}, Timeout timeout = {}) const {
        return start_on(letter, nullptr, idempotency_key, timeout);
    }

    Result<std::string> try_start_with(const Letter &letter, const Terms &terms, std::optional<std::string_view> idempotency_key = {}, Timeout timeout = {}) const {
        const auto options = terms.options();
        return options ? start_on(letter, options->get(), idempotency_key, timeout) : options.error();
    }

    /// The same as try_start() without waiting. A callable `void(Result<std::string>)`, which must not throw, gets the outcome where
    /// that of Caller::call_then() would. It may outlive this object.
    template <class F>
    void start_then(const Letter &letter, F function, std::optional<std::string_view> idempotency_key = {}, Timeout timeout = {}) const {
        start_with_then(letter, Terms(), std::move(function), idempotency_key, timeout);
    }

    template <class F>
    void start_with_then(const Letter &letter, const Terms &terms, F function, std::optional<std::string_view> idempotency_key = {}, Timeout timeout = {}) const {
        const detail::Sending sending(idempotency_key, timeout);
        const auto options = terms.options();
        auto ended = [function = std::move(function)](const Result<Bytes> &id) mutable {
            function(id ? Result<std::string>(id->str()) : Result<std::string>(id.error()));
        };
        if (!jobs_) return ended(not_running());
        if (sending.problem()) return ended(*sending.problem());
        if (!options) return ended(options.error());
        const Result<void> read = detail::Post::with_first(letter, [&](const quark_letter_t *first) {
            detail::with_callback<Bytes>(std::move(ended), [&](void *user_data) {
                const quark_reply_fn callback = &detail::end_call<decltype(ended)>;
                return quark_jobs_start_async(jobs_.get(), first, options->get(), sending.key_or_null(), sending.timeout_ms, callback, user_data);
            });
        });
        if (!read) ended(read.error());
    }

    /// Waits until the job has ended, and reads its result in the encoding of its actor.
    template <class T = void, class Encoding = Json>
    Result<T> try_result(const std::string &id, Timeout timeout = {}) const {
        const detail::Sending sending({}, timeout);
        if (sending.problem()) return *sending.problem();
        const Result<std::string> reply =
            text([&](auto **made, auto **error) { return quark_jobs_result(jobs_.get(), id.c_str(), sending.timeout_ms, made, error); });
        return decode<T, Encoding>(id, reply);
    }

    /// The same without waiting. A callable `void(Result<T>)`, which must not throw, gets the outcome where that of
    /// Caller::call_then() would. It may outlive this object.
    template <class T = void, class Encoding = Json, class F>
    void result_then(const std::string &id, F function, Timeout timeout = {}) const {
        const detail::Sending sending({}, timeout);
        auto end = [id, function = std::move(function)](const Result<std::string> &reply) mutable { function(decode<T, Encoding>(id, reply)); };
        if (sending.problem()) return end(*sending.problem());
        using End = decltype(end);
        End *const kept = new End(std::move(end));
        const quark_reply_fn ended = [](void *user_data, quark_bytes_t *reply, quark_error_t *error) noexcept {
            (*std::unique_ptr<End>(static_cast<End *>(user_data)))(error != nullptr ? Result<std::string>(Error(error)) : Bytes(reply).str());
        };
        const Result<void> begun =
            checked([&](auto **error) { return quark_jobs_result_async(jobs_.get(), id.c_str(), sending.timeout_ms, ended, kept, error); });
        if (!begun) (*std::unique_ptr<End>(kept))(begun.error());
    }

    /// Returns `queued`, `running` or `waiting`; after its end `done`, `refused`, `failed` or `cancelled`.
    Result<std::string> try_status(const std::string &id) const {
        return text([&](auto **made, auto **error) { return quark_jobs_status(jobs_.get(), id.c_str(), made, error); });
    }

    /// Returns the job with its steps, as JSON.
    Result<std::string> try_describe(const std::string &id) const {
        return text([&](auto **made, auto **error) { return quark_jobs_describe(jobs_.get(), id.c_str(), made, error); });
    }

    Result<void> try_cancel(const std::string &id) const {
        return checked([&](auto **error) { return quark_jobs_cancel(jobs_.get(), id.c_str(), error); });
    }

    /// Stores a value with the job, which steps::signal() of this name gets, now or later. It takes one signal of this name for each
    /// key that is not empty. Needs quark_json.hpp.
    template <class T = bool, class Encoding = Json>
    Result<void> try_signal(const std::string &id, const std::string &name, const T &value = true, const std::string &idempotency_key = "") const {
        const Result<std::string> json = detail::Shapes<Encoding>::around(detail::encode_argument<Encoding>(value));
        if (!json) return json.error();
        const char *const key = idempotency_key.empty() ? nullptr : idempotency_key.c_str();
        return checked([&](auto **error) { return quark_jobs_signal_with_key(jobs_.get(), id.c_str(), name.c_str(), BytesView(*json).get(), key, error); });
    }

    /// The same for the oldest job of a task and an id that has not ended. Returns false if there is none.
    template <class T = bool, class Encoding = Json>
    Result<bool> try_signal_task(const std::string &task, const std::string &id, const std::string &name, const T &value = true, const std::string &idempotency_key = "") const {
        const Result<std::string> json = detail::Shapes<Encoding>::around(detail::encode_argument<Encoding>(value));
        if (!json) return json.error();
        const char *const key = idempotency_key.empty() ? nullptr : idempotency_key.c_str();
        bool has_job = false;
        const Result<void> sent = checked([&](auto **error) {
            return quark_jobs_signal_task_with_key(jobs_.get(), task.c_str(), id.c_str(), name.c_str(), BytesView(*json).get(), key, &has_job, error);
        });
        return sent ? Result<bool>(has_job) : sent.error();
    }

    /// Returns the id of the newest job of a method; empty if there is none.
    Result<std::string> try_last(const std::string &actor_type, const std::string &actor_id, const std::string &method) const {
        return text([&](auto **made, auto **error) { return quark_jobs_last(jobs_.get(), actor_type.c_str(), actor_id.c_str(), method.c_str(), made, error); });
    }

    /// Gives each job of a type, as JSON, to a callable `bool(std::string_view)` that must not throw, until that returns false.
    template <class F>
    Result<void> try_list(const std::string &actor_type, F each, const char *status = nullptr) const {
        const quark_job_fn enter = [](void *user_data, quark_bytes_view_t job) noexcept -> bool {
            return detail::callable<F>(user_data)(std::string_view(reinterpret_cast<const char *>(job.data), job.len));
        };
        return checked([&](auto **error) { return quark_jobs_list(jobs_.get(), actor_type.c_str(), status, enter, &each, error); });
    }

#if QUARK_HPP_EXCEPTIONS
    std::string start(const Letter &letter, std::optional<std::string_view> idempotency_key = {}, Timeout timeout = {}) const {
        return try_start(letter, idempotency_key, timeout).value();
    }
    std::string start_with(const Letter &letter, const Terms &terms, std::optional<std::string_view> idempotency_key = {}, Timeout timeout = {}) const {
        return try_start_with(letter, terms, idempotency_key, timeout).value();
    }
    template <class T = bool, class Encoding = Json>
    void signal(const std::string &id, const std::string &name, const T &value = true, const std::string &idempotency_key = "") const {
        try_signal<T, Encoding>(id, name, value, idempotency_key).value();
    }
    template <class T = bool, class Encoding = Json>
    bool signal_task(const std::string &task, const std::string &id, const std::string &name, const T &value = true, const std::string &idempotency_key = "") const {
        return try_signal_task<T, Encoding>(task, id, name, value, idempotency_key).value();
    }
    template <class T = void, class Encoding = Json>
    T result(const std::string &id, Timeout timeout = {}) const { return try_result<T, Encoding>(id, timeout).value(); }
    std::string status(const std::string &id) const { return try_status(id).value(); }
    std::string describe(const std::string &id) const { return try_describe(id).value(); }
    void cancel(const std::string &id) const { try_cancel(id).value(); }
    std::string last(const std::string &actor_type, const std::string &actor_id, const std::string &method) const {
        return try_last(actor_type, actor_id, method).value();
    }
    template <class F>
    void list(const std::string &actor_type, F each, const char *status = nullptr) const { try_list(actor_type, std::move(each), status).value(); }
#endif

private:
    Result<std::string> start_on(const Letter &letter, const quark_start_options_t *options, std::optional<std::string_view> idempotency_key, Timeout timeout) const {
        const detail::Sending sending(idempotency_key, timeout);
        if (sending.problem()) return *sending.problem();
        Result<std::string> id = std::string();
        const Result<void> sent = detail::Post::with_first(letter, [&](const quark_letter_t *first) {
            id = text([&](auto **made, auto **error) {
                return quark_jobs_start_with_options(jobs_.get(), first, options, sending.key_or_null(), sending.timeout_ms, made, error);
            });
        });
        return sent ? id : sent.error();
    }

    template <class T, class Encoding>
    static Result<T> decode([[maybe_unused]] const std::string &id, const Result<std::string> &reply) {
        if (!reply) return reply.error();
        if constexpr (std::is_void_v<T>) {
            return {};
        } else {
            T value{};
            const Result<void> read = Encoding::decode(*reply, value);
            if (!read) return Error(QUARK_PROTOCOL, "the result of the job " + id + " does not fit: " + read.error().message());
            return Result<T>(std::move(value));
        }
    }

    static Error not_running() { return Error(QUARK_NOT_RUNNING, "the silo or client of these jobs is not running"); }

    template <class F>
    Result<void> checked(F &&ask) const { return jobs_ ? detail::checked(ask) : not_running(); }

    template <class F>
    Result<std::string> text(F &&ask) const {
        if (!jobs_) return not_running();
        return detail::made<quark_bytes_t>(ask, [](quark_bytes_t *bytes) { return Bytes(bytes).str(); });
    }

    std::shared_ptr<quark_jobs_t> jobs_;
};

/// Like quark::try_enqueue() within a turn, for a job or a task with terms.
inline Result<void> try_enqueue_with(detail::ActorBase &sender, const Letter &letter, const Terms &terms) {
    quark_turn_t *const turn = detail::RunningTurn::of(sender);
    if (turn == nullptr) return detail::outside_of_turn("enqueue_with");
    if (Result<void> checked = detail::Post::with_first(letter, [](auto *) {}); !checked) return checked;
    const auto options = terms.options();
    if (!options) return options.error();
    return detail::Post::send(letter, [&](auto *first, auto *, auto **error) { return quark_turn_start_with_options(turn, first, options->get(), error); });
}

/// Like Actor::delete_all(), and also removes the outcomes of the actor's jobs, its keys, and what was set aside.
inline Result<void> try_forget(detail::ActorBase &actor) {
    quark_turn_t *const turn = detail::RunningTurn::of(actor);
    if (turn == nullptr) return detail::outside_of_turn("forget");
    return detail::checked([&](auto **error) { return quark_turn_forget(turn, error); });
}

#if QUARK_HPP_EXCEPTIONS
inline void enqueue_with(detail::ActorBase &sender, const Letter &letter, const Terms &terms) { jobs::try_enqueue_with(sender, letter, terms).value(); }
inline void forget(detail::ActorBase &actor) { jobs::try_forget(actor).value(); }
#endif

}  // namespace jobs

}  // namespace quark

#endif
