/// @file
/// Borrowed and owned bytes, and what all parts need. A part of quark.hpp.
#ifndef QUARK_BYTES_HPP
#define QUARK_BYTES_HPP

#if __cplusplus < 201703L
#error "quark.hpp needs C++17 or later"
#endif

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <cstring>
#include <exception>
#include <functional>
#include <future>
#include <iosfwd>
#include <iterator>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <type_traits>
#include <utility>
#include <variant>
#include <vector>

#include "../quark.h"

#if defined(__cpp_exceptions)
#define QUARK_HPP_EXCEPTIONS 1
#else
#define QUARK_HPP_EXCEPTIONS 0
#endif

/// Marks functions whose result is valid as long as the object, so that compilers can warn of dangling references.
#if defined(__clang__)
#define QUARK_HPP_BORROWED [[clang::lifetimebound]]
#else
#define QUARK_HPP_BORROWED
#endif

namespace quark {

/// Borrowed bytes. Convertible from contiguous containers of bytes, such as std::string, std::vector<std::uint8_t>,
/// std::array and std::span<const std::byte>. Converts implicitly to std::string_view, and a std::span can be
/// constructed from it.
class BytesView {
public:
    constexpr BytesView() noexcept : data_(nullptr), size_(0) {}
    BytesView(const void *data, std::size_t size) noexcept : data_(static_cast<const std::uint8_t *>(data)), size_(size) {}
    BytesView(quark_bytes_view_t bytes) noexcept : data_(bytes.data), size_(bytes.len) {}
    /// A NUL-terminated string, without the NUL.
    BytesView(const char *text) noexcept : BytesView(text, text == nullptr ? 0 : std::strlen(text)) {}
    /// Rejects nullptr, and with it a literal 0, which is probably meant as a number.
    BytesView(std::nullptr_t) = delete;

    template <class Row, class Byte = std::remove_pointer_t<decltype(std::data(std::declval<const Row &>()))>,
              class = std::enable_if_t<sizeof(Byte) == 1 && std::is_trivially_copyable_v<Byte> &&
                                       !std::is_same_v<Row, BytesView> &&
                                       !(std::is_array_v<Row> && std::is_same_v<std::remove_cv_t<Byte>, char>)>>
    BytesView(const Row &row) noexcept : BytesView(std::data(row), std::size(row)) {}

    const std::uint8_t *data() const noexcept { return data_; }
    std::size_t size() const noexcept { return size_; }
    bool empty() const noexcept { return size_ == 0; }
    const std::uint8_t *begin() const noexcept { return data_; }
    const std::uint8_t *end() const noexcept { return data_ + size_; }
    std::uint8_t operator[](std::size_t at) const noexcept { return data_[at]; }
    std::string_view text() const noexcept { return {reinterpret_cast<const char *>(data_), size_}; }
    /// Returns a copy.
    std::string str() const { return std::string(text()); }
    operator std::string_view() const noexcept { return text(); }
    quark_bytes_view_t get() const noexcept { return {data_, size_}; }

private:
    const std::uint8_t *data_;
    std::size_t size_;
};

inline bool operator==(BytesView a, BytesView b) noexcept { return a.text() == b.text(); }
inline bool operator!=(BytesView a, BytesView b) noexcept { return a.text() != b.text(); }

template <class Traits>
std::basic_ostream<char, Traits> &operator<<(std::basic_ostream<char, Traits> &out, BytesView bytes) {
    return out << bytes.text();
}

namespace detail {

template <auto Free>
struct Deleter {
    template <class T>
    void operator()(T *object) const noexcept { Free(object); }
};

/// A unique_ptr that frees an object of quark.h with the matching `_free` function.
template <class T, auto Free>
using Handle = std::unique_ptr<T, Deleter<Free>>;

inline std::string_view view(const char *text) noexcept { return text == nullptr ? std::string_view() : text; }

}  // namespace detail

/// Owned bytes, for example a reply. Refers to the bytes received from C and does not copy them.
class Bytes {
public:
    Bytes() = default;
    explicit Bytes(quark_bytes_t *bytes) noexcept : bytes_(bytes) {}

    const std::uint8_t *data() const noexcept { return view().data(); }
    std::size_t size() const noexcept { return view().size(); }
    bool empty() const noexcept { return size() == 0; }
    /// Views, like the pointers returned by data(), begin() and end(), are valid as long as this object.
    BytesView view() const noexcept QUARK_HPP_BORROWED { return quark_bytes_view(bytes_.get()); }
    std::string_view text() const noexcept QUARK_HPP_BORROWED { return view().text(); }
    const std::uint8_t *begin() const noexcept { return view().begin(); }
    const std::uint8_t *end() const noexcept { return view().end(); }
    /// Returns a copy.
    std::string str() const { return std::string(text()); }
    operator std::string() const { return str(); }

private:
    detail::Handle<quark_bytes_t, quark_bytes_free> bytes_;
};

}  // namespace quark

#endif
