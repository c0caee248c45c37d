// Must not compile. Each marked line causes one error with that text. Their types differ, because a compiler reports each only once.
#include <quark_json.hpp>
#include <span>

template <int>
struct Traits : std::char_traits<char> {};
template <int Number>
using View = std::basic_string_view<char, Traits<Number>>;

struct Named {
    std::optional<View<0>> name;
    static auto fields() { return quark::fields(quark::field("name", &Named::name)); }
};

struct Shelf : quark::Actor<int, quark::Json> {
    static constexpr const char *type_name = "Shelf";
    std::span<const char> label() { return {}; }
    static auto methods() { return quark::methods(quark::method("label", &Shelf::label)); }
};

void read(quark::TaskContext job, quark::ActorRef<Shelf> shelf, quark::jobs::Jobs jobs, Named state, quark::Json::Rest rest, quark::Config config) {
    quark::steps::step(job, "view", [] { return std::string_view(); });               // error: would point to freed memory
    quark::steps::step(job, "literal", [] { return "done"; });                        // error: would point to freed memory
    quark::steps::signal<std::vector<View<1>>>(job, "signal");                        // error: would point to freed memory
    shelf.call(&Shelf::label);                                                        // error: would point to freed memory
    jobs.result<std::map<View<2>, int>>("id");                                        // error: would point to freed memory
    quark::Json::decode_state("{}", state, rest).value();                             // error: would point to freed memory
    quark::add_task(config, "span", [](quark::TaskContext, std::span<const int>) {});  // error: a parameter cannot be
    quark::add_task(config, "pointer", [](quark::TaskContext, const char *) {});      // error: a parameter cannot be
}
