/// @file
/// Rings and ownership. A part of quark.hpp.
#ifndef QUARK_RINGS_HPP
#define QUARK_RINGS_HPP

#include "views.hpp"

namespace quark {

/// A set of ring positions: sorted ranges that neither overlap nor touch. If passed to a callback, it is valid until
/// the callback returns; copies are independent.
class HashRanges {
public:
    HashRanges() = default;
    /// Takes ownership of the ranges.
    explicit HashRanges(quark_hash_ranges_t *ranges) noexcept : owned_(ranges), ranges_(ranges) {}
    /// Borrows the ranges.
    explicit HashRanges(const quark_hash_ranges_t *ranges) noexcept : ranges_(ranges) {}
    HashRanges(const HashRanges &other) : HashRanges(quark_hash_ranges_copy(other.ranges_)) {}
    HashRanges(HashRanges &&other) noexcept
        : owned_(std::move(other.owned_)), ranges_(std::exchange(other.ranges_, nullptr)) {}
    HashRanges &operator=(HashRanges other) noexcept {
        owned_ = std::move(other.owned_);
        ranges_ = other.ranges_;
        return *this;
    }

    /// Returns whether a position (see quark::hash) is in the set.
    bool contains(std::uint32_t position) const noexcept { return quark_hash_ranges_contain(ranges_, position); }
    /// Returns whether an actor's position is in the set.
    bool contains(const std::string &actor_type, const std::string &actor_id) const noexcept {
        return quark_hash_ranges_contain_actor(ranges_, actor_type.c_str(), actor_id.c_str());
    }
    /// The fraction of all keys that is in the set, 0 to 1.
    double share() const noexcept { return quark_hash_ranges_share(ranges_); }
    std::size_t size() const noexcept { return quark_hash_ranges_len(ranges_); }
    bool empty() const noexcept { return size() == 0; }
    const quark_hash_range_t *begin() const noexcept { return quark_hash_ranges_data(ranges_); }
    const quark_hash_range_t *end() const noexcept { return begin() + size(); }

private:
    detail::Handle<quark_hash_ranges_t, quark_hash_ranges_free> owned_;
    const quark_hash_ranges_t *ranges_ = nullptr;
};

/// The ranges of the ring that a silo gained and lost. Release what was lost before taking what was gained:
/// positions that were lost and regained are in both.
struct OwnershipChange {
    /// The version of the view after the change.
    std::uint64_t view_version;
    /// The ranges lost and gained since the last callback, and all that the silo owns.
    HashRanges lost, gained, owned;
};

/// The position of a string on the ring.
inline std::uint32_t hash(const std::string &text) noexcept { return quark_hash(text.c_str()); }

/// The position of an actor on the ring.
inline std::uint32_t hash(const std::string &actor_type, const std::string &actor_id) noexcept {
    return quark_hash_actor(actor_type.c_str(), actor_id.c_str());
}

/// A consistent hash ring, usable without a silo.
class HashRing {
public:
    /// A part of the ring that moves between silos when one ring is replaced by another. `from` or `to` has no value if
    /// the old or new ring, respectively, is empty.
    struct Move {
        std::optional<std::string> from, to;
        /// The fraction of all keys that moves.
        double share;
    };

    HashRing() : ring_(quark_ring_new()) {}
    /// Takes ownership of a ring.
    explicit HashRing(quark_ring_t *ring) noexcept : ring_(ring) {}
    HashRing(const HashRing &other) : HashRing(quark_ring_copy(other.get())) {}
    HashRing(HashRing &&) = default;
    HashRing &operator=(HashRing other) noexcept {
        ring_ = std::move(other.ring_);
        return *this;
    }

    /// Adds a silo. Returns false if it is already on the ring.
    Result<bool> try_add(std::string_view silo_id, std::uint32_t virtual_nodes = QUARK_DEFAULT_VIRTUAL_NODES) {
        if (virtual_nodes == 0) return detail::invalid("virtual_nodes", "0", "must be 1 to 100000");
        return changed(silo_id, [&](const char *id, bool *added, quark_error_t **error) {
            return quark_ring_add(ring_.get(), id, virtual_nodes, added, error);
        });
    }

    /// Changes the number of points of a silo. Returns whether it is on the ring. A draining silo keeps draining.
    Result<bool> try_set_virtual_nodes(std::string_view silo_id, std::uint32_t virtual_nodes) {
        return changed(silo_id, [&](const char *id, bool *found, quark_error_t **error) {
            return quark_ring_set_virtual_nodes(ring_.get(), id, virtual_nodes, found, error);
        });
    }

    /// Removes a silo. Returns whether it was on the ring.
    Result<bool> try_remove(std::string_view silo_id) {
        return changed(silo_id, [&](const char *id, bool *removed, quark_error_t **error) {
            return quark_ring_remove(ring_.get(), id, removed, error);
        });
    }

    /// The owner of a key such as "Counter:42"; no value if the ring is empty.
    Result<std::optional<std::string>> try_owner(std::string_view key) const {
        detail::Arguments arguments;
        const std::string text = arguments.text("key", key);
        if (arguments.problem()) return *arguments.problem();
        return detail::made<const char>(
            [&](auto **owner, auto **error) { return quark_ring_owner(ring_.get(), text.c_str(), owner, error); },
            [](const char *owner) { return owner == nullptr ? std::nullopt : std::optional<std::string>(owner); });
    }

    /// The owners of several keys, in the same order. Empty if the ring is empty.
    Result<std::vector<std::string>> try_owners(const std::vector<std::string> &keys) const {
        std::vector<const char *> texts, owners(keys.size());
        detail::Arguments arguments;
        for (const std::string &key : keys) {
            static_cast<void>(arguments.text("keys", key));
            texts.push_back(key.c_str());
        }
        if (arguments.problem()) return *arguments.problem();
        std::vector<std::string> found;
        if (keys.empty() || size() == 0) return found;
        Result<void> asked = detail::checked([&](auto **error) {
            return quark_ring_owners(ring_.get(), texts.data(), texts.size(), owners.data(), error);
        });
        if (!asked) return asked.error();
        found.assign(owners.begin(), owners.end());
        return found;
    }

    /// The silos that would own a key if its owners left one after another: at most `count`.
    Result<std::vector<std::string>> try_next_owners(std::string_view key, std::size_t count = 3) const {
        detail::Arguments arguments;
        const std::string text = arguments.text("key", key);
        if (arguments.problem()) return *arguments.problem();
        std::vector<const char *> next(std::min(count, size()));
        Result<void> asked = detail::checked([&](auto **error) {
            return quark_ring_next_owners(ring_.get(), text.c_str(), next.data(), next.size(), error);
        });
        if (!asked) return asked.error();
        std::vector<std::string> found;
        for (const char *id : next) {
            if (id != nullptr) found.emplace_back(id);
        }
        return found;
    }

    /// The positions that a silo owns; empty if it is not on the ring.
    Result<HashRanges> try_ranges(std::string_view silo_id) const {
        detail::Arguments arguments;
        const std::string id = arguments.text("silo_id", silo_id);
        if (arguments.problem()) return *arguments.problem();
        return detail::made<quark_hash_ranges_t>(
            [&](auto **ranges, auto **error) { return quark_ring_ranges(ring_.get(), id.c_str(), ranges, error); },
            [](quark_hash_ranges_t *ranges) { return HashRanges(ranges); });
    }

    /// The parts of the ring that would move if `after` replaced this ring.
    Result<std::vector<Move>> try_moves(const HashRing &after) const {
        return detail::made<quark_ring_moves_t>(
            [&](auto **moves, auto **error) { return quark_ring_moves(get(), after.get(), moves, error); },
            [](quark_ring_moves_t *moves) {
                detail::Handle<quark_ring_moves_t, quark_ring_moves_free> owned(moves);
                const auto name = [](const char *id) { return id == nullptr ? std::nullopt : std::optional<std::string>(id); };
                std::vector<Move> found;
                for (std::size_t i = 0; i < quark_ring_moves_len(moves); ++i) {
                    found.push_back({name(quark_ring_moves_from(moves, i)), name(quark_ring_moves_to(moves, i)),
                                     quark_ring_moves_share(moves, i)});
                }
                return found;
            });
    }

#if QUARK_HPP_EXCEPTIONS
    std::vector<std::string> next_owners(std::string_view key, std::size_t count = 3) const {
        return try_next_owners(key, count).value();
    }
    HashRanges ranges(std::string_view silo_id) const { return try_ranges(silo_id).value(); }
    std::vector<Move> moves(const HashRing &after) const { return try_moves(after).value(); }
    bool add(std::string_view silo_id, std::uint32_t virtual_nodes = QUARK_DEFAULT_VIRTUAL_NODES) {
        return try_add(silo_id, virtual_nodes).value();
    }
    bool set_virtual_nodes(std::string_view silo_id, std::uint32_t virtual_nodes) {
        return try_set_virtual_nodes(silo_id, virtual_nodes).value();
    }
    bool remove(std::string_view silo_id) { return try_remove(silo_id).value(); }
    std::optional<std::string> owner(std::string_view key) const { return try_owner(key).value(); }
    std::vector<std::string> owners(const std::vector<std::string> &keys) const { return try_owners(keys).value(); }
#endif

    /// The fraction of all keys that a silo owns, 0 to 1. The sum over all silos is 1.
    double share(const std::string &silo_id) const noexcept { return quark_ring_share(get(), silo_id.c_str()); }
    /// A silo's number of points; 0 if it is not on the ring.
    std::uint32_t virtual_nodes(const std::string &silo_id) const noexcept {
        return quark_ring_virtual_nodes(get(), silo_id.c_str());
    }
    quark_ring_t *get() const noexcept { return ring_.get(); }
    std::size_t size() const noexcept { return quark_ring_len(ring_.get()); }
    /// The ids of the silos, in bytewise order.
    std::vector<std::string> silos() const {
        std::vector<std::string> silos;
        while (const char *id = quark_ring_silo(ring_.get(), silos.size())) silos.emplace_back(id);
        return silos;
    }

private:
    template <class F>
    static Result<bool> changed(std::string_view silo_id, F &&change) {
        detail::Arguments arguments;
        const std::string id = arguments.text("silo_id", silo_id);
        if (arguments.problem()) return *arguments.problem();
        bool changed = false;
        Result<void> done = detail::checked([&](auto **error) { return change(id.c_str(), &changed, error); });
        if (!done) return done.error();
        return changed;
    }

    detail::Handle<quark_ring_t, quark_ring_free> ring_;
};

/// The owner of an actor according to one view, and the silos that would take over.
class Explanation {
public:
    explicit Explanation(quark_explanation_t *explanation) noexcept : explanation_(explanation) {}

    /// The actor's position on the ring.
    std::uint32_t position() const noexcept { return quark_explanation_position(explanation_.get()); }
    std::uint64_t view_version() const noexcept { return quark_explanation_view_version(explanation_.get()); }
    /// The owner; no value if no silo serves the type. Valid as long as this object.
    std::optional<SiloInfo> owner() const noexcept { return optional(quark_explanation_owner(explanation_.get())); }
    /// The silos that would own the actor if its owners left one after another. Valid as long as this object.
    std::vector<SiloInfo> next_owners() const {
        std::vector<SiloInfo> next;
        while (const auto info = optional(quark_explanation_next_owner(explanation_.get(), next.size()))) {
            next.push_back(*info);
        }
        return next;
    }
    /// The number of silos that serve the type.
    std::size_t serving() const noexcept { return quark_explanation_serving(explanation_.get()); }
    /// True if the queried silo is the owner and serves the actor.
    bool is_owned_here() const noexcept { return quark_explanation_is_owned_here(explanation_.get()); }
    /// True if calls from the queried silo or client go to the owner, because the type is placed only by the ring.
    bool is_placed_by_ring() const noexcept { return quark_explanation_is_placed_by_ring(explanation_.get()); }

private:
    static std::optional<SiloInfo> optional(const quark_silo_info_t *info) noexcept {
        return info == nullptr ? std::nullopt : std::optional<SiloInfo>(info);
    }

    detail::Handle<quark_explanation_t, quark_explanation_free> explanation_;
};

}  // namespace quark

#endif
