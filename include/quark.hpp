/// @file
/// The C++17 interface of Quark: a header-only RAII wrapper around quark.h. Maintained by hand. Actor classes
/// are in quark_actors.hpp and quark_json.hpp.
///
/// Objects that wrap a handle of quark.h own it and are move-only; rings, ranges and contexts can also be copied. Views
/// and infos are borrowed and valid as long as their owner. For threads and callbacks, see quark.h.
///
/// Functions whose names begin with `try_` return a Result, which has a value or an Error. Those without `try_`
/// return the value and throw the Error; they do not exist with -fno-exceptions. Setters of a Config never fail:
/// the start reports unusable settings, with name and value.
///
/// A handler is a callable that takes a Request &. It returns the reply, as anything convertible to BytesView;
/// nothing, if it has answered or moved the request; an Error, whose message fails the request; or a Result. If it
/// throws, the request fails with the exception's what(). Callables for placement and Redis credentials may throw, too.
/// Other callbacks must not: that calls std::terminate, as in a std::thread.
#ifndef QUARK_HPP
#define QUARK_HPP

// Silos, clients and calls
#include "quark/config.hpp"
#include "quark/silos.hpp"
#include "quark/errors.hpp"
#include "quark/bytes.hpp"

// Logging, tracing and tests
#include "quark/logging.hpp"
#include "quark/spans.hpp"
#include "quark/testing.hpp"

// The cluster
#include "quark/views.hpp"
#include "quark/rings.hpp"

// Handlers, and the parts of a silo alone
#include "quark/requests.hpp"
#include "quark/envelopes.hpp"
#include "quark/standalone.hpp"

#endif
