/// @file
/// The shapes of values: facts beside an encoding, such as the names of arguments. A part of quark_actors.hpp.
#ifndef QUARK_ACTORS_SHAPES_HPP
#define QUARK_ACTORS_SHAPES_HPP

#include "../quark.hpp"

namespace quark {

namespace detail {

/// The parts of a value; see quark_config_set_actor_shapes. The shape is empty if it has none.
struct Shaped {
    std::string_view shape, data;

    static constexpr std::string_view opening = "\xC1quark", blank = "{}";
    static constexpr char closing = '\xC1';

    static Shaped of(std::string_view value) {
        const std::size_t end = value.substr(0, opening.size()) == opening ? value.find(closing, 1) : value.npos;
        if (end == value.npos) return {{}, value};
        return {value.substr(opening.size(), end - opening.size()), value.substr(end + 1)};
    }

    std::string joined() const {
        std::string value;
        value.reserve(opening.size() + shape.size() + 1 + data.size());
        value.append(opening).append(shape).append(1, closing).append(data);
        return value;
    }

    /// Gives JSON that has objects a shape without facts, which tells readers that each member counts.
    static std::string around(std::string json) { return json.find(blank[0]) == json.npos ? json : Shaped{blank, json}.joined(); }
};

/// How an encoding reads and writes shapes. Only quark::Json has any.
template <class Encoding>
struct Shapes {
    static constexpr bool are_used = false;

    static Result<std::string> around(Result<std::string> encoded) { return encoded; }
    template <class Parameters>
    static Result<std::string> encode_arguments(const Parameters &arguments, const std::string_view *, std::size_t) {
        return Encoding::encode_arguments(arguments);
    }
    /// Decodes a value that code acts on.
    template <class T>
    static Result<void> decode_strictly(BytesView bytes, T &value) { return Encoding::decode(bytes, value); }
};

}  // namespace detail

}  // namespace quark

#endif
