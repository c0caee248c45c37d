/// @file
/// Describes an exception for the log and for stored jobs. A part of quark_actors.hpp.
#ifndef QUARK_ACTORS_FAILURE_TEXT_HPP
#define QUARK_ACTORS_FAILURE_TEXT_HPP

#include <algorithm>
#include <cctype>
#include <cstdlib>
#include <typeinfo>

#if __has_include(<cxxabi.h>)
#include <cxxabi.h>
#endif

#include "../quark/errors.hpp"

namespace quark::detail {

/// Returns the class of an exception with its namespaces, and without the arguments of templates; empty if that is unknown.
inline std::string class_of([[maybe_unused]] const std::exception &error) {
#if __has_include(<cxxabi.h>) && defined(__cpp_rtti)
    const auto free = [](char *text) { std::free(text); };
    const std::unique_ptr<char, decltype(free)> demangled(abi::__cxa_demangle(typeid(error).name(), nullptr, nullptr, nullptr), free);
    std::string name;
    int depth = 0;
    for (const char sign : std::string_view(demangled ? demangled.get() : "")) {
        depth += sign == '<';
        if (depth == 0) name += sign;
        depth -= sign == '>';
    }
    // Removes a function, a lambda or an unnamed namespace around the class, and a tag of the ABI behind it.
    if (const std::size_t outer = name.find_last_of("(){}"); outer != name.npos) name.erase(0, std::min(name.find("::", outer), name.size()) + 2);
    return name.substr(0, name.find_first_of("[]"));
#else
    return {};
#endif
}

/// Returns true for a text of the form `Class: text`, with which a program names the class itself.
inline bool names_class(std::string_view text) {
    const std::size_t end = text.find(": ");
    const auto is_letter = [](unsigned char sign) { return std::isalnum(sign) != 0 || sign == '_'; };
    return end != text.npos && std::isupper(static_cast<unsigned char>(text[0])) != 0 && std::all_of(text.begin(), text.begin() + end, is_letter);
}

/// Returns the message with which an exception fails a turn. Work without a caller has the class in front, as in Python.
inline std::string failure_text(const quark_turn_t *turn, const std::exception &error) {
    const std::string name = quark_turn_is_repeated(turn) && !names_class(error.what()) ? class_of(error) : "";
    return name.empty() ? error.what() : name + ": " + error.what();
}

}  // namespace quark::detail

#endif
