// Serves trial.proto in the silo "cpp", until its input ends. The word of an order says what to do. `ask` makes calls to another
// cluster, whose membership is the argument.
#include <quark_protobuf.hpp>

#include <iostream>

#include "trial.pb.cc"

using trial::Answer;
using trial::Order;

static Answer answer(const std::string &text) {
    Answer answer;
    answer.set_text(text);
    return answer;
}

static Order order(const std::string &word, int number) {
    Order order;
    order.set_word(word);
    order.set_number(number);
    return order;
}

static quark::Result<Answer> act(const Order &order, quark::Request &request) {
    if (order.word() == "abort") return quark::Error::of_handler(order.number(), "as asked: grüße");
    if (order.word() == "raise") throw std::runtime_error("broken");
    return answer(order.word() + " " + std::string(request.metadata("user").value_or("nobody")));
}

template <class T>
static void show(const quark::Result<T> &failed) {
    std::cout << failed.error().handler_code() << " " << failed.error() << "\n";
}

static void ask(const char *membership) {
    const quark::Client client(quark::Config().membership(membership));
    const quark::protobuf::Stub stub(client, "trial.Trial");
    std::cout << stub.call<Answer>("Do", order("trailers", 7), "ann").text() << "\n";
    quark::Context::current().with_metadata("user", "ann").run([&] { std::cout << stub.call<Answer>("Do", order("metadata", 0)).text() << "\n"; });
    show(stub.try_call<Answer>("Do", order("abort", 5)));
    auto reader = stub.stream<Answer>("Stream", order("headers trailers", 2));
    while (const std::optional<Answer> next = reader.next()) std::cout << next->text() << "\n";
    show(stub.try_call<Order>("Do", Order()));
    show(stub.try_call<Answer>("Stream", Order()));
    show(stub.try_call<Answer>("Upload", Order()));
    show(quark::protobuf::Stub(client, "Trial").try_call<Answer>("Do", Order()));
    quark::Config config;
    show(quark::protobuf::Service("trial.Trial").method<Order, Answer>("do", act).try_add_to(config));
    show(quark::protobuf::Service("trial.Trial").method<Order, Answer>("Do", act).method<Order, Answer>("Do", act).try_add_to(config));
}

int main(int argc, char **argv) {
    if (argc == 2) return ask(argv[1]), 0;
    quark::Config config("cpp");
    config.membership("static://");
    quark::protobuf::Service("trial.Trial")
        .method<Order, Answer>("Do", act)
        .stream<Order, Answer>("Stream",
                               [](const Order &order, quark::Request &request, quark::protobuf::Writer<Answer> &writer) {
                                   for (int number = 0; number < order.number(); ++number) writer.write(answer(std::to_string(number)));
                                   writer.write(act(order, request).value());
                               })
        .add_to(config);
    const quark::Silo silo(config);
    std::cout << silo.endpoint() << std::endl;
    std::cin.get();
}
