/// @file
/// The memory behind parameters such as std::string_view. A part of quark_actors.hpp.
#ifndef QUARK_ACTORS_ARGUMENT_MEMORY_HPP
#define QUARK_ACTORS_ARGUMENT_MEMORY_HPP

#include "../quark.hpp"

namespace quark {

namespace detail {

/// Owns the values into which the arguments of one call may point. Its copies share them.
class ArgumentMemory {
public:
    template <class T>
    const T &keep(T value) {
        return *static_cast<const T *>(values_.emplace_back(std::make_shared<T>(std::move(value))).get());
    }

    /// Decodes the arguments of a call. An encoding that needs this memory takes it as a last parameter.
    template <class Encoding, class Parameters>
    Result<void> decode(BytesView bytes, Parameters &arguments, const std::string_view *names, std::size_t known) {
        if constexpr (IsTakenBy<Encoding, Parameters>::value) {
            return Encoding::decode_arguments(bytes, arguments, names, known, *this);
        } else {
            return Encoding::decode_arguments(bytes, arguments, names, known);
        }
    }

private:
    template <class Encoding, class Parameters, class = void>
    struct IsTakenBy : std::false_type {};
    template <class Encoding, class Parameters>
    struct IsTakenBy<Encoding, Parameters,
                     std::void_t<decltype(Encoding::decode_arguments(BytesView(), std::declval<Parameters &>(), nullptr, 0, std::declval<ArgumentMemory &>()))>>
        : std::true_type {};

    std::vector<std::shared_ptr<const void>> values_;
};

}  // namespace detail

}  // namespace quark

#endif
