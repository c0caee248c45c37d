/// @file
/// The settings of a silo or client, and event loops. A part of quark.hpp.
#ifndef QUARK_CONFIG_HPP
#define QUARK_CONFIG_HPP

#include "requests.hpp"
#include "rings.hpp"

namespace quark {

/// Queue of callbacks for a program with its own event loop. After Config::loop(), handlers, actors with their timers,
/// and completion callbacks run in run(). Avoid blocking calls on that thread; see quark_config_set_loop.
///
/// A job keeps run() busy until it waits or ends, and other callbacks can run inside its steps, so never hold a lock across
/// a step. Set max_tasks to 1 if jobs are slow. Jobs that take steps on other threads need a silo without a loop. On the
/// loop's thread, Reading::wait() fails with QUARK_REENTRANT, so read in a coroutine or in a method that takes a Reply.
class Loop {
public:
    static Result<Loop> create() {
        auto make = [](quark_loop_t **loop, quark_error_t **error) { return quark_loop_new(loop, error); };
        return detail::made<quark_loop_t>(make, [](quark_loop_t *loop) { return Loop(loop); });
    }
#if QUARK_HPP_EXCEPTIONS
    Loop() : Loop(create().value()) {}
#endif

    /// The file descriptor to poll for reading. Readable while callbacks are due.
    int descriptor() const noexcept { return quark_loop_descriptor(loop_.get()); }
    /// Runs callbacks that are due, at most `at_most` (0: all), on this thread. Returns their number.
    std::size_t run(std::size_t at_most = 0) { return quark_loop_run(loop_.get(), at_most); }
    const quark_loop_t *get() const noexcept { return loop_.get(); }

private:
    explicit Loop(quark_loop_t *loop) noexcept : loop_(loop) {}

    detail::Handle<quark_loop_t, quark_loop_free> loop_;
};

/// One of several calls made at once.
struct Outgoing {
    std::string actor_type, actor_id, method;
    BytesView payload;
    /// Passed on to the Ending.
    void *user_data = nullptr;
};

/// The outcome of a call made without its own callback.
struct Ending {
    /// The user_data passed to the call.
    void *user_data;
    /// The reply or the error.
    Result<Bytes> result;
};

/// Settings of a silo, client, membership or transport. The setters are documented in quark.h, at
/// quark_config_set_...
class Config {
public:
    /// A config with an id.
    explicit Config(std::string_view silo_id) : config_(quark_config_new(arguments_.text("silo_id", silo_id).c_str())) {}
    /// A config for a client, a silo that generates its id, or a membership that only observes.
    Config() : config_(quark_config_new(nullptr)) {}

    Config &membership(std::string_view url) { return set_text(quark_config_set_membership, "membership", url); }
    Config &listen(std::string_view endpoint) { return set_text(quark_config_set_listen, "listen", endpoint); }
    /// For a transport: only dial, do not listen.
    Config &listen_nowhere() { return set(quark_config_set_listen, nullptr); }
    Config &advertise(std::string_view endpoint) { return set_text(quark_config_set_advertise, "advertise", endpoint); }
    Config &http(std::string_view endpoint) { return set_text(quark_config_set_http, "http", endpoint); }
    /// Changes the settings whose environment variables are set; see quark_config_from_env.
    Config &from_env() { return set(quark_config_from_env); }
    Config &storage(std::string_view url) { return set_text(quark_config_set_storage, "storage", url); }
    Config &max_state(std::size_t bytes) { return set(quark_config_set_max_state, bytes); }
    Config &max_tasks(std::size_t count) { return set(quark_config_set_max_tasks, count); }
    /// The names are separated by commas: `"gpu,default"`.
    Config &queues(std::string_view names) { return set_text(quark_config_set_queues, "queues", names); }
    Config &cluster(std::string_view name) { return set_text(quark_config_set_cluster, "cluster", name); }
    Config &transport(std::string_view networks) { return set_text(quark_config_set_transport, "transport", networks); }
    Config &tls(std::string_view authority, std::string_view certificate, std::string_view key) {
        for (const char *name : {"tls.authority", "tls.certificate", "tls.key"}) arguments_.forget(name);
        const std::string ca = arguments_.text("tls.authority", authority);
        const std::string own = arguments_.text("tls.certificate", certificate), secret = arguments_.text("tls.key", key);
        return set(quark_config_set_tls, ca.c_str(), own.c_str(), secret.c_str());
    }
    /// For a client without a certificate.
    Config &tls(std::string_view authority) {
        arguments_.forget("tls.authority");
        return set(quark_config_set_tls, arguments_.text("tls.authority", authority).c_str(), nullptr, nullptr);
    }
    Config &anonymous_clients(bool let_in = true) { return set(quark_config_set_anonymous_clients, let_in); }
    Config &allow_plaintext(bool allow = true) { return set(quark_config_set_allow_plaintext, allow); }
    Config &virtual_nodes(std::uint32_t count) { return set(quark_config_set_virtual_nodes, count); }
    Config &min_silos(std::uint32_t count) { return set(quark_config_set_min_silos, count); }
    Config &zone(std::string_view name) { return set_text(quark_config_set_zone, "zone", name); }
    Config &label(std::string_view key, std::string_view value) {
        const std::string k = arguments_.text("key", key), v = arguments_.text("value", value);
        return set(quark_config_set_label, k.c_str(), v.c_str());
    }
    /// Removes a label.
    Config &no_label(std::string_view key) {
        return set(quark_config_set_label, arguments_.text("key", key).c_str(), nullptr);
    }
    Config &placement(std::string_view actor_type, std::string_view policy) {
        const std::string type = arguments_.text("actor_type", actor_type), name = arguments_.text("placement", policy);
        return set(quark_config_set_placement, type.c_str(), name.c_str());
    }

    /// Sets a callable
    /// `(std::string_view actor_type, std::string_view actor_id, Silos silos, std::string_view local_id)` that returns
    /// the id of one of the silos, as a string or an optional string. No value or an empty string chooses none. If it
    /// throws, the call fails with QUARK_INVALID_ARGUMENT and the exception's what(). See
    /// quark_config_set_placement_callback.
    template <class F, class = std::enable_if_t<std::is_invocable_v<F &, std::string_view, std::string_view, Silos, std::string_view>>>
    Config &placement(std::string_view actor_type, F function) {
        const std::string type = arguments_.text("actor_type", actor_type);
        return set(quark_config_set_placement_callback, type.c_str(), choose<F>, detail::kept(std::move(function)),
                   detail::destroy<F>);
    }

    Config &default_timeout(std::chrono::milliseconds time) {
        return set_time(quark_config_set_default_timeout_ms, "default_timeout", time);
    }
    Config &ttl(std::chrono::milliseconds time) { return set_time(quark_config_set_ttl_ms, "ttl", time); }
    Config &heartbeat(std::chrono::milliseconds time) { return set_time(quark_config_set_heartbeat_ms, "heartbeat", time); }
    Config &start_timeout(std::chrono::milliseconds time) {
        return set_time(quark_config_set_start_timeout_ms, "start_timeout", time);
    }

    Config &max_payload(std::size_t bytes) { return set(quark_config_set_max_payload, bytes); }
    Config &inbox_capacity(std::size_t requests) { return set(quark_config_set_inbox_capacity, requests); }
    Config &inbox_bytes(std::size_t bytes) { return set(quark_config_set_inbox_bytes, bytes); }
    Config &outbox_capacity(std::uint32_t requests) { return set(quark_config_set_outbox_capacity, requests); }
    Config &max_pending(std::size_t calls) { return set(quark_config_set_max_pending, calls); }
    Config &answer_capacity(std::size_t bytes) { return set(quark_config_set_answer_capacity, bytes); }
    Config &max_metadata(std::uint32_t bytes) { return set(quark_config_set_max_metadata, bytes); }
    Config &max_streams(std::uint32_t streams) { return set(quark_config_set_max_streams, streams); }
    Config &connection_window(std::uint32_t bytes) { return set(quark_config_set_connection_window, bytes); }
    Config &max_links_per_peer(std::size_t links) { return set(quark_config_set_max_links_per_peer, links); }
    Config &max_connections(std::size_t connections) { return set(quark_config_set_max_connections, connections); }
    Config &max_connections_per_address(std::size_t connections) { return set(quark_config_set_max_connections_per_address, connections); }
    Config &handshake_timeout(std::chrono::milliseconds time) {
        return set_time(quark_config_set_handshake_timeout_ms, "handshake_timeout", time);
    }
    Config &callback_threads(std::uint32_t count) { return set(quark_config_set_callback_threads, count); }
    Config &loop(const Loop &loop) { return set(quark_config_set_loop, loop.get()); }

    /// Sets a callable `std::pair<std::string, std::string>()` that returns the Redis user (empty for the default user)
    /// and password, if the URL has no credentials. An empty password or an exception means that there are no
    /// credentials at the moment.
    template <class F>
    Config &redis_credentials(F function) {
        return set(quark_config_set_redis_credentials, give<F>, detail::kept(std::move(function)), detail::destroy<F>);
    }

    /// Same as `redis_credentials`, for PostgreSQL. An empty user means that of the URL.
    template <class F>
    Config &postgres_credentials(F function) {
        return set(quark_config_set_postgres_credentials, give<F>, detail::kept(std::move(function)), detail::destroy<F>);
    }

    /// Sets the fallback handler, for all types without a handler of their own. It also gets the calls of actors whose silos are down,
    /// except those with a key, so prefer handler_for().
    template <class F>
    Config &handler(F function) {
        check_handler<F>();
        return set(quark_config_set_handler, call<F>, detail::kept(std::move(function)), detail::destroy<F>);
    }

    /// Sets the handler for one actor type.
    template <class F>
    Config &handler_for(std::string_view actor_type, F function) {
        check_handler<F>();
        const std::string type = arguments_.text("actor_type", actor_type);
        return set(quark_config_set_handler_for, type.c_str(), call<F>, detail::kept(std::move(function)), detail::destroy<F>);
    }

    /// Sets a callable `void(std::vector<Request> &)` that takes all waiting requests of types without a handler of
    /// their own.
    template <class F>
    Config &batch_handler(F function) {
        check_batch_handler<F>();
        return set(quark_config_set_batch_handler, nullptr, call_batch<F>, detail::kept(std::move(function)), detail::destroy<F>);
    }

    /// Sets a batch handler, as batch_handler() does, for one actor type.
    template <class F>
    Config &batch_handler_for(std::string_view actor_type, F function) {
        check_batch_handler<F>();
        const std::string type = arguments_.text("actor_type", actor_type);
        return set(quark_config_set_batch_handler, type.c_str(), call_batch<F>, detail::kept(std::move(function)),
                   detail::destroy<F>);
    }

    /// Sets a callable `void(std::vector<Ending> &)` for the outcomes of call_batched() and call_many().
    template <class F>
    Config &on_endings(F function) {
        return set(quark_config_set_ending_batch_callback, end_batch<F>, detail::kept(std::move(function)), detail::destroy<F>);
    }

    /// Sets a callable `void(Change, SiloInfo)` for silos that join, leave and change.
    template <class F>
    Config &on_change(F function) {
        return set(quark_config_set_membership_callback, changed<F>, detail::kept(std::move(function)), detail::destroy<F>);
    }

    /// Sets a callable `void(const OwnershipChange &)` for the ranges of an actor type's ring that the silo gains and
    /// loses. The default type follows from the silo's handlers; see quark_config_set_ownership_callback.
    template <class F>
    Config &on_ownership(F function) {
        return set(quark_config_set_ownership_callback, nullptr, owned<F>, detail::kept(std::move(function)), detail::destroy<F>);
    }
    template <class F>
    Config &on_ownership(std::string_view actor_type, F function) {
        const std::string type = arguments_.text("actor_type", actor_type);
        return set(quark_config_set_ownership_callback, type.c_str(), owned<F>, detail::kept(std::move(function)),
                   detail::destroy<F>);
    }

    quark_config_t *get() const noexcept { return config_.get(); }
    /// An error that will fail the start, such as an argument that cannot be passed to C; nullptr if there is none.
    const Error *problem() const noexcept { return arguments_.problem(); }
    /// Makes the start fail with this error.
    void refuse(Error problem) { arguments_.refuse(std::move(problem)); }

private:
    template <class... Parameters, class... Arguments>
    Config &set(quark_status_t (*setter)(quark_config_t *, Parameters...), Arguments... arguments) {
        // The status can be ignored: the config keeps the error, and the start reports it.
        setter(get(), arguments...);
        return *this;
    }

    Config &set_text(quark_status_t (*setter)(quark_config_t *, const char *), std::string_view name,
                     std::string_view value) {
        arguments_.forget(name);
        return set(setter, arguments_.text(name, value).c_str());
    }

    Config &set_time(quark_status_t (*setter)(quark_config_t *, std::uint64_t), std::string_view name,
                     std::chrono::milliseconds time) {
        arguments_.forget(name);
        return set(setter, arguments_.ms(name, time));
    }

    template <class F>
    static void check_handler() {
        static_assert(std::is_invocable_v<F &, Request &>, "a handler takes a quark::Request &");
    }

    template <class F>
    static void check_batch_handler() {
        static_assert(std::is_invocable_r_v<void, F &, std::vector<Request> &> &&
                          std::is_void_v<std::invoke_result_t<F &, std::vector<Request> &>>,
                      "a batch handler takes a std::vector<quark::Request> & and returns nothing");
    }

    template <class Answer>
    static void answer(Request &request, Answer &&answer) {
        using Kind = std::decay_t<Answer>;
        if constexpr (std::is_same_v<Kind, Error>) {
            if (request) static_cast<void>(request.try_fail(answer));
        } else if constexpr (detail::IsResult<Kind>::value) {
            if (!answer) {
                if (request) static_cast<void>(request.try_fail(answer.error()));
            } else if constexpr (!std::is_same_v<Kind, Result<void>>) {
                Config::answer(request, *std::forward<Answer>(answer));
            }
        } else {
            static_assert(std::is_convertible_v<const Kind &, BytesView>,
                          "a handler returns what a BytesView can be made of, nothing, an Error, or a Result");
            if (request) static_cast<void>(request.try_reply(answer));
        }
    }

    /// Runs a user callable. If it throws, passes the Error, or one with the exception's message, to `fail`.
    template <class Work, class Fail>
    static void guarded(Work &&work, Fail &&fail) noexcept {
#if QUARK_HPP_EXCEPTIONS
        try {
            work();
        } catch (const Error &error) {
            fail(error);
        } catch (const std::exception &error) {
            fail(Error(QUARK_HANDLER_FAILED, error.what()));
        } catch (...) {
            fail(Error(QUARK_HANDLER_FAILED, "an exception that is no std::exception"));
        }
#else
        static_cast<void>(fail);
        work();
#endif
    }

    template <class F>
    static void call(void *user_data, quark_request_t *raw) noexcept {
        const detail::Callbacks running;
        Request request(raw);
        guarded(
            [&] {
                auto &handler = detail::callable<F>(user_data);
                request.handle([&] {
                    if constexpr (std::is_void_v<decltype(handler(request))>) {
                        handler(request);
                    } else {
                        answer(request, handler(request));
                    }
                });
            },
            [&](const Error &why) {
                if (request) static_cast<void>(request.try_fail(why));
            });
    }

    template <class F>
    static void call_batch(void *user_data, quark_request_t *const *raw, std::size_t count) noexcept {
        const detail::Callbacks running;
        std::vector<Request> requests(raw, raw + count);
        guarded([&] { detail::callable<F>(user_data)(requests); },
                [&](const Error &why) {
                    for (Request &request : requests) {
                        if (request) static_cast<void>(request.try_fail(why));
                    }
                });
    }

    template <class F>
    static void end_batch(void *user_data, const quark_ending_t *raw, std::size_t count) noexcept {
        const detail::Callbacks running;
        std::vector<Ending> endings;
        endings.reserve(count);
        for (std::size_t i = 0; i < count; ++i) {
            endings.push_back({raw[i].user_data, ended(raw[i].reply, raw[i].error)});
        }
        detail::callable<F>(user_data)(endings);
    }

    template <class F>
    static bool give(void *user_data, char *user, char *password) noexcept {
        const detail::Callbacks running;
        bool gave = false;
        guarded(
            [&] {
                const std::pair<std::string, std::string> given = detail::callable<F>(user_data)();
                if (given.first.size() >= QUARK_CREDENTIAL_BYTES || given.second.size() >= QUARK_CREDENTIAL_BYTES) return;
                std::memcpy(user, given.first.c_str(), given.first.size() + 1);
                std::memcpy(password, given.second.c_str(), given.second.size() + 1);
                gave = !given.second.empty();
            },
            [](const Error &) {});
        return gave;
    }

    /// Copies a string to a placement buffer, NUL-terminated. Returns false if it was truncated.
    static bool write(std::string_view text, char *to) noexcept {
        const std::size_t size = text.size() < QUARK_PLACEMENT_BYTES ? text.size() : QUARK_PLACEMENT_BYTES - 1;
        std::memcpy(to, text.data(), size);
        to[size] = 0;
        return size == text.size();
    }

    template <class F>
    static bool choose(void *user_data, const char *actor_type, const char *actor_id, const quark_silo_list_t *silos,
                       const char *local_id, char *chosen) noexcept {
        const detail::Callbacks running;
        bool chose = false;
        guarded(
            [&] {
                using Text = std::string_view;
                const auto choice = detail::callable<F>(user_data)(Text(actor_type), Text(actor_id), Silos(silos), Text(local_id));
                using Choice = std::decay_t<decltype(choice)>;
                if constexpr (std::is_convertible_v<const Choice &, std::string_view>) {
                    chose = write(choice, chosen);
                } else {
                    chose = !choice || write(*choice, chosen);
                }
                if (!chose) write("the chosen id is too long", chosen);
            },
            [&](const Error &why) { write(why.message(), chosen); });
        return chose;
    }

    template <class F>
    static void changed(void *user_data, std::int32_t kind, const quark_silo_info_t *silo) noexcept {
        const detail::Callbacks running;
        detail::callable<F>(user_data)(static_cast<Change>(kind), SiloInfo(silo));
    }

    template <class F>
    static void owned(void *user_data, const quark_ownership_change_t *raw) noexcept {
        const detail::Callbacks running;
        const OwnershipChange change{raw->view_version, HashRanges(raw->lost), HashRanges(raw->gained), HashRanges(raw->owned)};
        detail::callable<F>(user_data)(change);
    }

    static Result<Bytes> ended(quark_bytes_t *reply, quark_error_t *error) {
        if (error != nullptr) return Error(error);
        return Bytes(reply);
    }

    template <class>
    friend class Caller;

    detail::Arguments arguments_;
    detail::Handle<quark_config_t, quark_config_free> config_;
};

}  // namespace quark

#endif
