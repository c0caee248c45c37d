// The cart that README.md in this folder describes, in C++.
#include <quark_json.hpp>

#include <iostream>
#include <thread>
#include <utility>

using namespace std::chrono_literals;

struct Basket {
    std::map<std::string, long> items;

    static auto fields() { return quark::fields(quark::field("items", &Basket::items)); }
};

class Cart : public quark::Actor<Basket, quark::Json> {
public:
    static constexpr const char *type_name = "Cart";
    static auto methods() {
        return quark::methods(quark::method("add", &Cart::add, "item", "quantity"), quark::method("take", &Cart::take, "item"),
                              quark::method("give", &Cart::give, "to", "item"), quark::method("where", &Cart::where));
    }

    long add(std::string item, long quantity) {
        const long before = state().items[item];
        std::this_thread::sleep_for(1ms);
        return state().items[item] = before + quantity;
    }
    long take(std::string item) {
        if (state().items[item] == 0) throw quark::Error(QUARK_HANDLER_FAILED, "no " + item + " left");
        return --state().items[item];
    }
    long give(std::string to, std::string item) {
        take(item);
        return quark::ActorRef<Cart>(own_silo(), to).call(&Cart::add, item, 1);
    }
    std::string where() const { return std::string(own_silo().id()); }
};

struct Sample {
    std::vector<double> floats;
    std::map<std::int64_t, std::uint64_t> numbers;
    std::map<std::string, std::optional<std::string>> texts;
    std::vector<Sample> parts;
    quark::Blob data;

    static auto fields() {
        return quark::fields(quark::field("floats", &Sample::floats), quark::field("numbers", &Sample::numbers),
                             quark::field("texts", &Sample::texts), quark::field("parts", &Sample::parts), quark::field("data", &Sample::data));
    }
};

struct Locker : quark::Actor<Sample, quark::Json> {
    static constexpr const char *type_name = "Locker";
    static auto methods() { return quark::methods(quark::method("swap", &Locker::swap, "sample"), quark::method("touch", &Locker::touch)); }

    Sample swap(Sample sample) { return std::exchange(state(), std::move(sample)); }
    void touch() { state().floats.push_back(0.1), state().data.push_back(0xff); }
};

int main(int argc, char **argv) try {
    if (argc != 5) return 2;
    quark::Config config(argv[1]);
    config.membership(argv[2]).cluster(argv[3]).storage(argv[4]);
    quark::add_actor<Cart>(config);
    quark::add_actor<Locker>(config);
    quark::Silo silo(config);
    std::cout << "ready" << std::endl;
    while (std::cin.get() != std::istream::traits_type::eof()) {
    }
    silo.stop(10s);
    return 0;
} catch (const quark::Error &error) {
    std::cerr << error.what() << '\n';
    return 1;
}
