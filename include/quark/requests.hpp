/// @file
/// Requests, as handlers get them. A part of quark.hpp.
#ifndef QUARK_REQUESTS_HPP
#define QUARK_REQUESTS_HPP

#include "spans.hpp"

namespace quark {

class OwnSilo;

/// A received request. Answer it with reply() or fail(), from any thread; if it is destroyed instead, the call
/// fails. Everything obtained from a request is valid until it is answered or destroyed.
class Request {
public:
    explicit Request(quark_request_t *request) noexcept : request_(request) {}

    std::string_view actor_type() const { return detail::view(quark_request_actor_type(request_.get())); }
    std::string_view actor_id() const { return detail::view(quark_request_actor_id(request_.get())); }
    std::string_view method() const { return detail::view(quark_request_method_name(request_.get())); }
    std::string_view message_id() const { return detail::view(quark_request_message_id(request_.get())); }
    std::string_view correlation_id() const { return detail::view(quark_request_correlation_id(request_.get())); }
    std::string_view traceparent() const { return detail::view(quark_request_traceparent(request_.get())); }
    std::string_view tracestate() const { return detail::view(quark_request_tracestate(request_.get())); }
    /// The id of the silo or client that sent the request.
    std::string_view caller() const { return detail::view(quark_request_caller(request_.get())); }
    /// The silo that has received it, for calls and queries.
    OwnSilo silo() const;
    BytesView payload() const { return quark_request_payload(request_.get()); }
    /// The first value of a key in the metadata that the caller has sent; see Context::with_metadata().
    std::optional<std::string_view> metadata(const std::string &key) const {
        const char *const value = quark_request_metadata(request_.get(), key.c_str());
        return value == nullptr ? std::nullopt : std::optional<std::string_view>(value);
    }
    /// When the request was made, by its sender's clock.
    std::chrono::time_point<std::chrono::system_clock, std::chrono::milliseconds> timestamp() const {
        return decltype(timestamp())(std::chrono::milliseconds(quark_request_timestamp(request_.get())));
    }
    /// The time until the caller's deadline.
    std::chrono::milliseconds time_left() const {
        return std::chrono::milliseconds(quark_request_deadline_ms_left(request_.get()));
    }
    /// The version of the view that the sender used to choose this silo.
    std::uint64_t view_version() const { return quark_request_view_version(request_.get()); }
    /// True if the caller no longer waits: it cancelled the call, the deadline passed, or the link broke.
    bool is_abandoned() const { return quark_request_is_abandoned(request_.get()); }
    bool is_one_way() const { return quark_request_is_one_way(request_.get()); }

    /// Sends a reply. Consumes the request, whatever the result.
    Result<void> try_reply(BytesView payload) {
        Result<void> replied = detail::said(quark_request_reply(request_.release(), payload.get()));
        span_.end_with(replied);
        return replied;
    }
    /// Fails the request with a message, which ends at its first NUL. Consumes the request, whatever the result.
    Result<void> try_fail(std::string_view message) { return try_fail(Error(QUARK_HANDLER_FAILED, std::string(message))); }
    /// The same with the message of an error, and with its code if Error::of_handler() has created it.
    Result<void> try_fail(const Error &error) {
        span_.end(&error);
        const bool has_own_code = error.handler_code() != 0 && error.get() == nullptr;
        return detail::said(has_own_code ? quark_request_fail_with(request_.release(), error.handler_code(), error.what())
                                         : quark_request_fail(request_.release(), error.what()));
    }
    /// Sends a part of the answer, before the reply. Blocks if the caller falls behind. See quark_request_send_part.
    Result<void> try_send_part(BytesView part) {
        return detail::checked([&](auto **error) { return quark_request_send_part(request_.get(), part.get(), error); });
    }
    /// True until the request has been answered.
    explicit operator bool() const noexcept { return request_ != nullptr; }

#if QUARK_HPP_EXCEPTIONS
    void reply(BytesView payload) { try_reply(payload).value(); }
    void send_part(BytesView part) { try_send_part(part).value(); }
    void fail(std::string_view message) { try_fail(message).value(); }
    void fail(const Error &error) { try_fail(error).value(); }
#endif

private:
    friend class Config;

    /// Runs a handler in the span of the request.
    template <class F>
    void handle(F &&handler) {
        if (detail::tracer() == nullptr) return handler();
        detail::OpenSpan span({true, actor_type(), method(), traceparent(), tracestate()});
        detail::OpenSpan *const kept = &(span_ = std::move(span));
        // The handler may move the request away, with the span.
        kept->run(handler);
    }

    detail::Handle<quark_request_t, quark_request_free> request_;
    detail::OpenSpan span_;
};

}  // namespace quark

#endif
