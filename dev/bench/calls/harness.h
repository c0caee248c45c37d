/* Measures an echo between two processes, in the same way for each library. `cargo xtask bench --calls` links harness.c
 * with one of the other files of this folder, and runs the program twice:
 *
 *     PROGRAM serve                                       prints its address, and ends when its input is closed
 *     PROGRAM ADDRESS SERVER_PID CALLERS BYTES SECONDS    prints the figures as a line of JSON
 *
 * With `notify` after SECONDS, Quark sends one-way requests instead.
 */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#ifdef __cplusplus
extern "C" {
#endif

#define TYPE "Counter"
#define METHOD "increment"
enum { MAX_CALLERS = 256 };

typedef struct {
    /* The caller that waits for the reply. Each has one call at a time. */
    uint32_t caller;
    const char *id;
    const uint8_t *payload;
    size_t size;
} call_t;

/* Each library defines these four functions. */

/* Starts the server on other threads, and returns its address. */
const char *start_server(void);
void connect_to(const char *address, size_t callers);
void send_calls(const call_t *calls, size_t count);
/* Passes the replies that have arrived to `replied`. Waits if there are none. */
void receive_replies(void);

/* The harness defines the rest. */

/* True if a request counts as answered once it is accepted. The sender waits for room, so the rate is that of the handler. */
extern bool is_one_way;

/* Checks a reply, and lets its caller go on. Only the main thread may call it. */
void replied(uint32_t caller, const uint8_t *payload, size_t size);
/* Ends the process with the message, unless the condition holds. */
void require(bool holds, const char *otherwise);

/* Messages for libraries that only carry bytes. A request has the caller, then type, id and method as strings that end
 * with a zero, then the payload. A reply has the caller and the payload. */

size_t request_size(const call_t *call);
void write_request(const call_t *call, uint8_t *request);
/* The result points into the request. */
call_t read_request(const uint8_t *request, size_t size);
size_t reply_size(const call_t *call);
void write_reply(const call_t *call, uint8_t *reply);
/* Passes the reply to `replied`. */
void read_reply(const uint8_t *reply, size_t size);

#ifdef __cplusplus
}
#endif
