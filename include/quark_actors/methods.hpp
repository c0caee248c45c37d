/// @file
/// Describes the methods of actor classes, and the encoding of plain bytes. A part of quark_actors.hpp.
#ifndef QUARK_ACTORS_METHODS_HPP
#define QUARK_ACTORS_METHODS_HPP

#include <array>
#include <limits>
#include <tuple>

#include "shapes.hpp"

#if defined(__cpp_impl_coroutine) && __has_include(<coroutine>)
#include <coroutine>
#define QUARK_HPP_COROUTINES 1
#else
#define QUARK_HPP_COROUTINES 0
#endif

namespace quark {

/// The state type of stateless actors.
struct NoState {};

/// An encoding of plain bytes: methods take at most one std::string and return one or nothing.
///
/// Every encoding provides these members. `decode_arguments` gets the parameter names given to quark::method().
/// A constant `nothing`, if there is one, is the reply of methods that return void.
struct Raw {
    static constexpr const char *name = "raw";
    /// The fields of a stored state that this program does not know.
    struct Rest {};

    static Result<std::string> encode(const std::string &value) { return value; }
    static Result<std::string> encode_state(const std::string &state, const Rest &) { return state; }
    static Result<std::string> encode_state(const NoState &, const Rest &) { return std::string(); }
    static Result<void> decode(BytesView bytes, std::string &value) { return value = bytes.str(), Result<void>(); }
    static Result<void> decode_state(BytesView bytes, std::string &state, Rest &) { return decode(bytes, state); }
    static Result<void> decode_state(BytesView, NoState &, Rest &) { return {}; }
    static Result<std::string> encode_arguments(const std::tuple<> &) { return std::string(); }
    static Result<std::string> encode_arguments(const std::tuple<std::string> &given) { return std::get<0>(given); }
    static Result<void> decode_arguments(BytesView, std::tuple<> &, const std::string_view *, std::size_t) { return {}; }
    static Result<void> decode_arguments(BytesView bytes, std::tuple<std::string> &taken, const std::string_view *, std::size_t) {
        return decode(bytes, std::get<0>(taken));
    }
};

template <class A>
class Beside;

namespace detail {

template <class T>
struct IsBeside : std::false_type {};
template <class A>
struct IsBeside<Beside<A>> : std::true_type {};

template <class F>
struct TakesBeside : std::false_type {};
template <class R, class First, class... P>
struct TakesBeside<R (*)(First, P...)> : IsBeside<std::decay_t<First>> {};
template <class R, class... P>
struct TakesBeside<R (*)(P...) noexcept> : TakesBeside<R (*)(P...)> {};

}  // namespace detail

/// A method of an actor class, with the names of its parameters if they are known.
template <class F, std::size_t Names>
struct Method {
    std::string_view name;
    F function;
    std::array<std::string_view, Names> parameters;
    bool is_interleaved;
    bool is_job = false;
};

/// Describes a method: `quark::method("add", &Cart::add)`. If the parameter names are listed, callers in other
/// languages can pass arguments by name: `quark::method("add", &Cart::add, "item", "quantity")`. Only the actor's own
/// timers, reminders and messages call a method whose name begins with `_`.
template <class F, class... Names>
constexpr Method<F, sizeof...(Names)> method(std::string_view name, F function, Names... parameters) {
    static_assert(!detail::TakesBeside<F>::value, "a method that takes a quark::Beside is listed with quark::interleaved()");
    return {name, function, {std::string_view(parameters)...}, false};
}

/// Describes a static method that runs concurrently with the actor's other methods. Its first parameter is a
/// `const State &` for the last stored state, or a `quark::Beside<Cart>`, with which it can also take turns.
template <class F, class... Names>
constexpr Method<F, sizeof...(Names)> interleaved(std::string_view name, F function, Names... parameters) {
    static_assert(!std::is_member_function_pointer_v<F>,
                  "an interleaved method must be static, and take a `const State &` or a quark::Beside first");
    return {name, function, {std::string_view(parameters)...}, true};
}

/// Describes a job: a static method that takes a `quark::Beside<Cart>` first. It is started with enqueue(), and begins again
/// after a crash, a move or a failure; see quark_config_set_actor_job.
template <class F, class... Names>
constexpr Method<F, sizeof...(Names)> job(std::string_view name, F function, Names... parameters) {
    static_assert(detail::TakesBeside<F>::value, "a job must be static, and take a quark::Beside first");
    return {name, function, {std::string_view(parameters)...}, true, true};
}

/// The list of methods that a class returns from its static function `methods()`.
template <class... Methods>
constexpr std::tuple<Methods...> methods(Methods... listed) { return {listed...}; }

/// Sends the parts of an answer. An interleaved method takes a PartSender after the state and returns nothing:
/// `static void ask(const History &, quark::PartSender<std::string> parts, std::string text)`.
template <class T>
class PartSender {
public:
    using Encode = Result<std::string> (*)(const T &);
    PartSender(const quark_request_t *request, Encode encode, std::optional<Error> *problem) noexcept
        : request_(request), encode_(encode), problem_(problem) {}

    /// Sends a part. Blocks if the caller falls behind. Fails with QUARK_CANCELLED if the caller has stopped reading.
    /// If the last part of an answer could not be sent, the call fails with that error.
    Result<void> try_send(const T &part) const {
        Result<void> sent = send_encoded(encode_(part));
        problem_->reset();
        if (!sent) *problem_ = sent.error();
        return sent;
    }
#if QUARK_HPP_EXCEPTIONS
    void send(const T &part) const { try_send(part).value(); }
#endif

private:
    Result<void> send_encoded(const Result<std::string> &part) const {
        if (!part) return part.error();
        return detail::checked([&](auto **error) { return quark_request_send_part(request_, BytesView(*part).get(), error); });
    }

    const quark_request_t *request_;
    Encode encode_;
    /// Set if the latest part could not be sent; the call then fails with this error.
    std::optional<Error> *problem_;
};

template <class T>
class Reply;
#if QUARK_HPP_COROUTINES
template <class T>
class Task;
#endif

namespace detail {

template <class T>
struct Plain { using type = T; };
template <class T>
struct Plain<Result<T>> { using type = T; };
#if QUARK_HPP_COROUTINES
template <class T>
struct Plain<Task<T>> { using type = T; };
#endif

/// The result and parameters of a method as its callers see them.
template <class R, bool Const, class... P>
struct Signature {
    using Returned = R;
    using Value = typename Plain<R>::type;
    using Parameters = std::tuple<std::decay_t<P>...>;
    using Part = void;
    static constexpr bool is_const = Const, answers_later = false;
};
template <bool Const, class T, class... P>
struct Signature<void, Const, Reply<T>, P...> {
    using Returned = void;
    using Value = T;
    using Parameters = std::tuple<std::decay_t<P>...>;
    static constexpr bool is_const = Const, answers_later = true;
};

template <class F>
struct SignatureOf;
template <class R, class A, class... P>
struct SignatureOf<R (A::*)(P...)> : Signature<R, false, P...> {};
template <class R, class A, class... P>
struct SignatureOf<R (A::*)(P...) const> : Signature<R, true, P...> {};
template <class R, class A, class... P>
struct SignatureOf<R (A::*)(P...) noexcept> : Signature<R, false, P...> {};
template <class R, class A, class... P>
struct SignatureOf<R (A::*)(P...) const noexcept> : Signature<R, true, P...> {};
/// Static methods get the state first.
template <class R, class State, class... P>
struct SignatureOf<R (*)(State, P...)> : Signature<R, true, P...> {};
template <class R, class State, class T, class... P>
struct SignatureOf<R (*)(State, PartSender<T>, P...)> : Signature<R, true, P...> {
    using Part = T;
};
template <class R, class... P>
struct SignatureOf<R (*)(P...) noexcept> : SignatureOf<R (*)(P...)> {};

/// The reply of a method that returns void.
template <class Encoding, class = void>
struct Nothing {
    static constexpr const char *reply = "";
};
template <class Encoding>
struct Nothing<Encoding, std::void_t<decltype(Encoding::nothing)>> {
    static constexpr const char *reply = Encoding::nothing;
};

/// True for a tuple of parameters that a call may leave out.
template <class Parameters>
struct AllOptional : std::is_same<Parameters, std::tuple<>> {};
template <class First, class... Others>
struct AllOptional<std::tuple<std::optional<First>, Others...>> : AllOptional<std::tuple<Others...>> {};

/// Returns the name under which A::methods() lists a method.
template <class A, class M>
Result<std::string_view> name_of(M method) {
    std::string_view name;
    int count = 0;
    const auto compare = [&](const auto &listed) {
        if constexpr (std::is_same_v<M, std::decay_t<decltype(listed.function)>>) {
            if (listed.function == method) name = listed.name, ++count;
        }
    };
    std::apply([&](const auto &...listed) { (compare(listed), ...); }, A::methods());
    if (count == 1) return name;
    // Linkers may give functions with the same code one address.
    const char *const problem = count == 0 ? "::methods() does not list this method" : "::methods() lists several methods with this address";
    return Error(QUARK_INVALID_ARGUMENT, std::string(A::type_name) + problem);
}

template <class T>
struct WithoutOptional { using type = T; };
template <class T>
struct WithoutOptional<std::optional<T>> { using type = T; };

/// Returns an error for a number that would change on its way into an integer parameter.
template <class Parameter, class Given>
Result<void> check_fits([[maybe_unused]] std::size_t position, [[maybe_unused]] const Given &given) {
    using To = typename WithoutOptional<Parameter>::type;
    if constexpr (!std::is_same_v<Given, typename WithoutOptional<Given>::type>) {
        if (given) return check_fits<To>(position, *given);
    } else if constexpr (std::is_integral_v<To> && !std::is_same_v<To, bool> && std::is_arithmetic_v<Given> && !std::is_same_v<To, Given>) {
        bool fits = true;
        if constexpr (std::is_floating_point_v<Given>) {
            // Both bounds are powers of two, which a float holds exactly.
            const Given beyond = static_cast<Given>(std::numeric_limits<To>::max() / 2 + 1) * 2;
            fits = given >= static_cast<Given>(std::numeric_limits<To>::min()) && given < beyond;
        }
        if (!fits || static_cast<Given>(static_cast<To>(given)) != given || (static_cast<To>(given) > To()) != (given > Given())) {
            const std::string bits = std::to_string(sizeof(To) * 8) + (std::is_signed_v<To> ? "" : " unsigned");
            return invalid("argument " + std::to_string(position + 1), std::to_string(given), "must fit an integer of " + bits + " bits");
        }
    }
    return {};
}

template <class Parameters, std::size_t... Position, class... Given>
Result<void> check_all_fit(std::index_sequence<Position...>, const Given &...given) {
    Result<void> checked;
    static_cast<void>(((checked = check_fits<std::tuple_element_t<Position, Parameters>>(Position, given)).has_value() && ...));
    return checked;
}

/// Lets an encoding name the places of the sets within a parameter; see quark_config_set_actor_unordered.
template <class Encoding>
struct SetPlaces {
    template <class Parameter>
    static std::vector<std::string> within(const std::string &) { return {}; }
};

/// Encodes the arguments for a method of A, with the names that A::methods() lists for them.
template <class A, class M, class... Given>
Result<std::string> encode_call(M method, Given &&...arguments) {
    using Encoding = typename A::EncodingType;
    using Parameters = typename SignatureOf<M>::Parameters;
    // Without arguments, a raw method gets the empty payload.
    constexpr bool needs_none = AllOptional<Parameters>::value || std::is_same_v<Encoding, Raw>;
    if constexpr (sizeof...(Given) > 0 && sizeof...(Given) < std::tuple_size_v<Parameters>) {
        using Next = std::tuple_element_t<sizeof...(Given), Parameters>;
        static_assert(AllOptional<std::tuple<Next>>::value, "the method takes other arguments");
        return encode_call<A>(method, std::forward<Given>(arguments)..., Next());
    } else {
        static_assert(sizeof...(Given) == 0 ? needs_none : std::is_constructible_v<Parameters, Given...>, "the method takes other arguments");
        if constexpr (sizeof...(Given) > 0 && sizeof...(Given) == std::tuple_size_v<Parameters>) {
            if (Result<void> fit = check_all_fit<Parameters>(std::index_sequence_for<Given...>(), arguments...); !fit) return fit.error();
        }
        std::array<std::string_view, std::tuple_size_v<Parameters>> names;
        std::size_t known = 0;
        const auto take_names = [&](const auto &listed) {
            if constexpr (std::is_same_v<M, std::decay_t<decltype(listed.function)>>) {
                for (const std::string_view name : listed.parameters) {
                    if (listed.function == method && known < names.size()) names[known++] = name;
                }
            }
        };
        std::apply([&](const auto &...listed) { (take_names(listed), ...); }, A::methods());
        return Shapes<Encoding>::encode_arguments(Parameters(std::forward<Given>(arguments)...), names.data(), known);
    }
}

}  // namespace detail

}  // namespace quark

#endif
