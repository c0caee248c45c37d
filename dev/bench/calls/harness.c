#define _POSIX_C_SOURCE 200809L
#include "harness.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

enum { IDS = 1000, MAX_BYTES = 65536 };
/* The length of the warm-up, as a share of the measurement. */
static const double WARM_UP = 0.25;

bool is_one_way;

static char ids[IDS][16];
static uint8_t payload[MAX_BYTES];
static size_t payload_size;

static bool is_waiting[MAX_CALLERS];
/* The callers that have no call under way. */
static uint32_t idle[MAX_CALLERS];
static size_t idle_count;

void require(bool holds, const char *otherwise) {
    if (holds) return;
    fprintf(stderr, "%s\n", otherwise);
    _Exit(1);
}

void replied(uint32_t caller, const uint8_t *echo, size_t size) {
    require(caller < MAX_CALLERS && is_waiting[caller], "a reply belongs to no call");
    require(size == payload_size && memcmp(echo, payload, size) == 0, "a reply differs from its request");
    is_waiting[caller] = false;
    idle[idle_count++] = caller;
}

static uint8_t *put(uint8_t *to, const void *bytes, size_t size) {
    memcpy(to, bytes, size);
    return to + size;
}

static const uint8_t *after_string(const uint8_t *string, const uint8_t *end) {
    const uint8_t *zero = memchr(string, 0, (size_t)(end - string));
    require(zero != NULL, "a request is cut off");
    return zero + 1;
}

size_t request_size(const call_t *call) {
    return sizeof call->caller + sizeof TYPE + strlen(call->id) + 1 + sizeof METHOD + call->size;
}

void write_request(const call_t *call, uint8_t *request) {
    request = put(request, &call->caller, sizeof call->caller);
    request = put(request, TYPE, sizeof TYPE);
    request = put(request, call->id, strlen(call->id) + 1);
    request = put(request, METHOD, sizeof METHOD);
    put(request, call->payload, call->size);
}

call_t read_request(const uint8_t *request, size_t size) {
    call_t call;
    require(size >= sizeof call.caller, "a request is cut off");
    memcpy(&call.caller, request, sizeof call.caller);
    const uint8_t *end = request + size;
    const uint8_t *id = after_string(request + sizeof call.caller, end);
    const uint8_t *method = after_string(id, end);
    call.id = (const char *)id;
    call.payload = after_string(method, end);
    call.size = (size_t)(end - call.payload);
    return call;
}

size_t reply_size(const call_t *call) {
    return sizeof call->caller + call->size;
}

void write_reply(const call_t *call, uint8_t *reply) {
    put(put(reply, &call->caller, sizeof call->caller), call->payload, call->size);
}

void read_reply(const uint8_t *reply, size_t size) {
    uint32_t caller;
    require(size >= sizeof caller, "a reply is cut off");
    memcpy(&caller, reply, sizeof caller);
    replied(caller, reply + sizeof caller, size - sizeof caller);
}

static double seconds_of(clockid_t clock) {
    struct timespec time;
    require(clock_gettime(clock, &time) == 0, "a clock cannot be read");
    return (double)time.tv_sec + (double)time.tv_nsec / 1e9;
}

/* Lets each caller make one call after the other until the time is over. Returns the number of calls, all answered. */
static size_t run(size_t callers, double seconds) {
    const double end = seconds_of(CLOCK_MONOTONIC) + seconds;
    size_t made = 0;
    do {
        call_t calls[MAX_CALLERS];
        const size_t count = idle_count;
        for (size_t at = 0; at < count; at++) {
            calls[at] = (call_t){idle[at], ids[made++ % IDS], payload, payload_size};
            is_waiting[idle[at]] = true;
        }
        idle_count = 0;
        send_calls(calls, count);
        while (idle_count == 0) receive_replies();
    } while (seconds_of(CLOCK_MONOTONIC) < end);
    while (idle_count < callers) receive_replies();
    return made;
}

static void measure(const char *address, pid_t server, size_t callers, double seconds) {
    clockid_t of_server;
    require(clock_getcpuclockid(server, &of_server) == 0, "SERVER_PID names no process");
    for (int id = 0; id < IDS; id++) snprintf(ids[id], sizeof ids[id], "actor-%d", id);
    for (size_t at = 0; at < payload_size; at++) payload[at] = (uint8_t)at;
    for (uint32_t caller = 0; caller < callers; caller++) idle[idle_count++] = caller;
    connect_to(address, callers);
    run(callers, seconds * WARM_UP);

    const double busy_before = seconds_of(CLOCK_PROCESS_CPUTIME_ID) + seconds_of(of_server);
    const double began = seconds_of(CLOCK_MONOTONIC);
    const double calls = (double)run(callers, seconds);
    const double took = seconds_of(CLOCK_MONOTONIC) - began;
    const double busy = seconds_of(CLOCK_PROCESS_CPUTIME_ID) + seconds_of(of_server) - busy_before;
    printf("{\"rate\": %f, \"processor_us\": %f}\n", calls / took, busy / calls * 1e6);
}

int main(int count, char **words) {
    if (count == 2 && strcmp(words[1], "serve") == 0) {
        printf("ready %s\n", start_server());
        fflush(stdout);
        while (getchar() != EOF) continue;
    } else {
        is_one_way = count == 7 && strcmp(words[6], "notify") == 0;
        require(count == 6 || is_one_way, "the arguments are `serve`, or `ADDRESS SERVER_PID CALLERS BYTES SECONDS [notify]`");
        const size_t callers = strtoul(words[3], NULL, 10);
        payload_size = strtoul(words[4], NULL, 10);
        require(callers >= 1 && callers <= MAX_CALLERS, "CALLERS is 1 to 256");
        require(payload_size <= MAX_BYTES, "BYTES is at most 65536");
        measure(words[1], (pid_t)atol(words[2]), callers, atof(words[5]));
    }
    /* The threads of the library still run, so its destructors must not. */
    fflush(stdout);
    _Exit(0);
}
