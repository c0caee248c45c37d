// The programs about silos and actors. The argument names the one to run.
#include "together.hpp"

namespace actors_cpp {
#include "actors.cpp"
}
namespace ownership_cpp {
#include "ownership.cpp"
}
namespace placement_cpp {
#include "placement.cpp"
}
namespace results_cpp {
#include "results.cpp"
}
namespace spans_cpp {
#include "spans.cpp"
}
namespace values_cpp {
#include "values.cpp"
}
namespace views_cpp {
#include "views.cpp"
}

int main(int argc, char **argv) {
    CHECK(argc == 2);
    const std::string_view name = argv[1];
    if (name == "actors") return actors_cpp::main();
    if (name == "ownership") return ownership_cpp::main();
    if (name == "placement") return placement_cpp::main();
    if (name == "results") return results_cpp::main();
    if (name == "spans") return spans_cpp::main();
    if (name == "values") return values_cpp::main();
    if (name == "views") return views_cpp::main();
    return 2;
}
