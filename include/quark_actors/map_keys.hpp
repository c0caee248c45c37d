/// @file
/// The keys of maps, and ranges of them. A part of quark_actors.hpp.
#ifndef QUARK_ACTORS_MAP_KEYS_HPP
#define QUARK_ACTORS_MAP_KEYS_HPP

#include "methods.hpp"

namespace quark {

namespace detail {

template <class T, class = void>
struct HasMembers : std::false_type {};
template <class T>
struct HasMembers<T, std::void_t<decltype(std::tuple_size<T>::value)>> : std::true_type {};

template <class T>
inline constexpr bool is_integer = std::is_integral_v<T> && !std::is_same_v<T, bool>;

/// A key in the form for C. A default one has no parts.
class MapKey {
public:
    MapKey() = default;
    template <class K>
    explicit MapKey(const K &key) {
        if constexpr (HasMembers<K>::value) {
            std::apply([&](const auto &...members) { (add(members), ...); }, key);
        } else {
            add(key);
        }
    }

    const std::optional<Error> &problem() const noexcept { return problem_; }

    /// Valid until this key is changed or moved.
    quark_key_t get() noexcept {
        for (std::size_t at = 0; at < parts_.size(); ++at) parts_[at].text = texts_[at].c_str();
        return {parts_.data(), parts_.size()};
    }

    /// Converts a stored key. Returns false if it has another type.
    template <class K>
    static bool read(quark_key_t stored, K &key) {
        if constexpr (HasMembers<K>::value) {
            const quark_key_part_t *next = stored.parts;
            return stored.count == std::tuple_size_v<K> && std::apply([&](auto &...members) { return (read_part(*next++, members) && ...); }, key);
        } else {
            return stored.count == 1 && read_part(*stored.parts, key);
        }
    }

    static std::string shown(quark_key_t key) {
        std::string text;
        for (const quark_key_part_t *part = key.parts; part != key.parts + key.count; ++part) {
            text.append(text.empty() ? "" : ", ");
            part->is_integer ? text.append(std::to_string(part->integer)) : text.append("\"").append(part->text).append("\"");
        }
        return text;
    }

private:
    template <class T>
    void add(const T &member) {
        static_assert(is_integer<T> || std::is_convertible_v<const T &, std::string_view>, "keys are strings, integers, and tuples of them");
        if constexpr (is_integer<T>) {
            const auto integer = static_cast<std::int64_t>(member);
            if (std::is_unsigned_v<T> && integer < 0) problem_ = invalid("key", std::to_string(member), "must fit into 64 bits with a sign");
            texts_.emplace_back();
            parts_.push_back({nullptr, 0, true, integer});
        } else {
            parts_.push_back({nullptr, texts_.emplace_back(member).size(), false, 0});
        }
    }

    template <class T>
    static bool read_part(const quark_key_part_t &part, T &member) {
        if constexpr (is_integer<T>) {
            member = static_cast<T>(part.integer);
            return part.is_integer && static_cast<std::int64_t>(member) == part.integer && (std::is_signed_v<T> || part.integer >= 0);
        } else {
            static_assert(std::is_same_v<T, std::string>, "the keys of a Map are std::string, integers, and tuples of them");
            return member.assign(part.text, part.text_len), !part.is_integer;
        }
    }

    std::vector<quark_key_part_t> parts_;
    /// One for each part.
    std::vector<std::string> texts_;
    std::optional<Error> problem_;
};

}  // namespace detail

/// The pairs of a map to read, by default all: `quark::KeyRange().start("ann").limit(10)`.
class KeyRange {
public:
    /// The lowest key. A shorter tuple comes before all that begin with it.
    template <class K>
    KeyRange &start(const K &key) { return start_ = detail::MapKey(key), *this; }
    /// The first key that is left out.
    template <class K>
    KeyRange &stop(const K &key) { return stop_ = detail::MapKey(key), *this; }
    /// The maximum number of pairs, up to 10,000. Without it, a range that has more is an error.
    KeyRange &limit(std::size_t limit) noexcept { return limit_ = limit, has_limit_ = true, *this; }
    /// The highest key comes first.
    KeyRange &reversed() noexcept { return is_reversed_ = true, *this; }

private:
    template <class K, class V, class Encoding>
    friend class Map;

    const std::optional<Error> &problem() const noexcept { return start_.problem() ? start_.problem() : stop_.problem(); }
    quark_key_range_t get() noexcept { return {start_.get(), stop_.get(), has_limit_, limit_, is_reversed_}; }

    detail::MapKey start_, stop_;
    std::size_t limit_ = 0;
    bool has_limit_ = false, is_reversed_ = false;
};

}  // namespace quark

#endif
