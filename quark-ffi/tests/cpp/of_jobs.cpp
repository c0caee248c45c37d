// The programs about jobs. The argument names the one to run.
#include "together.hpp"

namespace branches_cpp {
#include "branches.cpp"
}
namespace sagas_cpp {
#include "sagas.cpp"
}
namespace steps_cpp {
#include "steps.cpp"
}
namespace tasks_cpp {
#include "tasks.cpp"
}

int main(int argc, char **argv) {
    CHECK(argc == 2);
    const std::string_view name = argv[1];
    if (name == "branches") return branches_cpp::main(1, argv);
    if (name == "sagas") return sagas_cpp::main();
    if (name == "steps") return steps_cpp::main();
    if (name == "tasks") return tasks_cpp::main();
    return 2;
}
