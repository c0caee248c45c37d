/// @file
/// Builds the values of nlohmann::json in linear time. A part of quark_json.hpp.
#ifndef QUARK_ACTORS_JSON_BUILDER_HPP
#define QUARK_ACTORS_JSON_BUILDER_HPP

#include <nlohmann/json.hpp>
#include <string_view>
#include <unordered_map>

namespace quark::detail::json {

using Value = nlohmann::ordered_json;

/// Adds a member whose name is new. The library would first compare the name with all others.
inline Value &append(Value &object, std::string name) {
    Value::object_t::Container &members = object.get_ref<Value::object_t &>();
    return members.emplace_back(std::move(name), nullptr).second;
}

/// Returns an empty object with room for its members, which would be copied if it had to grow.
inline Value object_for(std::size_t count) {
    Value object = Value::object();
    object.get_ref<Value::object_t &>().reserve(count);
    return object;
}

/// Builds a value from the parser's events, in linear time. The library's own builder needs quadratic time for objects.
class Builder {
public:
    explicit Builder(Value &result) : result_(result) {}

    bool is_too_deep() const { return open_.size() > max_depth; }

    bool null() { return add(nullptr); }
    bool boolean(bool value) { return add(value); }
    bool number_integer(Value::number_integer_t value) { return add(value); }
    bool number_unsigned(Value::number_unsigned_t value) { return add(value); }
    bool number_float(Value::number_float_t value, const std::string &) { return add(value); }
    bool string(std::string &value) { return add(std::move(value)); }
    bool binary(Value::binary_t &) { return false; }
    bool key(std::string &name) { return open_.back().names.push_back(std::move(name)), true; }
    bool start_array(std::size_t) { return open_.emplace_back(), !is_too_deep(); }
    bool start_object(std::size_t size) { return start_array(size); }
    bool end_array() { return close(std::move(open_.back().items)); }
    bool end_object() {
        Open &open = open_.back();
        Value object = object_for(open.names.size());
        std::unordered_map<std::string_view, Value *> seen;
        for (std::size_t i = 0; i < open.names.size(); ++i) {
            // Of members with the same name, the last one counts.
            if (open.names.size() <= 16) {
                object[open.names[i]] = std::move(open.items[i]);
            } else {
                Value *&member = seen[open.names[i]];
                if (member == nullptr) member = &append(object, open.names[i]);
                *member = std::move(open.items[i]);
            }
        }
        return close(std::move(object));
    }
    template <class Exception>
    bool parse_error(std::size_t, const std::string &, const Exception &) { return false; }

private:
    /// Values are copied and freed recursively.
    static constexpr std::size_t max_depth = 500;

    struct Open {
        std::vector<std::string> names;
        Value::array_t items;
    };

    bool add(Value value) { return (open_.empty() ? result_ : open_.back().items.emplace_back()) = std::move(value), true; }
    bool close(Value value) { return open_.pop_back(), add(std::move(value)); }

    Value &result_;
    std::vector<Open> open_;
};

}  // namespace quark::detail::json

#endif
