/// @file
/// Times and durations as strings of ISO 8601, which is how Python stores `datetime` and `timedelta`. A part of quark_json.hpp.
#ifndef QUARK_ACTORS_TIME_TEXT_HPP
#define QUARK_ACTORS_TIME_TEXT_HPP

#include <chrono>
#include <cmath>
#include <cstdint>
#include <ctime>
#include <optional>
#include <string>
#include <string_view>

namespace quark::detail {

/// A length of time, or the time since 1970.
class TimeText {
public:
    /// No value beyond 10,000 years, and for one that is no number.
    template <class Rep, class Period>
    static std::optional<TimeText> of(std::chrono::duration<Rep, Period> time) {
        using namespace std::chrono;
        if (!(std::fabs(duration<double>(time).count()) < longest)) return std::nullopt;
        const seconds whole = floor<seconds>(time);
        return TimeText(whole.count(), round<nanoseconds>(time - whole).count());
    }

    /// No value if an integer cannot hold it exactly.
    template <class Duration>
    std::optional<Duration> as() const {
        using namespace std::chrono;
        if (std::fabs(static_cast<double>(seconds_)) + 1 > duration<double>(Duration::max()).count()) return std::nullopt;
        const Duration time = duration_cast<Duration>(seconds(seconds_)) + duration_cast<Duration>(nanoseconds(nanos_));
        if constexpr (!treat_as_floating_point_v<typename Duration::rep>) {
            const std::optional<TimeText> again = of(time);
            if (!again || again->seconds_ != seconds_ || again->nanos_ != nanos_) return std::nullopt;
        }
        return time;
    }

    /// As in `PT1.5S`.
    std::string duration_text() const {
        if (seconds_ < 0) return '-' + TimeText(-seconds_, -nanos_).duration_text();
        return "PT" + std::to_string(seconds_) + fraction() + 'S';
    }

    /// As in `2030-01-31T12:00:00Z`. No value outside of the years 1000 to 9999.
    std::optional<std::string> date_text() const {
        const auto time = static_cast<std::time_t>(seconds_);
        std::tm parts{};
        char text[32];
        if (gmtime_r(&time, &parts) == nullptr || std::strftime(text, sizeof text, "%Y-%m-%dT%H:%M:%S", &parts) != 19) return std::nullopt;
        return text + fraction() + 'Z';
    }

    /// Takes days, hours, minutes and seconds.
    static std::optional<TimeText> read_duration(std::string_view text) {
        const std::int64_t sign = skip(text, '-') ? -1 : 1;
        if (!skip(text, 'P') || text.empty()) return std::nullopt;
        std::int64_t seconds = 0, nanos = 0;
        const auto take = [&](char unit, std::int64_t length) {
            std::string_view rest = text;
            const std::optional<std::int64_t> count = digits(rest, 1, 12);
            const std::int64_t part = unit == 'S' ? fraction_of(rest) : 0;
            if (count && skip(rest, unit)) seconds += *count * length, nanos = part, text = rest;
        };
        take('D', 86'400);
        if (text != "T" && skip(text, 'T')) take('H', 3'600), take('M', 60), take('S', 1);
        return text.empty() && seconds < longest ? std::optional(TimeText(sign * seconds, sign * nanos)) : std::nullopt;
    }

    /// It needs `Z` or an offset.
    static std::optional<TimeText> read_date(std::string_view text) {
        const std::string_view whole = text;
        std::tm parts{};
        int *const fields[] = {&parts.tm_year, &parts.tm_mon, &parts.tm_mday, &parts.tm_hour, &parts.tm_min, &parts.tm_sec};
        for (std::size_t at = 0; at < 6; ++at) {
            const std::optional<std::int64_t> number = at == 0 ? digits(text, 4, 4) : digits(text, 2, 2);
            if (!number || (at < 5 && !skip(text, "--T::"[at]))) return std::nullopt;
            *fields[at] = static_cast<int>(*number);
        }
        parts.tm_year -= 1900, parts.tm_mon -= 1;
        const std::int64_t local = timegm(&parts), nanos = fraction_of(text);
        // The 30th of February comes back as another day.
        if (TimeText(local, 0).date_text().value_or("").compare(0, 19, whole.substr(0, 19)) != 0) return std::nullopt;
        if (text == "Z") return TimeText(local, nanos);
        const std::int64_t sign = skip(text, '+') ? 1 : skip(text, '-') ? -1 : 0;
        const std::optional<std::int64_t> hours = digits(text, 2, 2), minutes = skip(text, ':') ? digits(text, 2, 2) : std::nullopt;
        if (sign == 0 || !hours || !minutes || !text.empty()) return std::nullopt;
        return TimeText(local - sign * (*hours * 3'600 + *minutes * 60), nanos);
    }

private:
    static constexpr std::int64_t billion = 1'000'000'000, longest = 10'000LL * 366 * 86'400;

    TimeText(std::int64_t seconds, std::int64_t nanos) : seconds_(seconds + (nanos + billion) / billion - 1), nanos_((nanos + billion) % billion) {}

    std::string fraction() const {
        const std::string all = std::to_string(billion + nanos_).substr(1);
        return nanos_ == 0 ? "" : '.' + all.substr(0, all.find_last_not_of('0') + 1);
    }

    static bool skip(std::string_view &text, char sign) { return !text.empty() && text[0] == sign && (text.remove_prefix(1), true); }

    static std::optional<std::int64_t> digits(std::string_view &text, std::size_t least, std::size_t most) {
        std::int64_t number = 0;
        std::size_t count = 0;
        for (; count < most && count < text.size() && text[count] >= '0' && text[count] <= '9'; ++count) number = 10 * number + (text[count] - '0');
        text.remove_prefix(count);
        return count >= least ? std::optional(number) : std::nullopt;
    }

    /// In nanoseconds.
    static std::int64_t fraction_of(std::string_view &text) {
        if (!skip(text, '.')) return 0;
        const std::size_t before = text.size();
        std::int64_t nanos = digits(text, 0, 9).value_or(0);
        for (std::size_t count = before - text.size(); count < 9; ++count) nanos *= 10;
        return nanos;
    }

    std::int64_t seconds_;
    /// From 0 to below a billion, also before 1970.
    std::int64_t nanos_;
};

}  // namespace quark::detail

#endif
