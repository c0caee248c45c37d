/// @file
/// Runs the objects of an actor class: their turns and their interleaved methods. A part of quark_actors.hpp.
#ifndef QUARK_ACTORS_RUNNING_HPP
#define QUARK_ACTORS_RUNNING_HPP

#include <functional>

#include "messages.hpp"
#include "reply.hpp"

namespace quark {

struct Json;

/// The first parameter of an interleaved method or a job of class A: the actor's id, its state, and a way to take turns. Valid
/// until the method returns.
template <class A>
class Beside {
public:
    /// The actor's id.
    std::string_view id() const noexcept { return detail::view(quark_turn_actor_id(turn_)); }
    /// The state as it was stored when the method began.
    const auto &state() const noexcept { return *static_cast<const typename A::StateType *>(state_); }
    /// The silo that runs the method.
    const OwnSilo &own_silo() const noexcept { return *silo_; }

    /// The job, its step or the call with a key for which the method runs. While several steps run, a thread that one of them has
    /// started needs its Context; otherwise this throws or, without exceptions, has an empty id.
    Operation operation() const {
        Operation found = steps_->with_turn(turn_, [](const quark_turn_t *turn) { return Operation(turn); });
#if QUARK_HPP_EXCEPTIONS
        if (found.id().empty()) throw Error(QUARK_INVALID_ARGUMENT, "operation(): several steps run; give this thread the quark::Context of its own");
#endif
        return found;
    }
    /// True while the code of a job only repeats what an earlier run has done, on its way to a stored step. It then need not log.
    bool is_replaying() const noexcept { return quark_turn_is_replaying(detail::RunningStep::within(turn_)); }
    /// True if this run of a job was cancelled. It gets no more turns, its calls fail, and it should return soon. Also true in a
    /// step whose timeout has passed. While several steps run, a thread that one of them has started without its Context sees that only
    /// once it holds for all.
    bool is_cancelled() const noexcept { return steps_->is_cancelled(turn_); }
    /// See quark_turn_was_interrupted.
    bool was_interrupted() const noexcept { return quark_turn_was_interrupted(turn_); }
    /// Returns an entry of the context with which the job was started, or which it has inherited.
    std::optional<std::string> start_context(const std::string &name) const {
        quark_bytes_view_t text{};
        quark_turn_start_context(turn_, name.c_str(), &text);
        return text.data == nullptr ? std::nullopt : std::optional(BytesView(text).str());
    }

    /// Keeps a value as the job's progress, which anybody can read; see quark_turn_report. Any thread may call it. Needs quark_json.hpp.
    template <class T, class Encoding = Json>
    Result<void> try_report(const T &value) const {
        const Result<std::string> json = Encoding::encode(value);
        if (!json) return Error(QUARK_INVALID_ARGUMENT, "the progress cannot be encoded: " + json.error().message());
        return detail::checked([&](auto **error) { return quark_turn_report(turn_, BytesView(*json).get(), error); });
    }
    /// Returns the value that this run of the job, or an earlier one, has reported last.
    template <class T, class Encoding = Json>
    Result<std::optional<T>> try_progress() const {
        quark_bytes_t *const json = quark_turn_progress(turn_);
        if (json == nullptr) return std::optional<T>();
        T value{};
        const Result<void> read = Encoding::decode(Bytes(json).view(), value);
        if (!read) return Error(QUARK_INVALID_ARGUMENT, "the progress does not fit its type: " + read.error().message());
        return std::optional<T>(std::move(value));
    }
#if QUARK_HPP_EXCEPTIONS
    template <class T>
    void report(const T &value) const { try_report(value).value(); }
    template <class T>
    std::optional<T> progress() const { return try_progress<T>().value(); }
#endif

    /// Waits for a turn, wherever the actor is now, and runs a member function in it, or a callable that takes an `A &`:
    /// `beside.in_turn(&Cart::add, "ribbon", 1)`. Returns its result when the state is stored. It refuses and fails as methods
    /// do, and may run on another thread. See quark_turn_ask.
    template <class F, class... Given>
    auto try_in_turn(F &&function, Given &&...arguments) const {
        const auto call = [&](A &actor) { return std::invoke(function, actor, std::forward<Given>(arguments)...); };
        return detail::ActorFunctions<A>::ask(*actor_, turn_, call, false);
    }
    /// The same for the last turn of a job. Once that is stored, the job never begins again.
    template <class F, class... Given>
    auto try_in_last_turn(F &&function, Given &&...arguments) const {
        const auto call = [&](A &actor) { return std::invoke(function, actor, std::forward<Given>(arguments)...); };
        return detail::ActorFunctions<A>::ask(*actor_, turn_, call, true);
    }
#if QUARK_HPP_EXCEPTIONS
    template <class F, class... Given>
    auto in_turn(F &&function, Given &&...arguments) const {
        return try_in_turn(std::forward<F>(function), std::forward<Given>(arguments)...).value();
    }
    template <class F, class... Given>
    auto in_last_turn(F &&function, Given &&...arguments) const {
        return try_in_last_turn(std::forward<F>(function), std::forward<Given>(arguments)...).value();
    }
#endif

private:
    friend struct detail::ActorFunctions<A>;
    friend struct detail::RunningTurn;

    Beside(A &actor, const OwnSilo &silo, quark_turn_t *turn, const void *state, detail::RunningSteps &steps) noexcept
        : actor_(&actor), silo_(&silo), turn_(turn), state_(state), steps_(&steps) {}

    A *actor_;
    const OwnSilo *silo_;
    quark_turn_t *turn_;
    /// Untyped, because A is incomplete where its methods are declared.
    const void *state_;
    detail::RunningSteps *steps_;
};

namespace detail {

template <class T>
struct IsTask : std::false_type {};
#if QUARK_HPP_COROUTINES
template <class T>
struct IsTask<Task<T>> : std::true_type {};
#endif

/// The functions that Quark calls for actors of class A.
template <class A>
struct ActorFunctions {
    using State = typename A::StateType;
    using Encoding = typename A::EncodingType;

    std::function<std::unique_ptr<A>(std::string_view)> create;
    ActorKind kind;

    static bool has_method(std::string_view name) {
        return std::apply([&](const auto &...methods) { return ((methods.name == name) || ...); }, A::methods());
    }

    static A &of(void *actor) noexcept { return *static_cast<A *>(actor); }

    /// A turn ends before its callback returns, by a write of `turn_`.
    static Custody custody_of(void *actor) noexcept {
        const ActorBase &base = of(actor);
        return take_over(&base.turn_), Custody(actor);
    }

    static void activate(void *user_data, quark_turn_t *turn) noexcept {
        take_over(user_data);
        auto &self = callable<ActorFunctions>(user_data);
        Turn owned(turn);
        guarded(owned, [&] {
            std::unique_ptr<A> actor = self.create(view(quark_turn_actor_id(turn)));
            if (actor == nullptr) return static_cast<void>(quark_turn_fail(owned.release(), "the function for new actors returned nullptr"));
            Actor<State, Encoding> &base = *actor;
            base.id_ = view(quark_turn_actor_id(turn));
            base.own_silo_ = OwnSilo(turn);
            base.actor_kind_ = &self.kind;
            if (Result<void> read = base.load(turn); !read) {
                return static_cast<void>(quark_turn_fail(owned.release(), read.error().message().c_str()));
            }
            base.turn_ = turn;
            base.on_activate();
            base.turn_ = nullptr;
            if (Result<void> stored = base.store(turn); !stored) base.keep_problem(stored.error());
            if (base.problem_) return static_cast<void>(quark_turn_fail(owned.release(), base.problem_->message().c_str()));
            let_go(actor.get()), let_go(&self.kind);
            quark_turn_activated(owned.release(), actor.release());
        });
    }

    static void request(void *actor, quark_turn_t *turn) noexcept {
        const Custody custody = custody_of(actor);
        const std::string_view name = view(quark_turn_method_name(turn));
        const auto call = [&](const auto &method) { return method.name == name && (run(of(actor), turn, method), true); };
        const auto find = [&](const auto &...methods) { return (call(methods) || ...); };
        if (std::apply(find, A::methods())) return;
        std::string names;
        const auto list = [&](std::string_view known) {
            if (known[0] != '_') names.append(names.empty() ? "" : ", ").append(known);
        };
        std::apply([&](const auto &...methods) { (list(methods.name), ...); }, A::methods());
        const std::string message = std::string(A::type_name) + " has no method " + std::string(name) + "; it has " + names;
        quark_turn_reject(turn, message.c_str());
    }

    static void deactivate(void *actor, quark_turn_t *turn, std::int32_t reason) noexcept {
        const Custody custody = custody_of(actor);
        Actor<State, Encoding> &base = of(actor);
        Turn owned(turn);
        guarded(owned, [&] {
            // The object may still hold changes made by a failed method.
            const bool stores = reason == QUARK_END_FAILED ? base.load(turn).has_value() : reason != QUARK_END_DELETED;
            // Only the hook's own changes are stored: a method of an earlier object may have stored a newer state.
            if (Result<std::string> before = Encoding::encode_state(base.state_, base.rest_)) base.loaded_ = *std::move(before);
            base.turn_ = turn;
            Reply<void> reply(owned.release(), &base, encoder<void>(), stores);
            detail::ending_on_throw(reply, [&] { base.on_deactivate(static_cast<EndReason>(reason)), reply(); });
        });
    }

    static void destroy(void *actor) noexcept {
        custody_of(actor);
        let_go(static_cast<const ActorBase &>(of(actor)).actor_kind_), delete &of(actor);
    }

    ~ActorFunctions() { take_over(&kind); }

    /// Runs `call` in a turn for the interleaved method that has `beside`.
    template <class F>
    static auto ask(A &actor, quark_turn_t *beside, const F &call, bool is_last) {
        using Returned = std::invoke_result_t<const F &, A &>;
        using Value = typename Plain<Returned>::type;
        static_assert(!IsTask<Returned>::value, "a coroutine cannot run in in_turn()");
        std::optional<Result<Value>> result;
        auto granted = [&](quark_turn_t *turn) {
            run_granted<void>(actor, turn, encoder<void>(), [&]() -> Result<void> {
                if (is_last) {
                    if (Result<void> last = checked([&](auto **error) { return quark_turn_finish_job(turn, error); }); !last) return last;
                }
                result.emplace(result_or_thrown<Value>(actor, turn, [&]() -> Result<Value> {
                    if constexpr (std::is_void_v<Returned>) {
                        return call(actor), Result<void>();
                    } else {
                        return call(actor);
                    }
                }));
                return *result ? Result<void>() : result->error();
            });
        };
        const quark_turn_fn enter = [](void *user_data, quark_turn_t *turn) { callable<decltype(granted)>(user_data)(turn); };
        const Result<void> stored = checked([&](auto **error) { return quark_turn_ask(RunningStep::within(beside), enter, &granted, error); });
        // The refusal of a job's turn stays the program's own, so that it can end the job.
        const bool is_refused = result && !*result && result->error().is_own_refusal() && quark_turn_needs_explicit_refusal(beside);
        return stored || is_refused ? *std::move(result) : Result<Value>(stored.error());
    }

    /// Runs an attempt of a step, which returns its encoded result, and ends its turn.
    template <class F>
    static void run_step(A &actor, quark_turn_t *turn, bool is_granted, const F &attempt) noexcept {
        if (is_granted) return run_granted<std::string>(actor, turn, Raw::encode, attempt);
        Turn owned(turn);
        guarded(owned, [&] {
            const Result<std::string> result = result_or_thrown<std::string>(actor, turn, attempt);
            if (result) return static_cast<void>(quark_turn_reply(owned.release(), BytesView(*result).get()));
            RunningTurn::judge(actor, turn, result.error());
            refuse_turn(owned.release(), result.error());
        });
    }

    /// Runs the function of a task, and ends its turn.
    template <class Signature, class F>
    static void run_task(const std::string &name, const ActorKind &kind, quark_turn_t *turn, const F &function) noexcept {
        ArgumentMemory memory;
        typename Signature::Parameters arguments{};
        if (Result<void> taken = memory.decode<Encoding>(quark_turn_arguments(turn), arguments, nullptr, 0); !taken) {
            return static_cast<void>(quark_turn_reject(turn, (name + ": " + taken.error().message()).c_str()));
        }
        A object;
        Actor<State, Encoding> &base = object;
        base.own_silo_ = OwnSilo(turn);
        base.actor_kind_ = &kind;
        run_beside<Signature, true>(object, turn, std::cref(function), std::move(arguments));
    }

    /// Reads the stored state that a turn shows, without a change of the actor.
    static Result<void> read_state(Actor<State, Encoding> &actor, quark_turn_t *turn, State &state) {
        typename Encoding::Rest rest;
        return actor.read(turn, state, rest);
    }

private:
    /// Runs the program's code. An exception fails the turn.
    template <class F>
    static void guarded(Turn &turn, F &&function) noexcept {
#if QUARK_HPP_EXCEPTIONS
        try {
            function();
        } catch (const std::exception &error) {
            if (!turn) return;
            const std::string message = failure_text(turn.get(), error);
            quark_turn_fail(turn.release(), message.c_str());
        } catch (...) {
            if (turn) quark_turn_fail(turn.release(), "an exception of unknown type");
        }
#else
        static_cast<void>(turn);
        function();
#endif
    }

    /// Returns the result of `function`, or the `Error` that it throws. The policy sees an exception while it has its class.
    template <class Value, class F>
    static Result<Value> result_or_thrown([[maybe_unused]] const A &actor, [[maybe_unused]] quark_turn_t *turn, F &&function) {
#if QUARK_HPP_EXCEPTIONS
        try {
            return function();
        } catch (const Error &error) {
            RunningTurn::judge(actor, turn, error);
            return Result<Value>(error);
        } catch (const std::exception &error) {
            RunningTurn::judge(actor, turn, error);
            throw;
        }
#else
        return function();
#endif
    }

    /// Runs the turn of an interleaved method, on the object on which that has begun.
    template <class Value, class Encode, class F>
    static void run_granted(A &actor, quark_turn_t *turn, Encode encode, F &&change) noexcept {
        Actor<State, Encoding> &base = actor;
        if (quark_turn_t *none = nullptr; !base.turn_.compare_exchange_strong(none, turn)) {
            return refuse_turn(turn, Error(QUARK_HANDLER_FAILED, "a turn that took too long still uses the object of this method"));
        }
        Reply<Value> reply(turn, &base, encode, true);
        detail::ending_on_throw(reply, [&] {
            const Result<void> read = quark_turn_is_loan(turn) ? base.load(turn) : Result<void>();
            reply(read ? change() : Result<Value>(read.error()));
        });
    }

    template <class M>
    static void run(A &actor, quark_turn_t *turn, const M &method) noexcept {
        using Signature = SignatureOf<decltype(method.function)>;
        using Parameters = typename Signature::Parameters;
        using Value = typename Signature::Value;
        constexpr bool has_only_bytes = (std::is_same_v<Parameters, std::tuple<>> || std::is_same_v<Parameters, std::tuple<std::string>>) &&
                                        (std::is_void_v<Value> || std::is_convertible_v<Value, std::string>);
        static_assert(has_only_bytes || !std::is_same_v<Encoding, Raw>,
                      "this method needs an encoding: include quark_json.hpp, and derive from quark::Actor<State, quark::Json>");
        ArgumentMemory memory;
        Parameters arguments{};
        const BytesView given = quark_turn_arguments(turn);
        Result<void> taken = memory.decode<Encoding>(given, arguments, method.parameters.data(), method.parameters.size());
        if (!taken) {
            const std::string where = std::string(A::type_name) + "." + std::string(method.name) + ": ";
            quark_turn_reject(turn, (where + taken.error().message()).c_str());
            return;
        }
        if constexpr (std::is_member_function_pointer_v<decltype(method.function)>) {
            run_turn<Signature>(actor, turn, method.function, std::move(arguments), memory);
        } else {
            run_beside<Signature, TakesBeside<decltype(method.function)>::value>(actor, turn, method.function, std::move(arguments));
        }
    }

    template <class Signature, class F>
    static void run_turn(A &actor, quark_turn_t *turn, F function, typename Signature::Parameters arguments, const ArgumentMemory &memory) noexcept {
        using Value = typename Signature::Value;
        constexpr bool stores = !Signature::is_const;
        Actor<State, Encoding> &base = actor;
        base.turn_ = turn;
        base.span_ = span_of(turn);
        Reply<Value> reply(turn, &base, encoder<Value>(), stores);
        reply.turn_->keep(memory);
        Reply<Value> of_method(reply);
        const auto call = [&](auto &&...first) {
            return std::apply([&](auto &&...given) { return (actor.*function)(std::move(first)..., std::move(given)...); }, std::move(arguments));
        };
        const auto invoke = [&] {
            if constexpr (Signature::answers_later) {
                call(std::move(of_method));
            } else if constexpr (IsTask<typename Signature::Returned>::value) {
                call().start(std::move(of_method));
            } else if constexpr (std::is_void_v<typename Signature::Returned>) {
                call();
                reply();
            } else {
                reply(Result<Value>(call()));
            }
        };
        detail::ending_on_throw(reply, [&] { base.span_.run(invoke); });
    }

    template <class Signature, bool takes_beside, class F>
    static void run_beside(A &actor, quark_turn_t *turn, F function, typename Signature::Parameters arguments) noexcept {
        using Value = typename Signature::Value;
        Turn owned(turn);
        OpenSpan span = span_of(turn);
        guarded(owned, [&] {
            State stored{};
            Actor<State, Encoding> &base = actor;
            if (Result<void> read = read_state(base, turn, stored); !read) {
                span.end_with(read);
                return refuse_turn(owned.release(), Error(QUARK_HANDLER_FAILED, read.error().message()));
            }
            RunningSteps steps;
            const Beside<A> beside(actor, base.own_silo_, turn, &stored, steps);
            const auto &seen = std::get<takes_beside ? 1 : 0>(std::tie(std::as_const(stored), beside));
            const auto call = [&](auto &&...given) -> Result<Value> {
                using Part = typename Signature::Part;
                if constexpr (!std::is_void_v<Part>) {
                    std::optional<Error> problem;
                    function(seen, PartSender<Part>(quark_turn_request(turn), encoder<Part>(), &problem), std::move(given)...);
                    return problem ? Result<void>(*std::move(problem)) : Result<void>();
                } else if constexpr (std::is_void_v<typename Signature::Returned>) {
                    return function(seen, std::move(given)...), Result<void>();
                } else {
                    return function(seen, std::move(given)...);
                }
            };
            std::optional<Result<Value>> ended;
            span.run([&] { ended.emplace(result_or_thrown<Value>(actor, turn, [&] { return std::apply(call, std::move(arguments)); })); });
            Result<Value> &result = *ended;
            Result<std::string> encoded = std::string();
            if (!result) {
                RunningTurn::judge(actor, turn, result.error());
                encoded = result.error();
            } else if constexpr (!std::is_void_v<Value>) {
                if (!quark_turn_drops_result(turn)) encoded = encoder<Value>()(*result);
                if (!encoded && quark_turn_is_repeated(turn)) {  // No further attempt would help.
                    quark_turn_give_up_on_failure(turn);
                    encoded = Error(QUARK_HANDLER_FAILED, "the result cannot be stored: " + encoded.error().message());
                }
            } else if constexpr (std::is_void_v<typename Signature::Part>) {
                encoded = encoder<Value>()(NoState());
            }
            span.end_with(encoded);
            if (encoded) {
                quark_turn_reply(owned.release(), BytesView(*encoded).get());
            } else {
                refuse_turn(owned.release(), encoded.error());
            }
        });
        // The span is still open only if the method has thrown.
        if (span) span.end_with(Result<void>(Error(QUARK_HANDLER_FAILED, "the method threw an exception")));
    }

    template <class Value>
    static constexpr auto encoder() noexcept {
        using Given = std::conditional_t<std::is_void_v<Value>, NoState, Value>;
        using Encode = Result<std::string> (*)(const Given &);
        if constexpr (std::is_void_v<Value>) {
            return Encode([](const Given &) { return Result<std::string>(std::string(Nothing<Encoding>::reply)); });
        } else {
            return Encode([](const Given &value) { return Result<std::string>(Encoding::encode(value)); });
        }
    }
};

}  // namespace detail

}  // namespace quark

#endif
