/// @file
/// Logging. A part of quark.hpp.
#ifndef QUARK_LOGGING_HPP
#define QUARK_LOGGING_HPP

#include "errors.hpp"

namespace quark {

/// Passes log messages of `max_level` (QUARK_LOG_...) and more severe ones to a callable `void(std::int32_t level,
/// std::string_view target, std::string_view message)`, which replaces the previous one.
template <class F>
Result<void> try_log_to(F function, std::int32_t max_level = QUARK_LOG_INFO) {
    auto call = [](void *user_data, std::int32_t level, const char *target, const char *message) noexcept {
        const detail::Callbacks running;
        detail::callable<F>(user_data)(level, std::string_view(target), std::string_view(message));
    };
    return detail::said(quark_set_log_callback(call, detail::kept(std::move(function)), detail::destroy<F>, max_level));
}

/// Turns the log off. By default, warnings and errors go to standard error.
inline Result<void> try_log_nowhere() { return detail::said(quark_set_log_callback(nullptr, nullptr, nullptr, QUARK_LOG_INFO)); }

#if QUARK_HPP_EXCEPTIONS
template <class F>
void log_to(F function, std::int32_t max_level = QUARK_LOG_INFO) { try_log_to(std::move(function), max_level).value(); }
inline void log_nowhere() { try_log_nowhere().value(); }
#endif

}  // namespace quark

#endif
