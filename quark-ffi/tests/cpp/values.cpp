// The types of the standard library and of nlohmann::json as arguments and results.
#include <quark_json.hpp>

#include "check.hpp"

using namespace std::chrono_literals;
using quark::Json;
using Time = std::chrono::system_clock::time_point;

struct Size {
    int width = 0, height = 0;
};
NLOHMANN_DEFINE_TYPE_NON_INTRUSIVE(Size, width, height)

struct Frame {
    quark::Blob pixels;
};
NLOHMANN_DEFINE_TYPE_NON_INTRUSIVE(Frame, pixels)

struct Cut {
    int at = 0;
    static auto fields() { return quark::fields(quark::field("at", &Cut::at)); }
};
struct Fade {
    int length = 0;
    static auto fields() { return quark::fields(quark::field("length", &Fade::length)); }
};

template <class T>
static quark::Result<T> read(const std::string &text) {
    T value{};
    const quark::Result<void> decoded = Json::decode(text, value);
    return decoded ? quark::Result<T>(value) : quark::Result<T>(decoded.error());
}

template <class T>
static bool is_written_as(const T &value, const std::string &text) {
    return Json::encode(value).value() == text && Json::encode(read<T>(text).value()).value() == text;
}

int main() {
    CHECK(is_written_as(1500ms, R"("PT1.5S")") && is_written_as(-1500ms, R"("-PT1.5S")") && is_written_as(2h, R"("PT7200S")"));
    CHECK(is_written_as(std::chrono::duration<double>(0.25), R"("PT0.25S")"));
    CHECK(read<std::chrono::seconds>(R"("P1DT2H3M4S")").value() == 93'784s && read<std::chrono::seconds>(R"("P0D")").value() == 0s);
    CHECK(fails(read<std::chrono::seconds>(R"("PT1.5S")"), QUARK_INVALID_ARGUMENT, "precision"));
    CHECK(fails(read<std::chrono::nanoseconds>(R"("P999999D")"), QUARK_INVALID_ARGUMENT, "range"));
    for (const char *wrong : {"5", R"("P")", R"("PT")", R"("P1M")", R"("5s")"}) CHECK(fails(read<std::chrono::seconds>(wrong), QUARK_INVALID_ARGUMENT, "a duration"));
    CHECK(fails(Json::encode(std::chrono::hours::max()), QUARK_INVALID_ARGUMENT, "range"));

    CHECK(is_written_as(Time(86'400s + 250ms), R"("1970-01-02T00:00:00.25Z")") && is_written_as(Time(-250ms), R"("1969-12-31T23:59:59.75Z")"));
    CHECK(read<Time>(R"("1970-01-01T02:30:00+02:00")").value() == Time(30min));
    for (const char *wrong : {R"("2030-01-31T12:00:00")", R"("2030-02-30T12:00:00Z")"}) CHECK(fails(read<Time>(wrong), QUARK_INVALID_ARGUMENT, "with a zone"));

    CHECK(is_written_as(std::vector<std::filesystem::path>{"a/ü.mp4"}, R"(["a/ü.mp4"])"));

    using quark::Blob;
    CHECK(is_written_as(std::vector<Blob>{{}, Blob("f"), Blob("fo"), Blob("foo"), {0xfb, 0xff, 0, 1}}, R"(["","Zg==","Zm8=","Zm9v","+/8AAQ=="])"));
    CHECK(is_written_as(Frame{{0, 255}}, R"({"pixels":"AP8="})") && is_written_as(std::vector<std::uint8_t>{0, 255}, "[0,255]"));
    for (const char *wrong : {R"("AP8")", R"("-_8=")", R"("A===")", R"("=AP8")", "[0,255]"}) CHECK(fails(read<Blob>(wrong), QUARK_INVALID_ARGUMENT, "bytes in Base64"));

    using Effect = std::variant<std::monostate, Cut, Fade, std::string>;
    CHECK(is_written_as(std::vector<Effect>{{}, Cut{1}, Fade{2}, "x"}, R"([null,{"at":1},{"length":2},"x"])"));
    CHECK(read<Effect>(R"({"length":2})")->index() == 2 && fails(read<Effect>("1"), QUARK_INVALID_ARGUMENT, "an alternative"));
    CHECK(fails(Json::encode(std::variant<int, long>(1L)), QUARK_INVALID_ARGUMENT, "an earlier alternative"));

    CHECK(is_written_as(nlohmann::json{{"width", 1920}}, R"({"width":1920})") && is_written_as(nlohmann::json(), "null"));
    CHECK(fails(Json::encode(nlohmann::json::binary({1})), QUARK_INVALID_ARGUMENT, "must be JSON"));
    CHECK(is_written_as(std::map<std::string, Size>{{"hd", {1920, 1080}}}, R"({"hd":{"height":1080,"width":1920}})") ||
          is_written_as(std::map<std::string, Size>{{"hd", {1920, 1080}}}, R"({"hd":{"width":1920,"height":1080}})"));
    CHECK(fails(read<std::vector<Size>>(R"([{"width":1}])"), QUARK_INVALID_ARGUMENT, "[0]: "));
    return 0;
}
