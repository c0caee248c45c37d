/// @file
/// Errors, results, and the context that calls inherit. A part of quark.hpp.
#ifndef QUARK_ERRORS_HPP
#define QUARK_ERRORS_HPP

#include <atomic>

#include "bytes.hpp"

/// @cond
#if defined(__SANITIZE_THREAD__)
#define QUARK_HPP_THREAD_SANITIZER
#elif defined(__has_feature)
#if __has_feature(thread_sanitizer)
#define QUARK_HPP_THREAD_SANITIZER
#endif
#endif
#ifdef QUARK_HPP_THREAD_SANITIZER
#include <sanitizer/tsan_interface.h>
#endif
/// @endcond

namespace quark {

/// An error reported by Quark.
class Error : public std::exception {
public:
    /// Takes ownership of a C error.
    explicit Error(quark_error_t *error)
        : code_(quark_error_code(error)),
          delivered_(quark_error_delivered(error)),
          handler_code_(quark_error_handler_code(error)),
          retryable_(quark_error_retryable(error)),
          view_version_(quark_error_view_version(error)),
          message_(error == nullptr ? quark_status_name(code_) : quark_error_message(error)),
          data_(BytesView(quark_error_data(error)).str()),
          source_(error, quark_error_free) {}

    /// Creates an error; the message defaults to the name of the code. If a handler returns the error, its caller gets
    /// QUARK_HANDLER_FAILED with the message.
    explicit Error(quark_status_t code) : Error(code, std::string(detail::view(quark_status_name(code)))) {}
    Error(quark_status_t code, std::string message, std::string data = {})
        : code_(code), message_(std::move(message)), data_(std::move(data)) {}

    /// Creates an error with which an actor declines on purpose. In messages, jobs and calls with a key, only such an error
    /// is a refusal, and final; all others are failures. quark_json.hpp has refusal(), for reasons with fields.
    static Error refusal(std::string message, std::string data = {}) {
        Error error(QUARK_HANDLER_FAILED, std::move(message), std::move(data));
        error.is_own_refusal_ = true;
        return error;
    }

    /// Creates the error with which a handler fails its request on purpose, by returning or throwing it. The caller gets
    /// QUARK_HANDLER_FAILED, with the message and this QUARK_CODE_... constant as handler_code().
    static Error of_handler(quark_handler_code_t handler_code, std::string message) {
        Error error(QUARK_HANDLER_FAILED, std::move(message));
        error.handler_code_ = handler_code;
        return error;
    }

    /// The status code, a QUARK_... constant.
    quark_status_t code() const noexcept { return code_; }
    /// The code that the handler has given to its failure, or 0. A handler that returns the error of a call does not pass it on.
    quark_handler_code_t handler_code() const noexcept { return handler_code_; }
    /// The name of the code, for example "TIMEOUT".
    std::string_view name() const noexcept { return detail::view(quark_status_name(code_)); }
    /// The delivery state of the request: QUARK_DELIVERED_NO, _YES or _UNKNOWN.
    std::int32_t delivered() const noexcept { return delivered_; }
    /// True if the call may be retried without the risk of running it twice.
    bool retryable() const noexcept { return retryable_; }
    /// With QUARK_NOT_OWNER, the version of the refusing silo's view; otherwise 0.
    std::uint64_t view_version() const noexcept { return view_version_; }
    const std::string &message() const noexcept { return message_; }
    /// Machine-readable data that an actor attached; usually empty.
    BytesView data() const noexcept QUARK_HPP_BORROWED { return data_; }
    const char *what() const noexcept override { return message_.c_str(); }
    /// The error of the call that made an actor's method fail, also through further actors.
    std::optional<Error> inner() const;
    /// True if the program has created this error with refusal(); false for the error of a call.
    bool is_own_refusal() const noexcept { return is_own_refusal_; }
    /// The pause if this is a RetryLater, or a copy of one.
    std::optional<std::chrono::milliseconds> retry_after() const noexcept { return retry_after_; }
    /// The C error; nullptr if the program has created this one.
    const quark_error_t *get() const noexcept { return source_.get(); }

private:
    friend class RetryLater;

    quark_status_t code_;
    std::int32_t delivered_ = 0;
    quark_handler_code_t handler_code_ = 0;
    bool retryable_ = false, is_own_refusal_ = false;
    std::uint64_t view_version_ = 0;
    std::string message_, data_;
    std::shared_ptr<quark_error_t> source_;
    std::optional<std::chrono::milliseconds> retry_after_;
};

inline std::optional<Error> Error::inner() const {
    quark_error_t *const inner = quark_error_inner(get());
    return inner == nullptr ? std::nullopt : std::optional<Error>(Error(inner));
}

template <class Traits>
std::basic_ostream<char, Traits> &operator<<(std::basic_ostream<char, Traits> &out, const Error &error) {
    return out << error.name() << ": " << error.message();
}

/// A value or an error.
template <class T>
class [[nodiscard]] Result {
public:
    Result(T value) : held_(std::in_place_index<0>, std::move(value)) {}
    /// For types that convert implicitly to T.
    template <class U, class = std::enable_if_t<std::is_convertible_v<U, T> && !std::is_base_of_v<Error, std::decay_t<U>> &&
                                                !std::is_same_v<std::decay_t<U>, Result> && !std::is_same_v<std::decay_t<U>, T>>>
    Result(U &&value) : held_(std::in_place_index<0>, T(std::forward<U>(value))) {}
    Result(Error error) : held_(std::in_place_index<1>, std::move(error)) {}

    bool has_value() const noexcept { return held_.index() == 0; }
    explicit operator bool() const noexcept { return has_value(); }
    /// The value. There must be one.
    T &operator*() & noexcept { return *std::get_if<0>(&held_); }
    const T &operator*() const & noexcept { return *std::get_if<0>(&held_); }
    T &&operator*() && noexcept { return std::move(*std::get_if<0>(&held_)); }
    T *operator->() noexcept { return std::get_if<0>(&held_); }
    const T *operator->() const noexcept { return std::get_if<0>(&held_); }
    T value_or(T otherwise) && { return has_value() ? *std::move(*this) : std::move(otherwise); }
    /// The error. There must be one.
    const Error &error() const noexcept { return *std::get_if<1>(&held_); }

#if QUARK_HPP_EXCEPTIONS
    /// Returns the value or throws the error.
    T value() && {
        if (!has_value()) throw error();
        return *std::move(*this);
    }
    T &value() & {
        if (!has_value()) throw error();
        return **this;
    }
    const T &value() const & {
        if (!has_value()) throw error();
        return **this;
    }
#endif

private:
    std::variant<T, Error> held_;
};

/// Success or an error.
template <>
class [[nodiscard]] Result<void> {
public:
    Result() = default;
    Result(Error error) : error_(std::move(error)) {}

    bool has_value() const noexcept { return !error_; }
    explicit operator bool() const noexcept { return has_value(); }
    /// The error. There must be one.
    const Error &error() const noexcept { return *error_; }

#if QUARK_HPP_EXCEPTIONS
    /// Throws the error, if there is one.
    void value() const {
        if (error_) throw *error_;
    }
#endif

private:
    std::optional<Error> error_;
};

/// A timeout. Without a value, the default is used. Less than a millisecond is invalid.
using Timeout = std::optional<std::chrono::milliseconds>;

namespace detail {

inline Error invalid(std::string_view name, const std::string &value, std::string_view why) {
    return Error(QUARK_INVALID_ARGUMENT, std::string(name) + "=" + value + ": " + std::string(why));
}

/// Converts strings and durations for C, which supports neither embedded NULs nor negative durations. Keeps the first
/// error of each argument.
class Arguments {
public:
    std::string text(std::string_view name, std::string_view value) {
        const bool usable = value.find('\0') == value.npos;
        keep_first_problem(name, usable ? std::nullopt : std::optional(invalid(name, '"' + shown(value) + '"', "has a NUL inside")));
        return std::string(value);
    }

    std::uint64_t ms(std::string_view name, std::chrono::milliseconds time) {
        const std::string given = std::to_string(time.count()) + "ms";
        keep_first_problem(name, time.count() > 0 ? std::nullopt : std::optional(invalid(name, given, "must be more than 0")));
        return static_cast<std::uint64_t>(time.count());
    }

    std::uint64_t ms(std::string_view name, Timeout time) { return time ? ms(name, *time) : 0; }

    const Error *problem() const noexcept { return problems_.empty() ? nullptr : &problems_.begin()->second; }

    void refuse(Error problem) { problems_.emplace(problem.message(), problem); }

    /// Drops the error of an argument that is set again.
    void forget(std::string_view name) {
        if (!problems_.empty()) problems_.erase(std::string(name));
    }

private:
    static std::string shown(std::string_view value) {
        std::string shown;
        for (char c : value) c == '\0' ? shown.append("\\0") : shown.append(1, c);
        return shown;
    }

    void keep_first_problem(std::string_view name, std::optional<Error> problem) {
        if (problem) problems_.emplace(name, *std::move(problem));
    }

    std::map<std::string, Error> problems_;
};

/// Converts the status and error object of a C function.
inline Result<void> said(quark_status_t status, quark_error_t *error = nullptr) {
    if (status == QUARK_OK) return {};
    return error == nullptr ? Error(status) : Error(error);
}

/// Calls a C function that returns a status and an error object.
template <class F>
Result<void> checked(F &&function) {
    quark_error_t *error = nullptr;
    const quark_status_t status = function(&error);
    return said(status, error);
}

/// Calls a C function that also outputs an object, and converts the object with `make`.
template <class T, class F, class Make>
auto made(F &&function, Make &&make) -> Result<std::decay_t<decltype(make(std::declval<T *>()))>> {
    T *object = nullptr;
    quark_error_t *error = nullptr;
    const quark_status_t status = function(&object, &error);
    if (status != QUARK_OK) return error == nullptr ? Error(status) : Error(error);
    return make(object);
}

inline std::optional<std::string> taken(char *text) {
    Handle<char, quark_string_free> owned(text);
    return text == nullptr ? std::nullopt : std::optional<std::string>(text);
}

template <class T>
struct IsResult : std::false_type {};
template <class T>
struct IsResult<Result<T>> : std::true_type {};

template <class F>
F &callable(void *user_data) { return *static_cast<F *>(user_data); }

/// ThreadSanitizer does not see the order that the library gives to threads. So a thread lets go of an object before the library
/// passes it on, and the next one takes it over.
#ifdef QUARK_HPP_THREAD_SANITIZER
inline void let_go(const void *object) noexcept { __tsan_release(const_cast<void *>(object)); }
inline void take_over(const void *object) noexcept { __tsan_acquire(const_cast<void *>(object)); }
#else
inline void let_go(const void *) noexcept {}
inline void take_over(const void *) noexcept {}
#endif

/// Has an object in that way, for the lifetime of this one.
class Custody {
public:
    explicit Custody(const void *object) noexcept : object_(object) { take_over(object); }
    Custody(const Custody &) = delete;
    Custody &operator=(const Custody &) = delete;
    ~Custody() { let_go(object_); }

private:
    const void *object_;
};

/// Tells ThreadSanitizer that callbacks run after their setup, and before their finalizers and the end of a stop. It is told of no order
/// among callbacks, so it still finds races between them. An object of this class lasts for one callback.
class Callbacks {
public:
    Callbacks() noexcept { take_over(&set_up_); }
    Callbacks(const Callbacks &) = delete;
    Callbacks &operator=(const Callbacks &) = delete;
    ~Callbacks() { let_go(&ended_); }

    static void may_begin() noexcept { let_go(&set_up_); }
    static void have_ended() noexcept { take_over(&ended_); }

    /// A member that precedes the handle whose `_free` function waits for callbacks.
    struct End {
        ~End() { have_ended(); }
    };

private:
    static inline char set_up_ = 0, ended_ = 0;
};

/// Makes the user_data of a callable.
template <class F>
void *kept(F &&function) {
    void *const user_data = new std::decay_t<F>(std::forward<F>(function));
    return Callbacks::may_begin(), user_data;
}

/// The finalizer of a callable that was passed to C as user_data.
template <class F>
void destroy(void *user_data) {
    const Callbacks running;
    Callbacks::have_ended();
    delete static_cast<F *>(user_data);
}

/// A span in W3C Trace Context format.
struct Trace {
    std::string parent, state;
};

/// The span of the handler or Context that runs on this thread, if any.
inline thread_local const Trace *current_trace = nullptr;

/// Sets current_trace for the lifetime of this object.
class TraceScope {
public:
    explicit TraceScope(const Trace &trace) noexcept : before_(std::exchange(current_trace, &trace)) {}
    TraceScope(const TraceScope &) = delete;
    TraceScope &operator=(const TraceScope &) = delete;
    ~TraceScope() { current_trace = before_; }

private:
    const Trace *before_;
};

/// An attempt of a step of a job. A Context may keep it beyond its end, from which on it has no turn.
struct StepFrame {
    const quark_turn_t *job;
    std::atomic<quark_turn_t *> turn;
    /// What its own policy never repeats, if it has one.
    const void *never;
};

/// Makes a step that of this thread, for the lifetime of this object. Without a step, it changes nothing.
class StepScope {
public:
    explicit StepScope(const std::shared_ptr<StepFrame> &step) noexcept : before_(std::exchange(current_, step ? &step : current_)) {}
    StepScope(const StepScope &) = delete;
    StepScope &operator=(const StepScope &) = delete;
    ~StepScope() { current_ = before_; }

    static std::shared_ptr<StepFrame> current() noexcept { return current_ != nullptr ? *current_ : nullptr; }

private:
    static inline thread_local const std::shared_ptr<StepFrame> *current_ = nullptr;

    const std::shared_ptr<StepFrame> *before_;
};

}  // namespace detail

/// The library's version, for example "0.1.0".
inline std::string_view version() noexcept { return quark_version(); }

/// The context that a handler's calls inherit: the deadline, the correlation id, the trace, and the call chain. Within
/// a step of a job, it also makes code on another thread a part of that step.
class Context {
public:
    /// Captures the context of the handler that runs on this thread. Outside a handler, the context is empty.
    static Context current() {
        return Context(quark_context_current(), detail::current_trace != nullptr ? *detail::current_trace : detail::Trace{},
                       detail::StepScope::current());
    }

    /// Returns a copy with another trace. An invalid trace is ignored, as W3C Trace Context demands.
    Context with_trace(const std::string &traceparent, const std::string &tracestate) const {
        quark_context_t *traced = nullptr;
        quark_context_with_trace(context_.get(), traceparent.c_str(), tracestate.c_str(), &traced, nullptr);
        return traced != nullptr ? Context(traced, {traceparent, tracestate}, step_) : *this;
    }

    /// Returns a copy whose calls carry one more pair of metadata; see quark_context_with_metadata.
    Result<Context> try_with_metadata(std::string_view key, std::string_view value) const {
        detail::Arguments arguments;
        const std::string name = arguments.text("key", key);
        if (arguments.problem()) return *arguments.problem();
        if (value.find('\0') != value.npos) return detail::invalid("metadata", '"' + name + '"', "the value of this key has a NUL inside");
        return detail::made<quark_context_t>(
            [&](auto **copy, auto **error) { return quark_context_with_metadata(context_.get(), name.c_str(), std::string(value).c_str(), copy, error); },
            [&](quark_context_t *copy) { return Context(copy, trace_, step_); });
    }
#if QUARK_HPP_EXCEPTIONS
    Context with_metadata(std::string_view key, std::string_view value) const { return try_with_metadata(key, value).value(); }
#endif

    /// Runs a callable at once. Calls that it makes inherit the context.
    template <class F>
    void run(F &&function) const {
        const detail::StepScope within(step_);
        if (context_ == nullptr) return static_cast<void>(function());
        const detail::TraceScope scope(trace_);
#if QUARK_HPP_EXCEPTIONS
        // Exceptions must not pass through the library.
        std::exception_ptr thrown;
        enter([&] {
            try {
                function();
            } catch (...) {
                thrown = std::current_exception();
            }
        });
        if (thrown) std::rethrow_exception(thrown);
#else
        enter([&] { function(); });
#endif
    }

private:
    Context(quark_context_t *context, detail::Trace trace, std::shared_ptr<detail::StepFrame> step)
        : context_(context, quark_context_free), trace_(std::move(trace)), step_(std::move(step)) {}

    template <class F>
    void enter(F work) const {
        quark_context_run(context_.get(), [](void *user_data) { detail::callable<F>(user_data)(); }, &work);
    }

    std::shared_ptr<quark_context_t> context_;
    detail::Trace trace_;
    std::shared_ptr<detail::StepFrame> step_;
};

}  // namespace quark

#endif
