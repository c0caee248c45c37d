/// @file
/// Typed calls to actors. A part of quark_actors.hpp.
#ifndef QUARK_ACTORS_ACTOR_REF_HPP
#define QUARK_ACTORS_ACTOR_REF_HPP

#include <functional>

#include "methods.hpp"

namespace quark {

/// Calls the methods of one actor, wherever it lives: `ActorRef<Cart>(silo, "ann").call(&Cart::add, "apple", 3)`. Keeps a
/// pointer to the silo or client, which must outlive this object and must not be moved.
template <class A>
class ActorRef {
public:
    template <class C>
    ActorRef(const Caller<C> &caller, std::string_view id, Timeout timeout = {})
        : id_(id), timeout_(timeout), caller_(&caller), call_(call_now<C>), parts_(call_parts<C>), send_(send<C>), notify_(notify<C>) {}

    /// Returns a copy whose calls take effect once, however often they are made with this key; see quark_silo_call_with_key.
    ActorRef idempotency_key(std::string_view key) const {
        ActorRef copy = retry();
        copy.key_.text = key;
        return copy;
    }
    /// The same with a new key for each call, so that Quark can repeat it after a crash. A given key stays.
    ActorRef retry() const {
        ActorRef copy = *this;
        copy.key_.is_wanted = true;
        return copy;
    }

    /// Calls a method and waits for its result. In the program's event loop, use then().
    template <class M, class... Given>
    auto try_call(M method, Given &&...arguments) const -> Result<typename detail::SignatureOf<M>::Value> {
        Result<std::string_view> name = detail::name_of<A>(method);
        if (!name) return name.error();
        Result<std::string> encoded = encode(method, std::forward<Given>(arguments)...);
        if (!encoded) return encoded.error();
        return decode<typename detail::SignatureOf<M>::Value>(call_(caller_, key_, id_, *name, *encoded, timeout_));
    }

    /// Calls a method and passes its result to a callable `void(Result<T>)`, which must not throw. Never blocks. The callable
    /// runs where that of Caller::call_then() would, and may outlive this object.
    template <class F, class M, class... Given>
    void then(F function, M method, Given &&...arguments) const {
        using Value = typename detail::SignatureOf<M>::Value;
        auto end = [function = std::move(function)](Result<Bytes> reply) mutable { function(decode<Value>(reply)); };
        Result<std::string_view> name = detail::name_of<A>(method);
        if (!name) return end(name.error());
        Result<std::string> encoded = encode(method, std::forward<Given>(arguments)...);
        if (!encoded) return end(encoded.error());
        // std::function requires a copyable callable.
        auto shared = std::make_shared<decltype(end)>(std::move(end));
        send_(caller_, key_, id_, *name, *encoded, timeout_, [shared](Result<Bytes> reply) { (*shared)(std::move(reply)); });
    }

    /// Calls a method that answers in parts, and passes each to a callable `void(T)` or `bool(T)`, which returns false
    /// to stop reading. Blocks until the end.
    template <class F, class M, class... Given>
    Result<void> try_for_each(F function, M method, Given &&...arguments) const {
        using Part = typename detail::SignatureOf<M>::Part;
        static_assert(!std::is_void_v<Part>, "the method takes no quark::PartSender");
        if (key_.is_wanted) return key_.unusable("an answer in parts");
        Result<std::string_view> name = detail::name_of<A>(method);
        if (!name) return name.error();
        Result<std::string> encoded = encode(method, std::forward<Given>(arguments)...);
        if (!encoded) return encoded.error();
        Result<Parts> parts = parts_(caller_, id_, *name, *encoded, timeout_);
        if (!parts) return parts.error();
        while (true) {
            Result<std::optional<Bytes>> next = parts->try_next();
            if (!next) return next.error();
            if (!*next) return {};
            Part part{};
            if (Result<void> read = A::EncodingType::decode((*next)->view(), part); !read) return read;
            if constexpr (std::is_void_v<std::invoke_result_t<F &, Part>>) {
                function(std::move(part));
            } else {
                if (!function(std::move(part))) return {};
            }
        }
    }

    /// Calls a method without waiting for it to finish. Blocks until the request is on its way; later failures are not
    /// reported. In the program's event loop, use then().
    template <class M, class... Given>
    Result<void> try_notify(M method, Given &&...arguments) const {
        if (key_.is_wanted) return key_.unusable("a one-way call");
        Result<std::string_view> name = detail::name_of<A>(method);
        if (!name) return name.error();
        Result<std::string> encoded = encode(method, std::forward<Given>(arguments)...);
        if (!encoded) return encoded.error();
        return notify_(caller_, id_, *name, *encoded, timeout_);
    }

#if QUARK_HPP_EXCEPTIONS
    template <class M, class... Given>
    auto call(M method, Given &&...arguments) const {
        return try_call(method, std::forward<Given>(arguments)...).value();
    }
    template <class M, class... Given>
    void notify(M method, Given &&...arguments) const { try_notify(method, std::forward<Given>(arguments)...).value(); }
#endif

#if QUARK_HPP_COROUTINES
    /// Calls a method in a coroutine: `Result<int> total = co_await cart.async(&Cart::add, "apple", 3);`. After
    /// resuming, the coroutine's calls still inherit the deadline and trace of the request that it handles.
    template <class M, class... Given>
    auto async(M method, Given &&...arguments) const {
        using Value = typename detail::SignatureOf<M>::Value;
        struct Awaiter {
            std::function<void(std::function<void(Result<Value>)>)> begin;
            std::optional<Result<Value>> result;

            bool await_ready() const noexcept { return false; }
            void await_suspend(std::coroutine_handle<> coroutine) {
                // The coroutine, and this object with it, may be gone when `call` returns.
                const auto call = std::move(begin);
                call([this, coroutine, context = std::make_shared<Context>(Context::current())](Result<Value> got) {
                    result.emplace(std::move(got));
                    context->run([&] { coroutine.resume(); });
                });
            }
            Result<Value> await_resume() { return *std::move(result); }
        };
        return Awaiter{[=, *this](std::function<void(Result<Value>)> end) { then(std::move(end), method, arguments...); }, {}};
    }
#endif

private:
    using End = std::function<void(Result<Bytes>)>;

    /// Keeps the call that follows from fallback handlers.
    struct ToActor {
        ToActor() noexcept { quark_mark_call_to_actor(true); }
        ToActor(const ToActor &) = delete;
        ~ToActor() { quark_mark_call_to_actor(false); }
    };

    struct Key {
        bool is_wanted = false;
        /// Without a value, Quark makes the key.
        std::optional<std::string> text;

        Error unusable(const std::string &kind) const {
            const std::string why = kind + " cannot be repeated, because nothing is remembered of it";
            return text ? detail::invalid("idempotency_key", '"' + *text + '"', why) : detail::invalid("retry", "true", why);
        }
    };

    /// A call has no shape, because it names no encoding, and so a handler of bytes would get that.
    template <class M, class... Given>
    static Result<std::string> encode(M method, Given &&...arguments) {
        Result<std::string> encoded = detail::encode_call<A>(method, std::forward<Given>(arguments)...);
        if (!encoded || !detail::Shapes<typename A::EncodingType>::are_used) return encoded;
        return std::string(detail::Shaped::of(*encoded).data);
    }

    template <class Value>
    static Result<Value> decode(const Result<Bytes> &reply) {
        if (!reply) return reply.error();
        if constexpr (std::is_void_v<Value>) {
            return {};
        } else {
            Value value{};
            if (Result<void> read = A::EncodingType::decode(reply->view(), value); !read) {
                return Error(QUARK_PROTOCOL, std::string(A::type_name) + ": the result is not what is expected: " + read.error().message());
            }
            return value;
        }
    }

    template <class C>
    static Result<Bytes> call_now(const void *caller, const Key &key, const std::string &id, std::string_view method, BytesView payload, Timeout timeout) {
        const auto &own = *static_cast<const Caller<C> *>(caller);
        const ToActor marked;
        return key.is_wanted ? own.try_call_with_key(key.text, A::type_name, id, method, payload, timeout)
                             : own.try_call(A::type_name, id, method, payload, timeout);
    }
    template <class C>
    static Result<Parts> call_parts(const void *caller, const std::string &id, std::string_view method, BytesView payload, Timeout timeout) {
        const ToActor marked;
        return static_cast<const Caller<C> *>(caller)->try_call_parts(A::type_name, id, method, payload, timeout);
    }
    template <class C>
    static void send(const void *caller, const Key &key, const std::string &id, std::string_view method, BytesView payload, Timeout timeout, End end) {
        const auto &own = *static_cast<const Caller<C> *>(caller);
        const ToActor marked;
        key.is_wanted ? own.call_with_key_then(key.text, A::type_name, id, method, payload, timeout, std::move(end))
                      : own.call_then(A::type_name, id, method, payload, timeout, std::move(end));
    }
    template <class C>
    static Result<void> notify(const void *caller, const std::string &id, std::string_view method, BytesView payload, Timeout timeout) {
        const ToActor marked;
        return static_cast<const Caller<C> *>(caller)->try_notify(A::type_name, id, method, payload, timeout);
    }

    std::string id_;
    Timeout timeout_;
    Key key_;
    const void *caller_;
    Result<Bytes> (*call_)(const void *, const Key &, const std::string &, std::string_view, BytesView, Timeout);
    Result<Parts> (*parts_)(const void *, const std::string &, std::string_view, BytesView, Timeout);
    void (*send_)(const void *, const Key &, const std::string &, std::string_view, BytesView, Timeout, End);
    Result<void> (*notify_)(const void *, const std::string &, std::string_view, BytesView, Timeout);
};

}  // namespace quark

#endif
