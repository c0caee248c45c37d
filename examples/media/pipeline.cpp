// A worker that encodes files in pieces, side by side, and resumes after a kill, a crash or a hang.
#include <fstream>
#include <iostream>
#include <quark_json.hpp>
#include <thread>

using namespace std::chrono_literals;
namespace fs = std::filesystem;
namespace steps = quark::steps;

struct Unreadable {
    static constexpr const char *type_name = "Unreadable";
    fs::path file;

    static auto fields() { return quark::fields(quark::field("file", &Unreadable::file)); }
};

struct Encoded {
    fs::path file;
    std::uintmax_t bytes = 0;
    unsigned checksum = 0;

    static auto fields() {
        return quark::fields(quark::field("file", &Encoded::file).required(), quark::field("bytes", &Encoded::bytes).required(),
                             quark::field("checksum", &Encoded::checksum).required());
    }
};

/// The page draws progress with these two fields as a bar.
struct Progress {
    std::size_t done = 0, total = 0;

    static auto fields() { return quark::fields(quark::field("done", &Progress::done), quark::field("total", &Progress::total)); }
};

static std::string read_file(const fs::path &file) {
    std::ifstream stream(file, std::ios::binary);
    if (!stream || !fs::is_regular_file(file)) throw quark::refusal(Unreadable{file});
    return {std::istreambuf_iterator<char>(stream), {}};
}

/// A crash may repeat a step, so each file appears whole or not at all.
static fs::path write_file(const fs::path &file, const std::string &content) {
    const fs::path unfinished = file.string() + ".unfinished";
    if (!(std::ofstream(unfinished, std::ios::binary) << content << std::flush)) throw std::runtime_error("cannot write " + file.string());
    return fs::rename(unfinished, file), file;
}

/// Stands for a codec: a count and a byte for each run of equal bytes.
static std::string encode(const quark::TaskContext &job, const std::string &raw) {
    std::this_thread::sleep_for(300ms);
    std::string runs;
    for (std::size_t at = 0, count = 0; at < raw.size(); at += count) {
        count = std::min({raw.find_first_not_of(raw[at], at), raw.size(), at + 255}) - at;
        runs += {static_cast<char>(count), raw[at]};
        if ((at + count) / 4096 != at / 4096) job.report(Progress{at + count, raw.size()});
    }
    job.report(Progress{raw.size(), raw.size()});
    return runs;
}

static fs::path encode_piece(quark::TaskContext job, fs::path source, fs::path target, std::size_t start, std::size_t size) {
    return steps::step(job, steps::Step("encode").timeout(5s).limit(steps::Limit("encoders").at_once(16)), [&] {
        std::cout << "encoding " + target.string() + "\n" << std::flush;
        return write_file(target, encode(job, read_file(source).substr(start, size)));
    });
}

static Encoded encode_file(quark::TaskContext job, fs::path source, std::size_t count) {
    if (count < 1 || count > 100) throw quark::Error::refusal("count=" + std::to_string(count) + ": must be 1 to 100");
    const std::size_t size = steps::step(job, "probe", [&] { return read_file(source).size(); });
    // If the job ends without success, this undo removes the folder.
    const fs::path folder = source.string() + ".pieces";
    steps::step(job, steps::Step("folder").undo(quark::jobs::task("remove_folder", folder)), [&] { fs::create_directory(folder); });

    steps::StepGroup group(job);
    const auto checksum = group.step("checksum", [&] {
        unsigned sum = 0;
        for (const unsigned char byte : read_file(source)) sum += byte;
        return sum;
    });
    std::vector<decltype(group)::Pending<fs::path>> pieces;
    for (std::size_t n = 0; n < count; ++n) {
        const std::string name = "piece-" + std::to_string(n);
        const std::size_t start = size * n / count, end = size * (n + 1) / count;
        pieces.push_back(group.child_step<fs::path>(name, quark::jobs::task("encode_piece", source, folder / name, start, end - start)));
    }
    group.wait_all();

    const Encoded encoded = steps::step(job, "join", [&] {
        std::string whole;
        for (const auto &piece : pieces) whole += read_file(piece.get());
        return Encoded{write_file(source.string() + ".runs", whole), whole.size(), checksum.get()};
    });
    steps::step(job, "clean up", [&] { fs::remove_all(folder); });
    return encoded;
}

int main() {
    // A piece that hangs is given up one second after its timeout, and is then tried again.
    quark::TaskOptions on_gpu;
    on_gpu.queue = "gpu", on_gpu.grace = 1s, on_gpu.retry_policy = quark::Retry().attempts(5).pauses(1s, 1min);

    quark::Config config;
    quark::add_task(config, "encode_file", encode_file);
    quark::add_task(config, "encode_piece", encode_piece, on_gpu);
    quark::add_task(config, "remove_folder", [](quark::TaskContext, fs::path folder) { fs::remove_all(folder); });
    return quark::run_worker(config.max_tasks(4));
}
