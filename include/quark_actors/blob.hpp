/// @file
/// Bytes in arguments, results and states. A part of quark_actors.hpp.
#ifndef QUARK_ACTORS_BLOB_HPP
#define QUARK_ACTORS_BLOB_HPP

#include "../quark/bytes.hpp"

namespace quark {

/// Bytes that are `bytes` in Python and `Blob` in Rust. In JSON they are a Base64 string, whereas a plain vector is a list of numbers, and
/// a std::string is text.
class Blob : public std::vector<std::uint8_t> {
public:
    using std::vector<std::uint8_t>::vector;
    Blob() = default;
    Blob(std::vector<std::uint8_t> bytes) noexcept : std::vector<std::uint8_t>(std::move(bytes)) {}
    /// Copies the bytes of a string, or of any other contiguous container.
    explicit Blob(BytesView bytes) : std::vector<std::uint8_t>(bytes.begin(), bytes.end()) {}
};

/// The standard alphabet of RFC 4648, with padding.
namespace detail::base64 {

inline std::string encode(BytesView bytes) {
    const char *const alphabet = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    const std::uint8_t *const from = bytes.data();
    const std::size_t size = bytes.size();
    std::string text((size + 2) / 3 * 4, '=');
    char *to = text.data();
    for (std::size_t at = 0; at < size; at += 3, to += 4) {
        const std::size_t count = size - at < 3 ? size - at : 3;
        std::uint32_t group = 0;
        for (std::size_t i = 0; i < count; ++i) group |= std::uint32_t{from[at + i]} << (16 - 8 * i);
        for (std::size_t i = 0; i <= count; ++i) to[i] = alphabet[group >> (18 - 6 * i) & 63];
    }
    return text;
}

/// Returns -1 for a character outside of the alphabet.
inline int value_of(char digit) noexcept {
    if (digit >= 'A' && digit <= 'Z') return digit - 'A';
    if (digit >= 'a' && digit <= 'z') return digit - 'a' + 26;
    if (digit >= '0' && digit <= '9') return digit - '0' + 52;
    return digit == '+' ? 62 : digit == '/' ? 63 : -1;
}

/// Returns no value if the text is not Base64.
inline std::optional<Blob> decode(std::string_view text) {
    if (text.size() % 4 != 0) return std::nullopt;
    for (int padding = 0; padding < 2 && !text.empty() && text.back() == '='; ++padding) text.remove_suffix(1);
    Blob bytes(text.size() * 3 / 4);
    std::uint8_t *to = bytes.data();
    std::uint32_t bits = 0, count = 0;
    for (const char digit : text) {
        const int value = value_of(digit);
        if (value < 0) return std::nullopt;
        bits = bits << 6 | static_cast<std::uint32_t>(value);
        if ((count += 6) >= 8) *to++ = static_cast<std::uint8_t>(bits >> (count -= 8));
    }
    return bytes;
}

}  // namespace detail::base64

}  // namespace quark

#endif
