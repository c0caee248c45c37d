/// @file
/// Envelopes. A part of quark.hpp.
#ifndef QUARK_ENVELOPES_HPP
#define QUARK_ENVELOPES_HPP

#include "errors.hpp"

namespace quark {

/// A message. Fields are identified by the QUARK_ENVELOPE_... constants. Strings and bytes are valid until their
/// field is set.
class Envelope {
public:
    Envelope() : envelope_(quark_envelope_new()) {}
    explicit Envelope(quark_envelope_t *envelope) noexcept : envelope_(envelope) {}

    std::string_view text(std::int32_t field) const { return detail::view(quark_envelope_text(get(), field)); }
    std::int64_t number(std::int32_t field) const { return quark_envelope_number(get(), field); }
    BytesView bytes(std::int32_t field) const { return quark_envelope_bytes(get(), field); }

    Result<void> try_set_text(std::int32_t field, std::string_view value) {
        detail::Arguments arguments;
        const std::string text = arguments.text("value", value);
        if (arguments.problem()) return *arguments.problem();
        return set(field, quark_envelope_set_text(get(), field, text.c_str()));
    }
    Result<void> try_set_number(std::int32_t field, std::int64_t value) {
        return set(field, quark_envelope_set_number(get(), field, value));
    }
    Result<void> try_set_bytes(std::int32_t field, BytesView value) {
        return set(field, quark_envelope_set_bytes(get(), field, value.get()));
    }

    /// Encodes the envelope as protobuf, as it is sent on the wire.
    Result<Bytes> try_encode() const {
        return detail::made<quark_bytes_t>([&](auto **to, auto **error) { return quark_envelope_encode(get(), to, error); },
                                           [](quark_bytes_t *bytes) { return Bytes(bytes); });
    }
    static Result<Envelope> try_decode(BytesView bytes) {
        return detail::made<quark_envelope_t>(
            [&](auto **to, auto **error) { return quark_envelope_decode(bytes.get(), to, error); },
            [](quark_envelope_t *envelope) { return Envelope(envelope); });
    }

#if QUARK_HPP_EXCEPTIONS
    Envelope &set_text(std::int32_t field, std::string_view value) { return try_set_text(field, value).value(), *this; }
    Envelope &set_number(std::int32_t field, std::int64_t value) { return try_set_number(field, value).value(), *this; }
    Envelope &set_bytes(std::int32_t field, BytesView value) { return try_set_bytes(field, value).value(), *this; }
    Bytes encode() const { return try_encode().value(); }
    static Envelope decode(BytesView bytes) { return try_decode(bytes).value(); }
#endif

    quark_envelope_t *get() const noexcept { return envelope_.get(); }

private:
    static Result<void> set(std::int32_t field, quark_status_t status) {
        if (status == QUARK_OK) return {};
        return detail::invalid("field", std::to_string(field), "is none of that kind, or takes no such value");
    }

    detail::Handle<quark_envelope_t, quark_envelope_free> envelope_;
};

}  // namespace quark

#endif
