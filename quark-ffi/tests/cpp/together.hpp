// For files that join several programs, each in a namespace. The compiler then handles the headers and their templates only once.
#ifndef TOGETHER_HPP
#define TOGETHER_HPP

// All that those programs include, which must not end up in their namespaces.
#include <signal.h>

#include <algorithm>
#include <array>
#include <atomic>
#include <cmath>
#include <cstddef>
#include <future>
#include <iostream>
#include <mutex>
#include <quark_json.hpp>
#include <set>
#include <span>
#include <stdexcept>
#include <utility>
#include <vector>

#include "check.hpp"

#endif
