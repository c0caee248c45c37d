/// @file
/// The silos of a view. A part of quark.hpp.
#ifndef QUARK_VIEWS_HPP
#define QUARK_VIEWS_HPP

#include "errors.hpp"

namespace quark {

/// Description of a silo in a view. Valid as long as the SiloList or Explanation that it was obtained from; if passed
/// to a callback, until the callback returns.
class SiloInfo {
public:
    explicit SiloInfo(const quark_silo_info_t *info) noexcept : info_(info) {}

    std::string_view id() const { return detail::view(quark_silo_info_id(info_)); }
    std::string_view endpoint() const { return detail::view(quark_silo_info_endpoint(info_)); }
    /// The status, a QUARK_SILO_STATUS_... constant.
    std::int32_t status() const { return quark_silo_info_status(info_); }
    std::uint64_t incarnation() const { return quark_silo_info_incarnation(info_); }
    std::uint32_t virtual_nodes() const { return quark_silo_info_virtual_nodes(info_); }
    /// True if the silo is draining, that is, keeps what it owns and gets nothing new.
    bool is_draining() const { return quark_silo_info_is_draining(info_); }
    std::optional<std::string_view> zone() const { return optional(quark_silo_info_zone(info_)); }
    std::optional<std::string_view> label(const std::string &key) const {
        return optional(quark_silo_info_label(info_, key.c_str()));
    }
    bool serves(const std::string &actor_type) const { return quark_silo_info_serves(info_, actor_type.c_str()); }
    /// The declared actor types. A silo that declares none serves all.
    std::vector<std::string_view> actor_types() const {
        std::vector<std::string_view> types;
        while (const char *type = quark_silo_info_actor_type(info_, types.size())) types.emplace_back(type);
        return types;
    }

private:
    static std::optional<std::string_view> optional(const char *text) {
        return text == nullptr ? std::nullopt : std::optional<std::string_view>(text);
    }

    const quark_silo_info_t *info_;
};

/// The silos of one view, sorted by id.
class SiloList {
public:
    explicit SiloList(quark_silo_list_t *list) : list_(list) {
        for (std::size_t i = 0; i < quark_silo_list_len(list); ++i) silos_.emplace_back(quark_silo_list_at(list, i));
    }

    std::size_t size() const noexcept { return silos_.size(); }
    bool empty() const noexcept { return silos_.empty(); }
    const SiloInfo &operator[](std::size_t at) const noexcept { return silos_[at]; }
    auto begin() const noexcept { return silos_.begin(); }
    auto end() const noexcept { return silos_.end(); }
    std::uint64_t view_version() const { return quark_silo_list_view_version(list_.get()); }

private:
    detail::Handle<quark_silo_list_t, quark_silo_list_free> list_;
    std::vector<SiloInfo> silos_;
};

/// The silos available to a placement callable, sorted by id. Valid until the callable returns.
class Silos {
public:
    explicit Silos(const quark_silo_list_t *list) noexcept : list_(list) {}

    std::size_t size() const { return quark_silo_list_len(list_); }
    SiloInfo operator[](std::size_t at) const { return SiloInfo(quark_silo_list_at(list_, at)); }
    std::uint64_t view_version() const { return quark_silo_list_view_version(list_); }

    class Iterator {
    public:
        using iterator_category = std::input_iterator_tag;
        using value_type = SiloInfo;
        using difference_type = std::ptrdiff_t;
        using pointer = const SiloInfo *;
        using reference = SiloInfo;

        Iterator(const quark_silo_list_t *list, std::size_t at) noexcept : list_(list), at_(at) {}
        SiloInfo operator*() const { return SiloInfo(quark_silo_list_at(list_, at_)); }
        Iterator &operator++() noexcept { return ++at_, *this; }
        Iterator operator++(int) noexcept { return Iterator(list_, at_++); }
        bool operator==(const Iterator &other) const noexcept { return at_ == other.at_; }
        bool operator!=(const Iterator &other) const noexcept { return at_ != other.at_; }

    private:
        const quark_silo_list_t *list_;
        std::size_t at_;
    };
    Iterator begin() const noexcept { return Iterator(list_, 0); }
    Iterator end() const { return Iterator(list_, size()); }

private:
    const quark_silo_list_t *list_;
};

/// The kind of a membership change.
enum class Change : std::int32_t {
    joined = QUARK_SILO_JOINED,
    left = QUARK_SILO_LEFT,
    /// A changed incarnation, endpoint, status, weight, set of actor types or draining state.
    updated = QUARK_SILO_UPDATED,
};

/// The health of a silo or client.
struct Health {
    /// A QUARK_HEALTH_... constant.
    std::int32_t state;
    /// When this state began; the epoch if healthy.
    std::chrono::system_clock::time_point since;
    /// A description of the problem.
    std::string reason;

    bool is_healthy() const noexcept { return state == QUARK_HEALTH_HEALTHY; }
};

}  // namespace quark

#endif
