/// @file
/// JSON for actors in C++17, built on nlohmann::json, which must be installed separately. Maintained by hand.
///
/// Actors with the encoding quark::Json exchange arguments, results and states with actors in Python and Rust. Values
/// are checked before they are converted, so that no call can terminate the program, even without exceptions.
///
/// | C++ | JSON |
/// |---|---|
/// | bool, numbers, std::string | the same; a number must be finite and fit its type, a string must be UTF-8 |
/// | std::string_view | a string. Only parameters can receive one, which is valid until their call ends |
/// | quark::Blob | a string of Base64, as Python's bytes |
/// | an enum | its number, or its name if it has NLOHMANN_JSON_SERIALIZE_ENUM |
/// | std::optional | the value or null |
/// | std::vector, std::deque, std::list, std::set, std::array, std::pair, std::tuple | an array |
/// | std::map, std::unordered_map with strings, integers or enums as keys | an object |
/// | a struct with `static auto fields()`, which returns quark::fields(...) | an object |
/// | std::filesystem::path | a string |
/// | std::chrono::duration, a time_point of the system_clock | a string of ISO 8601, as Python's timedelta and datetime |
/// | std::variant | the value that it holds, if that does not read as an earlier alternative; std::monostate is null |
/// | nlohmann::json, nlohmann::ordered_json | anything |
/// | any other type with to_json() and from_json() | what these make of it. This needs exceptions |
///
/// Missing fields keep their defaults, unless they are required(). Arguments, signals and the results of steps do not fit a struct
/// that lacks one of their fields. A state keeps such fields, and cannot be read if one of them seems to have been renamed.
#ifndef QUARK_JSON_HPP
#define QUARK_JSON_HPP

#include <cmath>
#include <filesystem>
#include <limits>
#include <nlohmann/json.hpp>

#include "quark_actors.hpp"
#include "quark_actors/json_builder.hpp"
#include "quark_actors/time_text.hpp"

namespace quark {

/// A field of a struct.
template <class S, class T>
struct Field {
    std::string_view name;
    T S::*member;
    bool is_required = false;

    /// Returns a copy for which an object without this field does not fit: `quark::field("frames", &Probe::frames).required()`.
    constexpr Field required() const { return {name, member, true}; }
};

/// Describes a field: `quark::field("items", &Basket::items)`.
template <class S, class T>
constexpr Field<S, T> field(std::string_view name, T S::*member) { return {name, member, false}; }

/// The list of fields that a struct returns from its static function `fields()`.
template <class... Fields>
constexpr std::tuple<Fields...> fields(Fields... listed) { return {listed...}; }

namespace detail::json {

/// The first conversion error: the path of the value, and the reason.
struct Problem {
    std::string where, why;
    /// The shape of a value in which each member counts; nullptr if unknown ones are ignored.
    const Value *shape = nullptr;
    /// A member may have been ignored.
    bool has_ignored = false;

    bool at(const std::string &outer) { return where.insert(0, outer), false; }
    bool is(std::string reason) { return why = std::move(reason), false; }
    /// Records that a value has the wrong type. Containers are not shown, because they may be large.
    bool wants(const char *wanted, const Value &got) {
        const bool is_shown = got.is_primitive() && !(got.is_string() && got.get_ref<const std::string &>().size() > 60);
        const std::string shown = is_shown ? got.dump(-1, ' ', true, Value::error_handler_t::replace) : "a long " + std::string(got.type_name());
        return is("must be " + std::string(wanted) + ", not " + (got.is_structured() ? "an " + std::string(got.type_name()) : shown));
    }
    Error error() const { return Error(QUARK_INVALID_ARGUMENT, where.empty() ? why : where + ": " + why); }
    /// Returns whether nothing is lost without a member that its struct lacks.
    bool may_ignore(const std::string &name, const Value &value) {
        has_ignored = true;
        if (shape == nullptr || value.is_null() || name == "$quark" || shape->contains("forced") || shape->contains("foreign")) return true;
        const auto defaults = shape->find("defaults");
        return defaults != shape->end() && defaults->contains(name) && nlohmann::json((*defaults)[name]) == nlohmann::json(value);
    }
};

/// The `Reader` of values that may contain views. That of all other values is a plain Problem.
class ViewReader : public Problem {
public:
    explicit ViewReader(ArgumentMemory &memory) : memory_(memory) {}

    template <class T>
    const T &keep(T value) { return memory_.keep(std::move(value)); }

private:
    ArgumentMemory &memory_;
};

/// String views and spans are recognized by their members, so that those of other libraries count too.
template <class T, class = void>
struct IsStringView : std::false_type {};
template <class T>
struct IsStringView<T, std::void_t<typename T::traits_type, decltype(std::declval<T &>().remove_prefix(0))>> : std::is_trivially_destructible<T> {};

template <class T, class = void>
struct IsSpan : std::false_type {};
template <class T>
struct IsSpan<T, std::void_t<decltype(std::declval<T &>().subspan(0))>> : std::is_trivially_destructible<T> {};

template <class T>
inline constexpr bool is_view =
    IsStringView<T>::value || IsSpan<T>::value || std::is_same_v<T, BytesView> || std::is_same_v<T, const char *> || std::is_same_v<T, char *>;

template <class T, class = void>
struct HasFields : std::false_type {};
template <class T>
struct HasFields<T, std::void_t<decltype(T::fields())>> : std::true_type {};

template <class T, class = void>
struct IsMap : std::false_type {};
template <class T>
struct IsMap<T, std::void_t<typename T::mapped_type>> : std::true_type {};

template <class T, class = void>
struct IsList : std::false_type {};
template <class T>
struct IsList<T, std::void_t<typename T::value_type, decltype(std::declval<T &>().insert(std::declval<T &>().end(), std::declval<typename T::value_type>()))>>
    : std::true_type {};

template <class T, class = void>
struct IsTuple : std::false_type {};
template <class T>
struct IsTuple<T, std::void_t<decltype(std::tuple_size<T>::value)>> : std::true_type {};

template <class T>
struct IsArray : std::false_type {};
template <class T, std::size_t Size>
struct IsArray<std::array<T, Size>> : std::true_type {};

template <class T>
struct IsOptional : std::false_type {};
template <class T>
struct IsOptional<std::optional<T>> : std::true_type {};

template <class T>
struct IsVariant : std::false_type {};
template <class... T>
struct IsVariant<std::variant<T...>> : std::true_type {};

template <class T>
struct IsTime : std::false_type {};
template <class Rep, class Period>
struct IsTime<std::chrono::duration<Rep, Period>> : std::true_type {};
template <class Duration>
struct IsTime<std::chrono::time_point<std::chrono::system_clock, Duration>> : std::true_type {};

template <class T>
inline constexpr bool is_json = std::is_same_v<T, Value> || std::is_same_v<T, nlohmann::json>;

/// Calls the program's to_json() or from_json(), which report by exceptions.
template <class T, class F>
bool through_library([[maybe_unused]] F convert, [[maybe_unused]] Problem &problem) {
    static_assert(std::is_constructible_v<nlohmann::json, const T &> || std::is_constructible_v<Value, const T &>,
                  "a struct needs `static auto fields() { return quark::fields(...); }`, or to_json() and from_json()");
    static_assert(sizeof(T) == 0 || QUARK_HPP_EXCEPTIONS, "to_json() and from_json() need exceptions; give the struct fields() instead");
    using Library = std::conditional_t<std::is_constructible_v<Value, const T &>, Value, nlohmann::json>;
    const Result<void> converted = caught([&] { return convert(Library()), Result<void>(); });
    return converted || problem.is(converted.error().message());
}

/// Returns whether a string is valid UTF-8, with no surrogates or overlong forms.
inline bool is_utf8(std::string_view text) {
    for (std::size_t at = 0; at < text.size();) {
        const auto byte = [&](std::size_t i) { return i < text.size() ? static_cast<unsigned char>(text[i]) : 0u; };
        const unsigned first = byte(at);
        const std::size_t more = first < 0x80 ? 0 : first < 0xC2 ? 9 : first < 0xE0 ? 1 : first < 0xF0 ? 2 : first < 0xF5 ? 3 : 9;
        if (more == 9) return false;
        for (std::size_t i = 1; i <= more; ++i) {
            if ((byte(at + i) & 0xC0) != 0x80) return false;
        }
        const unsigned second = byte(at + 1);
        const bool is_wrong = (first == 0xE0 && second < 0xA0) || (first == 0xED && second > 0x9F) ||
                              (first == 0xF0 && second < 0x90) || (first == 0xF4 && second > 0x8F);
        if (is_wrong) return false;
        at += more + 1;
    }
    return true;
}

template <class T, class Reader>
bool read(const Value &from, T &to, Reader &reader);
template <class T>
bool write(const T &from, Value &to, Problem &problem);

/// Reads an integer if it fits its type.
template <class T>
bool read_integer(const Value &from, T &to, Problem &problem) {
    const auto fits = [&](auto number) {
        to = static_cast<T>(number);
        return static_cast<decltype(number)>(to) == number && (to < T()) == (number < decltype(number)());
    };
    if (!from.is_number_integer()) return problem.wants("an integer", from);
    const bool is_fine = from.is_number_unsigned() ? fits(from.get<std::uint64_t>()) : fits(from.get<std::int64_t>());
    return is_fine || problem.is("must fit " + std::to_string(sizeof(T) * 8) + (std::is_signed_v<T> ? "" : " unsigned") + " bits, not " + from.dump());
}

/// Reads a floating-point number if it is within the range of its type.
template <class T>
bool read_float(const Value &from, T &to, Problem &problem) {
    if (!from.is_number()) return problem.wants("a number", from);
    to = from.get<T>();
    return std::isfinite(to) || problem.is("must fit a float of " + std::to_string(sizeof(T) * 8) + " bits, not " + from.dump());
}

/// True if the program has given names to the values of an enum.
template <class T>
bool has_names() { return !Value(T()).is_number(); }

template <class T>
bool read_enum(const Value &from, T &to, Problem &problem) {
    if (has_names<T>()) {
        to = from.get<T>();  // The first value if the name is unknown.
        return Value(to) == from || problem.wants("a name of the enum", from);
    }
    std::underlying_type_t<T> number{};
    return read_integer(from, number, problem) && (to = static_cast<T>(number), true);
}

inline bool read_blob(const Value &from, Blob &to, Problem &problem) {
    std::optional<Blob> bytes = from.is_string() ? base64::decode(from.get_ref<const std::string &>()) : std::nullopt;
    return bytes ? (to = *std::move(bytes), true) : problem.wants("bytes in Base64", from);
}

template <class T, class Reader>
bool read_view([[maybe_unused]] const std::string &from, [[maybe_unused]] T &to, [[maybe_unused]] Reader &reader) {
    constexpr bool has_memory = std::is_same_v<Reader, ViewReader>;
    constexpr bool views_string = std::is_assignable_v<T &, const std::string &> && !std::is_same_v<T, BytesView>;
    static_assert(has_memory, "a view or a pointer in a result, a signal or a state would point to freed memory; use std::string, std::vector or quark::Blob");
    static_assert(!has_memory || views_string, "a parameter cannot be this view or pointer; use std::string_view, std::vector or quark::Blob");
    if constexpr (has_memory && views_string) to = reader.keep(from);
    return true;
}

template <class T, class Reader>
bool read_key(const std::string &from, T &to, Reader &reader) {
    if constexpr (std::is_enum_v<T>) {
        return read_enum(has_names<T>() ? Value(from) : Value::parse(from, nullptr, false), to, reader);
    } else if constexpr (std::is_integral_v<T>) {
        const Value number = Value::parse(from, nullptr, false);
        return number.is_number_integer() ? read_integer(number, to, reader) : reader.is("the key must be an integer");
    } else if constexpr (is_view<T>) {
        return read_view(from, to, reader);
    } else {
        to = from;
        return true;
    }
}

template <class T, class Reader>
bool read_map(const Value &from, T &to, Reader &reader) {
    if (!from.is_object()) return reader.wants("an object", from);
    to.clear();
    for (const auto &[name, value] : from.items()) {
        std::remove_const_t<typename T::key_type> key{};
        typename T::mapped_type held{};
        if (!read_key(name, key, reader) || !read(value, held, reader)) return reader.at("[\"" + name + "\"]");
        to.insert_or_assign(std::move(key), std::move(held));
    }
    return true;
}

template <class T, class Reader>
bool read_list(const Value &from, T &to, Reader &reader) {
    if (!from.is_array()) return reader.wants("an array", from);
    to.clear();
    for (std::size_t i = 0; i < from.size(); ++i) {
        typename T::value_type held{};
        if (!read(from[i], held, reader)) return reader.at("[" + std::to_string(i) + "]");
        to.insert(to.end(), std::move(held));
    }
    return true;
}

template <class T, class Reader>
bool read_tuple(const Value &from, T &to, Reader &reader) {
    constexpr std::size_t size = std::tuple_size_v<T>;
    if (!from.is_array() || from.size() != size) return reader.is("must be an array of " + std::to_string(size));
    std::size_t at = 0;
    const auto one = [&](auto &held) { return read(from[at], held, reader) ? ++at != 0 : reader.at("[" + std::to_string(at) + "]"); };
    return std::apply([&](auto &...held) { return (one(held) && ...); }, to);
}

template <class T, class Reader>
bool read_fields(const Value &from, T &to, Reader &reader) {
    if (!from.is_object()) return reader.wants("an object", from);
    std::size_t taken = 0;
    const auto one = [&](const auto &field) {
        const auto found = from.find(std::string(field.name));
        const bool is_read = found != from.end() ? (++taken, read(*found, to.*field.member, reader)) : !field.is_required || reader.is("is missing");
        return is_read || reader.at("." + std::string(field.name));
    };
    if (!std::apply([&](const auto &...fields) { return (one(fields) && ...); }, T::fields())) return false;
    if (taken == from.size()) return true;
    for (const auto &member : from.items()) {
        const bool is_known = std::apply([&](const auto &...fields) { return ((fields.name == member.key()) || ...); }, T::fields());
        if (!is_known && !reader.may_ignore(member.key(), member.value())) {
            return reader.is("is no field of the struct; list it in fields()"), reader.at("." + member.key());
        }
    }
    return true;
}

template <class Rep, class Period>
bool read_time(const Value &from, std::chrono::duration<Rep, Period> &to, Problem &problem, bool is_date = false) {
    const std::string text = from.is_string() ? from.get<std::string>() : "";
    const std::optional<TimeText> time = is_date ? TimeText::read_date(text) : TimeText::read_duration(text);
    if (!time) return problem.wants(is_date ? "a time with a zone, such as \"2030-01-31T12:00:00Z\"" : "a duration such as \"PT1.5S\"", from);
    const auto exact = time->as<std::chrono::duration<Rep, Period>>();
    return exact ? (to = *exact, true) : problem.wants("within the range and the precision of its type", from);
}

template <class Duration>
bool read_time(const Value &from, std::chrono::time_point<std::chrono::system_clock, Duration> &to, Problem &problem) {
    Duration since{};
    return read_time(from, since, problem, true) && (to = std::decay_t<decltype(to)>(since), true);
}

/// Reads the first alternative that would be written in just this way, or else the first that takes the value.
template <class... T, class Reader, std::size_t... Place>
bool read_variant(const Value &from, std::variant<T...> &to, Reader &reader, std::index_sequence<Place...>) {
    const auto fits = [&](auto &held, bool is_exact) {
        Reader ignored = reader;
        Value again;
        if (!read(from, held, ignored)) return false;
        reader.has_ignored |= ignored.has_ignored;
        return !is_exact || (write(held, again, ignored) && nlohmann::json(again).dump() == nlohmann::json(from).dump());
    };
    return (fits(to.template emplace<Place>(), true) || ...) || (fits(to.template emplace<Place>(), false) || ...) ||
           reader.wants("an alternative of the variant", from);
}

template <class T, class Reader>
bool read(const Value &from, T &to, Reader &reader) {
    if constexpr (is_json<T>) {
        return to = T(from), true;
    } else if constexpr (std::is_same_v<T, std::monostate>) {
        return from.is_null() || reader.wants("null", from);
    } else if constexpr (std::is_same_v<T, std::filesystem::path>) {
        return from.is_string() ? (to = from.get<std::string>(), true) : reader.wants("a string", from);
    } else if constexpr (std::is_same_v<T, Blob>) {
        return read_blob(from, to, reader);
    } else if constexpr (IsTime<T>::value) {
        return read_time(from, to, reader);
    } else if constexpr (IsVariant<T>::value) {
        return read_variant(from, to, reader, std::make_index_sequence<std::variant_size_v<T>>());
    } else if constexpr (std::is_same_v<T, bool>) {
        return from.is_boolean() ? (to = from.get<bool>(), true) : reader.wants("true or false", from);
    } else if constexpr (std::is_integral_v<T>) {
        return read_integer(from, to, reader);
    } else if constexpr (std::is_enum_v<T>) {
        return read_enum(from, to, reader);
    } else if constexpr (std::is_floating_point_v<T>) {
        return read_float(from, to, reader);
    } else if constexpr (std::is_same_v<T, std::string>) {
        return from.is_string() ? (to = from.get_ref<const std::string &>(), true) : reader.wants("a string", from);
    } else if constexpr (IsOptional<T>::value) {
        if (from.is_null()) return to.reset(), true;
        return read(from, to.emplace(), reader);
    } else if constexpr (HasFields<T>::value) {
        return read_fields(from, to, reader);
    } else if constexpr (IsMap<T>::value) {
        return read_map(from, to, reader);
    } else if constexpr (IsTuple<T>::value) {
        return read_tuple(from, to, reader);
    } else if constexpr (IsList<T>::value) {
        return read_list(from, to, reader);
    } else if constexpr (is_view<T>) {
        return from.is_string() ? read_view(from.get_ref<const std::string &>(), to, reader) : reader.wants("a string", from);
    } else if constexpr (std::is_same_v<Reader, ViewReader>) {
        // The program's from_json() may leave views of its source in the value.
        return through_library<T>([&](auto json) { reader.keep(decltype(json)(from)).get_to(to); }, reader);
    } else {
        reader.has_ignored = true;
        return through_library<T>([&](auto json) { decltype(json)(from).get_to(to); }, reader);
    }
}

/// Checks that a JSON value has only UTF-8 strings and finite numbers.
inline bool check_value(const Value &value, Problem &problem) {
    if (value.is_string()) return is_utf8(value.get_ref<const std::string &>()) || problem.is("must be UTF-8");
    if (value.is_number_float()) return std::isfinite(value.get<double>()) || problem.is("must be a finite number, not NaN or infinity");
    if (value.is_binary() || value.is_discarded()) return problem.is("must be JSON, not " + std::string(value.type_name()));
    if (!value.is_structured()) return true;
    for (const auto &item : value.items()) {
        if (!is_utf8(item.key())) return problem.is("the key must be UTF-8");
        if (!check_value(item.value(), problem)) return problem.at(value.is_array() ? "[" + item.key() + "]" : "[\"" + item.key() + "\"]");
    }
    return true;
}

template <class Rep, class Period>
std::optional<std::string> text_of(std::chrono::duration<Rep, Period> length) {
    const std::optional<TimeText> time = TimeText::of(length);
    return time ? std::optional(time->duration_text()) : std::nullopt;
}

template <class Duration>
std::optional<std::string> text_of(std::chrono::time_point<std::chrono::system_clock, Duration> point) {
    const std::optional<TimeText> time = TimeText::of(point.time_since_epoch());
    return time ? time->date_text() : std::nullopt;
}

template <class T>
bool write(const T &from, Value &to, Problem &problem) {
    if constexpr (is_json<T>) {
        return check_value(to = Value(from), problem);
    } else if constexpr (std::is_same_v<T, std::monostate>) {
        return to = nullptr, true;
    } else if constexpr (std::is_same_v<T, std::filesystem::path>) {
        return write(from.string(), to, problem);
    } else if constexpr (std::is_same_v<T, Blob>) {
        return to = base64::encode(from), true;
    } else if constexpr (IsTime<T>::value) {
        const std::optional<std::string> text = text_of(from);
        return text ? (to = *text, true) : problem.is("is out of the range of times");
    } else if constexpr (IsVariant<T>::value) {
        if (from.valueless_by_exception()) return problem.is("must hold a value");
        if (!std::visit([&](const auto &held) { return write(held, to, problem); }, from)) return false;
        T again{};
        ArgumentMemory memory;
        if (ViewReader reader(memory); !read(to, again, reader)) return problem = reader, false;
        return again.index() == from.index() || problem.is("would be read as an earlier alternative of its variant");
    } else if constexpr (std::is_integral_v<T>) {
        return to = from, true;
    } else if constexpr (std::is_enum_v<T>) {
        to = from;
        return to.get<T>() == from || problem.is("has no name in NLOHMANN_JSON_SERIALIZE_ENUM");
    } else if constexpr (std::is_floating_point_v<T>) {
        if (!std::isfinite(from)) return problem.is("must be a finite number, not NaN or infinity");
        return static_cast<T>(static_cast<double>(from)) == from ? (to = from, true) : problem.is("must fit a double");
    } else if constexpr (std::is_same_v<T, std::string> || std::is_same_v<T, std::string_view>) {
        return is_utf8(from) ? (to = std::string(from), true) : problem.is("must be UTF-8");
    } else if constexpr (IsOptional<T>::value) {
        if constexpr (IsOptional<typename T::value_type>::value) {
            if (from && !*from) return problem.is("must not be an optional that holds an empty one");
        }
        return from ? write(*from, to, problem) : (to = nullptr, true);
    } else if constexpr (HasFields<T>::value) {
        to = object_for(std::tuple_size_v<decltype(T::fields())>);
        const auto one = [&](const auto &field) {
            return write(from.*field.member, to[std::string(field.name)], problem) || problem.at("." + std::string(field.name));
        };
        return std::apply([&](const auto &...fields) { return (one(fields) && ...); }, T::fields());
    } else if constexpr (IsMap<T>::value) {
        to = object_for(from.size());
        for (const auto &[key, held] : from) {
            std::string name;
            if constexpr (std::is_enum_v<typename T::key_type>) {
                Value written;
                if (!write(key, written, problem)) return false;
                name = written.is_string() ? written.get<std::string>() : written.dump();
            } else if constexpr (std::is_integral_v<typename T::key_type>) {
                name = std::to_string(key);
            } else {
                name = key;
            }
            if (!is_utf8(name)) return problem.is("the key must be UTF-8");
            if (!write(held, append(to, name), problem)) return problem.at("[\"" + name + "\"]");
        }
        return true;
    } else if constexpr (IsTuple<T>::value) {
        to = Value::array();
        const auto one = [&](const auto &held) {
            return write(held, to.emplace_back(), problem) || problem.at("[" + std::to_string(to.size() - 1) + "]");
        };
        return std::apply([&](const auto &...held) { return (one(held) && ...); }, from);
    } else if constexpr (!IsList<T>::value) {
        return through_library<T>([&](auto json) { to = Value(json = from); }, problem) && check_value(to, problem);
    } else {
        to = Value::array();
        for (const auto &held : from) {
            const typename T::value_type &value = held;
            if (!write(value, to.emplace_back(), problem)) return problem.at("[" + std::to_string(to.size() - 1) + "]");
        }
        return true;
    }
}

/// Finds the places of the sets within a type.
class SetSearch {
public:
    template <class T>
    static std::vector<std::string> places(const std::string &place) {
        SetSearch search;
        search.enter<T>(place);
        // Structs that contain each other have places without end, so only the outermost are searched.
        for (std::size_t at = 0; at < search.structs_.size() && at < 2000; ++at) {
            const Struct next = search.structs_[at];
            (search.*next.enter_fields)(next.place);
        }
        return std::move(search.found_);
    }

private:
    struct Struct {
        std::string place;
        void (SetSearch::*enter_fields)(const std::string &place);
    };

    template <class T>
    void enter([[maybe_unused]] const std::string &place) {
        // Keys compare deeper values as they are written.
        if (std::count(place.begin(), place.end(), '/') > 32) return;
        if constexpr (is_json<T> || std::is_same_v<T, std::string>) {
            return;
        } else if constexpr (IsOptional<T>::value) {
            enter<typename T::value_type>(place);
        } else if constexpr (HasFields<T>::value) {
            structs_.push_back({place, &SetSearch::enter_fields<T>});
        } else if constexpr (IsMap<T>::value) {
            enter<typename T::mapped_type>(place + '/' + '*');
        } else if constexpr (IsArray<T>::value) {
            enter<typename T::value_type>(place + '/' + '*');
        } else if constexpr (IsTuple<T>::value) {
            enter_tuple<T>(place, std::make_index_sequence<std::tuple_size_v<T>>());
        } else if constexpr (IsList<T>::value) {
            if (IsSet<T>::value) found_.push_back(place);
            enter<typename T::value_type>(place + '/' + '*');
        }
    }

    template <class T>
    void enter_fields([[maybe_unused]] const std::string &place) {
        std::apply([&](const auto &...fields) { (enter_field(place, fields), ...); }, T::fields());
    }
    template <class S, class T>
    void enter_field(std::string place, const Field<S, T> &field) {
        place += '/';
        for (const char sign : field.name) place += sign == '~' ? "~0" : sign == '/' ? "~1" : std::string(1, sign);
        enter<T>(place);
    }
    template <class T, std::size_t... Position>
    void enter_tuple([[maybe_unused]] const std::string &place, std::index_sequence<Position...>) {
        (enter<std::tuple_element_t<Position, T>>(place + '/' + std::to_string(Position)), ...);
    }

    std::vector<Struct> structs_;
    std::vector<std::string> found_;
};

}  // namespace detail::json

namespace detail {

template <>
struct SetPlaces<Json> {
    template <class Parameter>
    static std::vector<std::string> within(const std::string &place) {
        return json::SetSearch::places<Parameter>(place);
    }
};

}  // namespace detail

#if QUARK_HPP_EXCEPTIONS
/// Keep a Blob in Base64 within a type that has the macros of nlohmann::json.
template <class Library>
void to_json(Library &to, const Blob &from) { to = detail::base64::encode(from); }
template <class Library>
void from_json(const Library &from, Blob &to) {
    detail::json::Problem problem;
    if (!detail::json::read_blob(detail::json::Value(from), to, problem)) throw problem.error();
}
#endif

/// The encoding for actors that programs in several languages call or run.
struct Json {
    static constexpr const char *name = "json";
    using Value = detail::json::Value;
    static constexpr const char *nothing = "null";
    /// Keeps the members of a stored state that this program does not know. It follows each encoding of the state, so that the
    /// members of a removed value do not pass to a later one.
    struct Rest {
        /// The last state with and without such members; empty if it has none.
        mutable std::string whole, known;
    };

    /// Writes a letter for an actor whose class this program lacks, as for one in Python: `Json::letter("Mailer", "ann", "send", subject, 3)`.
    template <class... Given>
    static Letter letter(std::string_view actor_type, std::string_view actor_id, std::string_view method, const Given &...arguments) {
        return detail::letter_by_name<Json>(actor_type, actor_id, method, arguments...);
    }

    template <class T>
    static Result<std::string> encode(const T &value) {
        Value json;
        detail::json::Problem problem;
        if (!detail::json::write(value, json, problem)) return problem.error();
        return json.dump();
    }

    template <class T>
    static Result<void> decode(BytesView bytes, T &value) {
        detail::json::Problem problem;
        return read(bytes, value, problem, false);
    }

    template <class T>
    static Result<std::string> encode_state(const T &state, const Rest &rest) {
        Value json;
        detail::json::Problem problem;
        if (!detail::json::write(state, json, problem)) return problem.at("the state"), Error(QUARK_HANDLER_FAILED, problem.error().message());
        std::string text = json.dump();
        if (rest.whole.empty()) return detail::Shaped::around(std::move(text));
        if (text == rest.known) return rest.whole;
        return keep(rest.whole, rest.known, text, rest);
    }
    static Result<std::string> encode_state(const NoState &, const Rest &) { return std::string("null"); }

    template <class T>
    static Result<void> decode_state(BytesView bytes, T &state, Rest &rest) {
        detail::json::Problem problem;
        if (Result<void> taken = read(bytes, state, problem, false); !taken) {
            return Error(QUARK_HANDLER_FAILED, "the stored state cannot be read: " + taken.error().message());
        }
        rest = Rest();
        if (!problem.has_ignored) return {};
        const Result<std::string> known = encode(state);
        const Result<std::string> whole = known ? keep(bytes, *known, *known, rest) : known;
        return whole ? Result<void>() : whole.error();
    }
    static Result<void> decode_state(BytesView, NoState &, Rest &) { return {}; }

    /// Encodes arguments by position. Trailing empty optionals are omitted, so that the receiver's defaults
    /// apply.
    template <class... T>
    static Result<std::string> encode_arguments(const std::tuple<T...> &arguments) {
        std::size_t count = 0;
        return write_arguments(arguments, count);
    }

    template <class... T>
    static Result<void> decode_arguments(BytesView bytes, std::tuple<T...> &arguments, const std::string_view *names, std::size_t known) {
        return read_arguments(bytes, arguments, names, known, detail::json::Problem());
    }
    /// Also decodes views, which then point into `memory`.
    template <class... T>
    static Result<void> decode_arguments(BytesView bytes, std::tuple<T...> &arguments, const std::string_view *names, std::size_t known,
                                         detail::ArgumentMemory &memory) {
        return read_arguments(bytes, arguments, names, known, detail::json::ViewReader(memory));
    }

private:
    friend struct detail::Shapes<Json>;

    template <class T>
    static Result<void> read(BytesView bytes, T &value, detail::json::Problem &problem, bool is_strict) {
        const detail::Shaped given = detail::Shaped::of(bytes.text());
        Value json, shape;
        if (Result<void> parsed = parse(given.data, json); !parsed) return parsed;
        if (is_strict || json.is_null()) {
            if (Result<void> parsed = parse(given.shape, shape); !parsed) return parsed;
        }
        if (shape.contains("unfit") && shape["unfit"].is_string()) return Error(QUARK_INVALID_ARGUMENT, shape["unfit"].template get<std::string>());
        problem.shape = is_strict && !given.shape.empty() ? &shape : nullptr;
        const bool is_read = detail::json::read(json, value, problem);
        problem.shape = nullptr;
        return is_read ? Result<void>() : problem.error();
    }

    /// Returns a state with the unknown members of `stored`, and notes it in `rest`.
    static Result<std::string> keep(BytesView stored, BytesView known, const std::string &state, const Rest &rest) {
        const auto add = [&](auto **whole, auto **error) { return quark_keep_unknown_members(stored.get(), known.get(), BytesView(state).get(), whole, error); };
        const Result<Bytes> kept = detail::made<quark_bytes_t>(add, [](quark_bytes_t *whole) { return Bytes(whole); });
        if (!kept) return kept.error();
        std::string whole = kept->str();
        const bool has_unknown = detail::Shaped::of(whole).data != state;
        rest.whole = has_unknown ? whole : std::string(), rest.known = has_unknown ? state : std::string();
        return whole;
    }

    /// `count` gets the number of the arguments that are written.
    template <class... T>
    static Result<std::string> write_arguments([[maybe_unused]] const std::tuple<T...> &arguments, [[maybe_unused]] std::size_t &count) {
        if constexpr (sizeof...(T) == 0) {
            return std::string();
        } else {
            Value json;
            detail::json::Problem problem;
            if (!detail::json::write(arguments, json, problem)) return problem.at("argument "), problem.error();
            constexpr std::array<bool, sizeof...(T)> is_optional = {detail::json::IsOptional<T>::value...};
            while (!json.empty() && json.back().is_null() && is_optional[json.size() - 1]) json.erase(json.size() - 1);
            return count = json.size(), json.dump();
        }
    }

    /// Returns the names of `count` parameters as an array. Those that are not `known` are empty.
    static std::string list_of(const std::string_view *names, std::size_t known, std::size_t count) {
        std::string list = "[";
        for (std::size_t at = 0; at < count; ++at) {
            const std::string_view name = at < known ? names[at] : std::string_view();
            if (at > 0) list += ',';
            name.find_first_of("\"\\") == name.npos ? list.append("\"").append(name).append("\"") : list.append(Value(std::string(name)).dump());
        }
        return list += ']';
    }

    /// Returns the shape of arguments for the first `count` of `all` parameters.
    static std::string shape_of(const std::string_view *names, std::size_t count, std::size_t all) {
        return R"({"names":)" + list_of(names, count, count) + (all > count ? R"(,"more":)" + std::to_string(all - count) : "") + "}";
    }

    template <class... T, class Reader>
    static Result<void> read_arguments(BytesView bytes, std::tuple<T...> &arguments, const std::string_view *names, std::size_t known, Reader reader) {
        const detail::Shaped given = detail::Shaped::of(bytes.text());
        Value json, shape;
        if (Result<void> parsed = parse(given.data, json); !parsed) return parsed;
        const bool has_facts = given.shape.size() > detail::Shaped::blank.size() && given.shape != shape_of(names, std::min(known, json.size()), sizeof...(T));
        const bool is_in_order = !has_facts && (json.is_null() || (json.is_array() && json.size() <= sizeof...(T)));
        if (!is_in_order) {
            const std::string parameters = list_of(names, known, sizeof...(T));
            const auto arrange = [&](auto **arranged, auto **error) { return quark_arrange_arguments(bytes.get(), parameters.c_str(), arranged, error); };
            const Result<Bytes> arranged = detail::made<quark_bytes_t>(arrange, [](quark_bytes_t *all) { return Bytes(all); });
            if (!arranged) return arranged.error();
            if (Result<void> parsed = parse(arranged->view(), json); !parsed) return parsed;
            if (Result<void> parsed = parse(given.shape, shape); !parsed) return parsed;
        }
        if (!given.shape.empty()) reader.shape = &shape;
        std::size_t at = 0;
        [[maybe_unused]] const auto take = [&](auto &argument) {
            const std::size_t i = at++;
            const bool is_given = i < json.size() && (is_in_order || !json[i].empty());
            const bool is_optional = detail::json::IsOptional<std::decay_t<decltype(argument)>>::value;
            if (is_given ? detail::json::read(is_in_order ? json[i] : json[i][0], argument, reader) : is_optional || reader.is("is missing")) return true;
            return reader.at(i < known && !names[i].empty() ? std::string(names[i]) : "argument " + std::to_string(i + 1));
        };
        return std::apply([&](auto &...each) { return (take(each) && ...); }, arguments) ? Result<void>() : reader.error();
    }

    static Result<void> parse(BytesView bytes, Value &json) {
        if (bytes.empty()) return {};
        detail::json::Builder builder(json);
        if (Value::sax_parse(bytes.begin(), bytes.end(), &builder)) return {};
        return Error(QUARK_INVALID_ARGUMENT, builder.is_too_deep() ? "the payload is nested too deeply" : "the payload is not JSON");
    }
};

namespace detail {

template <>
struct Shapes<Json> {
    static constexpr bool are_used = true;

    static Result<std::string> around(Result<std::string> json) { return json ? Result<std::string>(Shaped::around(*std::move(json))) : json; }

    template <class Parameters>
    static Result<std::string> encode_arguments(const Parameters &arguments, const std::string_view *names, std::size_t known) {
        std::size_t count = 0;
        Result<std::string> json = Json::write_arguments(arguments, count);
        if (!json || count == 0 || known == 0) return around(std::move(json));
        return Shaped{Json::shape_of(names, std::min(known, count), std::tuple_size_v<Parameters>), *json}.joined();
    }

    template <class T>
    static Result<void> decode_strictly(BytesView bytes, T &value) {
        json::Problem problem;
        return Json::read(bytes, value, problem, true);
    }
};

}  // namespace detail

/// Returns the error with which a method refuses for a reason that callers can read: `throw quark::refusal(OutOfStock{2})`.
/// The struct has a `type_name` and, unless it is empty, `fields()`. Callers in Python get the `quark.ActorError` of that name.
template <class T>
Error refusal(const T &reason) {
    const std::string name = T::type_name;
    Json::Value fields = Json::Value::object();
    if constexpr (!std::is_empty_v<T>) {
        detail::json::Problem problem;
        if (!detail::json::write(reason, fields, problem)) return problem.at(name), Error(QUARK_HANDLER_FAILED, problem.error().message());
    }
    static_cast<void>(reason);
    std::string text;
    for (const auto &field : fields.items()) text += (text.empty() ? "" : ", ") + field.key() + '=' + field.value().dump();
    const Json::Value data = {{"type", name}, {"class", name}, {"text", text}, {"fields", fields}};
    return Error::refusal(text.empty() ? name : name + ": " + text, data.dump());
}

/// Returns the refusal of type T in the error of a call; no value if that has another reason.
template <class T>
std::optional<T> refusal_of(const Error &error) {
    Json::Value data;
    if (!Json::decode(error.data(), data) || !data.is_object() || data["type"] != T::type_name) return std::nullopt;
    T reason{};
    if constexpr (!std::is_empty_v<T>) {
        detail::json::Problem problem;
        if (!detail::json::read(data["fields"], reason, problem)) return std::nullopt;
    }
    return reason;
}

}  // namespace quark

#endif
