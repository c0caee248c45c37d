// Keys, messages and jobs in C++. A part of actors.cpp, because each program takes long to compile.
#include <future>
#include <set>

/// Has the names of Quark's functions, as a class that was written before them may.
struct Queue {
    int enqueue(int number) const { return number; }
    int cancel_jobs() const { return 0; }
};

/// Five structs that contain each other, as those of a syntax tree do.
template <int Kind>
struct Term {
    std::vector<Term<(Kind + 1) % 5>> a;
    std::vector<Term<(Kind + 2) % 5>> b;
    std::vector<Term<(Kind + 3) % 5>> c;
    std::vector<Term<(Kind + 4) % 5>> d;
    std::set<int> marks;
    static auto fields() {
        return quark::fields(quark::field("a", &Term::a), quark::field("b", &Term::b), quark::field("c", &Term::c), quark::field("d", &Term::d),
                             quark::field("marks", &Term::marks));
    }
};

class Account : public quark::Actor<int, quark::Json>, Queue {
public:
    static constexpr const char *type_name = "Account";
    static auto methods() {
        return quark::methods(quark::method("deposit", &Account::deposit, "amount", "note"), quark::method("pay", &Account::pay),
                              quark::method("_refund", &Account::refund), quark::job("earn", &Account::earn),
                              quark::method("agree", &Account::agree));
    }

    int agree(Term<0>) { return ++state(); }
    quark::Result<int> deposit(int amount, std::optional<std::string>) {
        if (id() == "closed") return quark::refusal(TooMany{amount});
        if (id() == "shaky" && quark::Operation(*this).attempt() == 1) return quark::Error(QUARK_HANDLER_FAILED, "not now");
        return state() += enqueue(amount) + cancel_jobs();
    }
    quark::Result<void> pay(std::string to, int amount) {
        state() -= amount;
        const quark::Letter deposit = quark::letter<Account>(to, &Account::deposit, amount, std::nullopt);
        return quark::try_enqueue(*this, deposit.on_error(quark::letter<Account>(id(), &Account::refund)));
    }
    static quark::Result<int> earn(quark::Beside<Account> job, int amount) {
        CHECK(!job.is_cancelled() && !job.operation().id().empty());
        const quark::Result<int> earned = job.try_in_last_turn(&Account::deposit, amount, std::nullopt);
        return earned ? quark::Error(QUARK_HANDLER_FAILED, "too late to matter") : earned.error();
    }

private:
    void refund() { state() += quark::refusal_of<TooMany>(*quark::Operation(*this).cause())->total; }
};

static void work_between_actors_takes_effect_once() {
    quark::TestNetwork network = fine(quark::TestNetwork::create("bank"));
    quark::Config config("a");
    quark::ActorOptions options;
    options.give_up_after = 1min;
    quark::Silo silo = fine(quark::Silo::start(quark::add_actor<Account>(config.membership(network.url()).storage("memory://bank"), options)));
    const auto at = [&](const char *id) { return quark::ActorRef<Account>(silo, id); };
    const auto balance = [&](const char *id) { return fine(at(id).try_call(&Account::deposit, 0, std::nullopt)); };

    // Keys.
    const quark::ActorRef<Account> keyed = at("ann").idempotency_key("k");
    CHECK(fine(keyed.try_call(&Account::deposit, 50, std::nullopt)) == 50);
    CHECK(fine(at("ann").retry().try_call(&Account::deposit, 50, std::nullopt)) == 100);
    CHECK(fine(silo.try_call_with_key("k", "Account", "ann", "deposit", R"({"amount": 50})")).text() == "50");
    std::promise<int> repeated;
    keyed.retry().then([&](quark::Result<int> reply) { repeated.set_value(fine(reply)); }, &Account::deposit, 50, std::nullopt);
    CHECK(repeated.get_future().get() == 50);
    says(keyed.try_call(&Account::deposit, 1, std::nullopt), QUARK_INVALID_ARGUMENT, "other arguments");
    says(keyed.try_notify(&Account::pay, "bob", 1), QUARK_INVALID_ARGUMENT, "a one-way call cannot be repeated");

    // A key ignores the order of a set, also within structs that contain each other.
    for (const char *terms : {R"([{"d":[{"a":[{"marks":[1,2]}]}]}])", R"([{"d":[{"a":[{"marks":[2,1]}]}]}])"}) {
        CHECK(quark::try_enqueue(silo, quark::Letter("Account", "tom", "agree", terms), "terms"));
    }
    CHECK(quark::try_settle(silo) && balance("tom") == 1);

    // A refusal sends on_error at once. Any other error is tried again.
    for (const char *payee : {"bob", "closed", "shaky"}) CHECK(at("ann").try_call(&Account::pay, payee, 10));
    CHECK(quark::try_settle(silo) && network.advance(1min) && quark::try_settle(silo));
    CHECK(balance("ann") == 80 && balance("bob") == 10);

    // Jobs, from outside.
    const quark::Letter earn = quark::letter<Account>("eve", &Account::earn, 7);
    std::promise<bool> stored;
    quark::enqueue_then(silo, earn, [&](quark::Result<void> outcome) { stored.set_value(outcome.has_value()); }, "k");
    CHECK(stored.get_future().get() && quark::try_enqueue(silo, earn, "k"));
    CHECK(quark::try_settle(silo) && network.advance(1min) && quark::try_settle(silo) && balance("eve") == 7);
    says(quark::try_enqueue(silo, earn.on_error(quark::letter<Cart>("ann", &Cart::peek, "x"))), QUARK_INVALID_ARGUMENT, "takes no turn");
    says(quark::try_enqueue(silo, quark::letter<Account>("ann", &Account::pay, "\xff", 1)), QUARK_INVALID_ARGUMENT, "must be UTF-8");
    says(quark::try_enqueue(silo, quark::letter<Account>("eve", &Account::earn, 5'000'000'000)), QUARK_INVALID_ARGUMENT, "argument 1=5000000000: must fit");
    says(at("ann").try_call(&Account::pay, "bob", 2.5), QUARK_INVALID_ARGUMENT, "argument 2=2.5");
    says(at("ann").try_call(&Account::pay, "bob", 1u << 31), QUARK_INVALID_ARGUMENT, "must fit an integer of 32 bits");
    CHECK(fine(at("eve").try_call(&Account::deposit, std::size_t(0), std::nullopt)) == 7);

    // Arguments that do not fit hold the message, which sends no on_error; the refusal of a job's turn ends the job.
    const quark::Letter paid = quark::letter<Account>("bob", &Account::deposit, 1, std::nullopt);
    CHECK(quark::try_enqueue(silo, quark::letter<Account>("closed", &Account::earn, 1).on_error(paid)));
    CHECK(quark::try_settle(silo) && balance("bob") == 11);
    CHECK(quark::try_enqueue(silo, quark::Letter("Account", "bob", "deposit", R"(["ten"])").on_error(paid)));
    says(quark::try_settle(silo), QUARK_HANDLER_FAILED, "its stored call does not fit");
    CHECK(network.advance(1h) && balance("bob") == 11);
}
