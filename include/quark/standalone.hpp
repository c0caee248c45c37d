/// @file
/// Membership and transport without a silo. A part of quark.hpp.
#ifndef QUARK_STANDALONE_HPP
#define QUARK_STANDALONE_HPP

#include "silos.hpp"

namespace quark {

/// Membership of a cluster without a silo. Leaves when destroyed.
class Membership {
public:
    /// Joins, or only observes if the config has no id. When this returns, the first view is available.
    static Result<Membership> start(const Config &config) {
        if (config.problem()) return *config.problem();
        auto made = detail::made<quark_membership_t>(
            [&](auto **to, auto **error) { return quark_membership_new(config.get(), to, error); },
            [](quark_membership_t *membership) { return Membership(membership); });
        if (!made) return made;
        detail::Callbacks::may_begin();
        Result<void> started = detail::checked([&](auto **error) { return quark_membership_start(made->get(), error); });
        if (!started) return started.error();
        return made;
    }

    Membership(Membership &&) noexcept = default;
    Membership &operator=(Membership &&other) noexcept {
        if (this != &other) {
            leave();
            handle_ = std::move(other.handle_);
        }
        return *this;
    }
    ~Membership() { leave(); }

    Result<SiloList> try_silos() const {
        return detail::made<quark_silo_list_t>(
            [&](auto **silos, auto **error) { return quark_membership_silos(get(), silos, error); },
            [](quark_silo_list_t *silos) { return SiloList(silos); });
    }

    Result<std::optional<std::string>> try_owner(std::string_view actor_type, std::string_view actor_id) const {
        detail::Arguments arguments;
        const std::string type = arguments.text("actor_type", actor_type), id = arguments.text("actor_id", actor_id);
        if (arguments.problem()) return *arguments.problem();
        return detail::made<char>(
            [&](auto **owner, auto **error) {
                return quark_membership_owner(get(), type.c_str(), id.c_str(), owner, error);
            },
            detail::taken);
    }

    /// A copy of the ring of an actor type in the current view.
    Result<HashRing> try_ring(std::string_view actor_type) const {
        detail::Arguments arguments;
        const std::string type = arguments.text("actor_type", actor_type);
        if (arguments.problem()) return *arguments.problem();
        return detail::made<quark_ring_t>(
            [&](auto **ring, auto **error) { return quark_membership_ring(get(), type.c_str(), ring, error); },
            [](quark_ring_t *ring) { return HashRing(ring); });
    }

    Result<void> try_stop() {
        const detail::Callbacks::End stopped;
        return detail::checked([&](auto **error) { return quark_membership_stop(get(), error); });
    }

#if QUARK_HPP_EXCEPTIONS
    /// Does the same as start(), but throws the error.
    explicit Membership(const Config &config) : Membership(start(config).value()) {}
    SiloList silos() const { return try_silos().value(); }
    std::optional<std::string> owner(std::string_view actor_type, std::string_view actor_id) const {
        return try_owner(actor_type, actor_id).value();
    }
    HashRing ring(std::string_view actor_type) const { return try_ring(actor_type).value(); }
    void stop() { try_stop().value(); }
#endif

    std::uint64_t view_version() const noexcept { return quark_membership_view_version(get()); }
    quark_membership_t *get() const noexcept { return handle_.get(); }

private:
    explicit Membership(quark_membership_t *membership) noexcept : handle_(membership) {}

    void leave() noexcept {
        if (handle_ != nullptr) quark_membership_stop(get(), nullptr);
        handle_.reset();
        detail::Callbacks::have_ended();
    }

    detail::Handle<quark_membership_t, quark_membership_free> handle_;
};

/// Sends envelopes to silos with known endpoints. Does not use rings or views.
class Transport {
public:
    /// Starts listening.
    static Result<Transport> start(const Config &config) {
        if (config.problem()) return *config.problem();
        auto made = detail::made<quark_transport_t>(
            [&](auto **to, auto **error) { return quark_transport_new(config.get(), to, error); },
            [](quark_transport_t *transport) { return Transport(transport); });
        if (!made) return made;
        detail::Callbacks::may_begin();
        Result<void> started = detail::checked([&](auto **error) { return quark_transport_start(made->get(), error); });
        if (!started) return started.error();
        return made;
    }

    /// Registers a silo's endpoint and links to it.
    Result<void> try_connect(std::string_view silo_id, std::string_view endpoint) {
        detail::Arguments arguments;
        const std::string id = arguments.text("silo_id", silo_id), where = arguments.text("endpoint", endpoint);
        if (arguments.problem()) return *arguments.problem();
        return detail::checked(
            [&](auto **error) { return quark_transport_connect(get(), id.c_str(), where.c_str(), error); });
    }

    /// Forgets a silo.
    Result<void> try_disconnect(std::string_view silo_id) {
        detail::Arguments arguments;
        const std::string id = arguments.text("silo_id", silo_id);
        if (arguments.problem()) return *arguments.problem();
        return detail::checked([&](auto **error) { return quark_transport_disconnect(get(), id.c_str(), error); });
    }

    /// Sends a request envelope and waits for the response envelope. A one-way envelope has no response.
    Result<std::optional<Envelope>> try_send(std::string_view target, const Envelope &envelope, Timeout timeout = {}) const {
        detail::Arguments arguments;
        const std::string id = arguments.text("target", target);
        const std::uint64_t timeout_ms = arguments.ms("timeout", timeout);
        if (arguments.problem()) return *arguments.problem();
        return detail::made<quark_envelope_t>(
            [&](auto **response, auto **error) {
                return quark_transport_send(get(), id.c_str(), envelope.get(), timeout_ms, response, error);
            },
            [](quark_envelope_t *response) {
                return response == nullptr ? std::optional<Envelope>() : std::optional<Envelope>(Envelope(response));
            });
    }

    Result<void> try_stop(std::chrono::milliseconds drain = std::chrono::seconds(10)) {
        if (drain.count() < 0) {
            return detail::invalid("drain", std::to_string(drain.count()) + "ms", "must not be less than 0");
        }
        const detail::Callbacks::End stopped;
        return detail::checked([&](auto **error) {
            return quark_transport_stop(get(), static_cast<std::uint64_t>(drain.count()), error);
        });
    }

#if QUARK_HPP_EXCEPTIONS
    /// Does the same as start(), but throws the error.
    explicit Transport(const Config &config) : Transport(start(config).value()) {}
    void connect(std::string_view silo_id, std::string_view endpoint) { try_connect(silo_id, endpoint).value(); }
    void disconnect(std::string_view silo_id) { try_disconnect(silo_id).value(); }
    std::optional<Envelope> send(std::string_view target, const Envelope &envelope, Timeout timeout = {}) const {
        return try_send(target, envelope, timeout).value();
    }
    void stop(std::chrono::milliseconds drain = std::chrono::seconds(10)) { try_stop(drain).value(); }
#endif

    std::string_view local_silo_id() const noexcept { return detail::view(quark_transport_local_silo_id(get())); }
    /// The endpoint that the transport listens on; empty if it does not listen.
    std::string_view local_endpoint() const noexcept { return detail::view(quark_transport_local_endpoint(get())); }
    quark_transport_t *get() const noexcept { return handle_.get(); }

private:
    explicit Transport(quark_transport_t *transport) noexcept : handle_(transport) {}

    detail::Callbacks::End end_;
    detail::Handle<quark_transport_t, quark_transport_free> handle_;
};

}  // namespace quark

#endif
