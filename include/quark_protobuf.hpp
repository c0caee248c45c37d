/// @file
/// Services with the messages that stock `protoc --cpp_out` generates. Optional: only programs that include it need libprotobuf.
///
/// The service's full name is the actor type, and the message is the payload, as in `quark.grpc` of Python. So each calls the
/// other. Names and types are checked against the .proto, whose generated code must be linked, without `LITE_RUNTIME`.
#ifndef QUARK_PROTOBUF_HPP
#define QUARK_PROTOBUF_HPP

#include <google/protobuf/descriptor.h>
#include <google/protobuf/message.h>

#include <random>

#include "quark.hpp"

namespace quark::protobuf {

/// @cond
namespace detail {

inline const google::protobuf::ServiceDescriptor *find(const std::string &service) {
    return google::protobuf::DescriptorPool::generated_pool()->FindServiceByName(service);
}

/// Checks that the .proto has a method with these types.
template <class In, class Out>
Result<void> check(const std::string &service, const google::protobuf::ServiceDescriptor *found, const std::string &name, bool streams) {
    if (found == nullptr) return quark::detail::invalid("service", '"' + service + '"', "is in no .proto of this program; give its full name");
    const google::protobuf::MethodDescriptor *const method = found->FindMethodByName(name);
    const auto refuse = [&](const std::string &why) { return quark::detail::invalid("method", '"' + name + '"', why); };
    if (method == nullptr) return refuse("is no method of " + service);
    if (method->client_streaming()) return refuse("Quark has no streams from the client");
    if (method->server_streaming() != streams) return refuse(streams ? "has one reply, and no stream" : "has a stream, and no single reply");
    if (method->input_type() == In::descriptor() && method->output_type() == Out::descriptor()) return {};
    return refuse("takes " + std::string(method->input_type()->full_name()) + " and returns " + std::string(method->output_type()->full_name()));
}

inline bool parse(BytesView bytes, google::protobuf::Message &message) {
    return bytes.size() <= INT32_MAX && message.ParseFromArray(bytes.data(), static_cast<int>(bytes.size()));
}

template <class Out>
Result<Out> reply_of(BytesView bytes) {
    Out reply;
    if (!parse(bytes, reply)) return Error(QUARK_PROTOCOL, "the reply is no " + std::string(Out::descriptor()->full_name()));
    return reply;
}

}  // namespace detail
/// @endcond

/// Sends the messages of a method that streams.
template <class Out>
class Writer {
public:
    explicit Writer(Request &request) noexcept : request_(request) {}

    /// Blocks if the caller falls behind. Fails with QUARK_CANCELLED once the caller has left.
    Result<void> try_write(const Out &message) { return request_.try_send_part(message.SerializeAsString()); }
#if QUARK_HPP_EXCEPTIONS
    void write(const Out &message) { try_write(message).value(); }
#endif

private:
    Request &request_;
};

/// The methods of a service, which become one handler. A method fails with a status by returning or throwing Error::of_handler().
/// One that is not added answers QUARK_CODE_UNIMPLEMENTED.
class Service {
public:
    /// Takes the full name, such as "shop.Carts".
    explicit Service(std::string name) : name_(std::move(name)) {}

    /// Adds a callable `(const In &, Request &)` that returns an `Out` or a `Result<Out>`.
    template <class In, class Out, class F>
    Service &method(const std::string &name, F function) {
        return add<In, Out>(name, false, [function = std::move(function)](const In &message, Request &request) mutable -> Result<std::string> {
            const Result<Out> reply = function(message, request);
            if (!reply) return reply.error();
            return reply->SerializeAsString();
        });
    }

    /// Adds a callable `(const In &, Request &, Writer<Out> &)` that returns nothing or a `Result<void>`. That ends the stream.
    template <class In, class Out, class F>
    Service &stream(const std::string &name, F function) {
        return add<In, Out>(name, true, [function = std::move(function)](const In &message, Request &request) mutable -> Result<std::string> {
            Writer<Out> writer(request);
            if constexpr (std::is_void_v<decltype(function(message, request, writer))>) {
                function(message, request, writer);
            } else if (const Result<void> ended = function(message, request, writer); !ended) {
                return ended.error();
            }
            return std::string();
        });
    }

    /// Makes it a handler of a silo. Fails if a method was added twice, or differs from its .proto.
    Result<void> try_add_to(Config &config) const {
        if (!problem_) return problem_;
        config.handler_for(name_, [methods = methods_](Request &request) -> Result<std::string> {
            const auto found = methods.find(request.method());
            if (found == methods.end()) return Error::of_handler(QUARK_CODE_UNIMPLEMENTED, "Method not found!");
            return found->second(request);
        });
        return {};
    }
#if QUARK_HPP_EXCEPTIONS
    void add_to(Config &config) const { try_add_to(config).value(); }
#endif

private:
    template <class In, class Out, class F>
    Service &add(const std::string &name, bool streams, F function) {
        if (problem_) problem_ = detail::check<In, Out>(name_, detail::find(name_), name, streams);
        const auto handle = [function = std::make_shared<F>(std::move(function))](Request &request) -> Result<std::string> {
            In message;
            if (!detail::parse(request.payload(), message)) return Error::of_handler(QUARK_CODE_INTERNAL, "Exception deserializing request!");
            return (*function)(message, request);
        };
        if (!methods_.emplace(name, handle).second && problem_) problem_ = quark::detail::invalid("method", '"' + name + '"', "is added twice");
        return *this;
    }

    std::string name_;
    std::map<std::string, std::function<Result<std::string>(Request &)>, std::less<>> methods_;
    /// The first mistake.
    Result<void> problem_;
};

/// The messages of a method that streams. Destroying it tells the server that the caller has left.
template <class Out>
class Reader {
public:
    explicit Reader(Parts parts) noexcept : parts_(std::move(parts)) {}

    /// Waits for the next message; no value after the last one.
    Result<std::optional<Out>> try_next() {
        const Result<std::optional<Bytes>> part = parts_.try_next();
        if (!part) return part.error();
        if (!*part) return std::optional<Out>();
        Result<Out> message = detail::reply_of<Out>(**part);
        if (!message) return message.error();
        return std::optional<Out>(*std::move(message));
    }
#if QUARK_HPP_EXCEPTIONS
    std::optional<Out> next() { return try_next().value(); }
#endif

private:
    Parts parts_;
};

/// Calls with the same id go to the same silo. Without one, calls are spread over all silos of the service.
using Id = std::optional<std::string_view>;

/// Calls a service through a Silo or a Client, which must outlive it. The status of an error is its Error::handler_code().
template <class Through>
class Stub {
public:
    /// Takes the full name, such as "shop.Carts".
    Stub(const Through &through, std::string service) : through_(through), service_(std::move(service)), found_(detail::find(service_)) {}
    Stub(const Through &&, std::string) = delete;

    /// Calls a method, and waits for its reply.
    template <class Out, class In>
    Result<Out> try_call(const std::string &method, const In &message, Id id = {}, Timeout timeout = {}) const {
        if (const Result<void> fits = detail::check<In, Out>(service_, found_, method, false); !fits) return fits.error();
        const Result<Bytes> reply = through_.try_call(service_, id_or_any(id), method, message.SerializeAsString(), timeout);
        if (!reply) return reply.error();
        return detail::reply_of<Out>(*reply);
    }

    /// Calls a method that streams. The timeout applies to the first message.
    template <class Out, class In>
    Result<Reader<Out>> try_stream(const std::string &method, const In &message, Id id = {}, Timeout timeout = {}) const {
        if (const Result<void> fits = detail::check<In, Out>(service_, found_, method, true); !fits) return fits.error();
        Result<Parts> parts = through_.try_call_parts(service_, id_or_any(id), method, message.SerializeAsString(), timeout);
        if (!parts) return parts.error();
        return Reader<Out>(*std::move(parts));
    }

#if QUARK_HPP_EXCEPTIONS
    template <class Out, class In>
    Out call(const std::string &method, const In &message, Id id = {}, Timeout timeout = {}) const {
        return try_call<Out>(method, message, id, timeout).value();
    }
    template <class Out, class In>
    Reader<Out> stream(const std::string &method, const In &message, Id id = {}, Timeout timeout = {}) const {
        return try_stream<Out>(method, message, id, timeout).value();
    }
#endif

private:
    static std::string id_or_any(Id id) {
        static std::atomic<std::uint64_t> next{std::random_device()()};
        return id ? std::string(*id) : std::to_string(next++);
    }

    const Through &through_;
    std::string service_;
    const google::protobuf::ServiceDescriptor *found_;
};

}  // namespace quark::protobuf

#endif
