// Shared by the C++ test programs.
#ifndef CHECK_HPP
#define CHECK_HPP

#include <quark.hpp>

#include <chrono>
#include <cstdio>
#include <cstdlib>
#include <string>
#include <string_view>
#include <thread>

#define CHECK(condition)                                                             \
    do {                                                                             \
        if (!(condition)) {                                                          \
            std::fprintf(stderr, "%s:%d: failed: %s\n", __FILE__, __LINE__, #condition); \
            std::exit(1);                                                            \
        }                                                                            \
    } while (false)

/// Ends a test that has waited too long for an event, as its namesake in check.h does.
[[noreturn]] inline void out_of_time(const char *event) {
    std::fprintf(stderr, "not in time: %s\n", event);
    std::_Exit(124);
}

/// Waits until a condition is true; fails after ten minutes.
template <class F>
void wait_until(F &&is_so) {
    for (int i = 0; i < 600000; ++i) {
        if (is_so()) return;
        std::this_thread::sleep_for(std::chrono::milliseconds(1));
    }
    out_of_time("the condition holds");
}

/// Returns whether a result is an error with this code whose message contains this text.
template <class T>
bool fails(const quark::Result<T> &result, quark_status_t code, std::string_view text) {
    if (result.has_value()) return std::fprintf(stderr, "no error\n"), false;
    if (result.error().code() == code && result.error().message().find(text) != std::string::npos) return true;
    return std::fprintf(stderr, "%.*s: %s\n", int(result.error().name().size()), result.error().name().data(),
                        result.error().what()),
           false;
}

#endif
