// A silo that calls its own echo handler. docs/languages/cpp.md shows how to build programs.
#include <iostream>
#include <quark.hpp>

int main() try {
    quark::Config config("silo-cpp");
    config.membership("gossip://127.0.0.1:0").handler_for("Echo", [](quark::Request &request) {
        return request.payload();
    });
    quark::Silo silo(config);
    std::cout << silo.call("Echo", "ann", "say", "hello") << '\n';
} catch (const quark::Error &error) {
    std::cerr << error.what() << '\n';
    return 1;
}
