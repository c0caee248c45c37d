/* Violations of the header's rules, to check that the sanitizers detect them. */
#include "check.h"
#include <limits.h>
#include <sched.h>
#include <stdatomic.h>

/* Written by a callback and by main without synchronization. */
static int raced, written;

/* The sanitizer can miss two writes of the same instant. A relaxed flag keeps them apart, and is no synchronization. */
static atomic_int has_main_written;

static void write_first(void) {
    ++raced;
    atomic_store_explicit(&has_main_written, 1, memory_order_relaxed);
}

static void write_second(void) {
    while (!atomic_load_explicit(&has_main_written, memory_order_relaxed)) {
        sched_yield();
    }
    ++raced;
}

static void write_it(void *user_data, quark_request_t *request) {
    write_second();
    echo(user_data, request);
    count(&written);
}

/* Increments `raced` on a thread unrelated to Quark. */
static void *write_it_too(void *nothing) {
    write_second();
    return nothing;
}

int main(int given, char **arguments) {
    CHECK(given == 2);
    const char *mistake = arguments[1];
    quark_error_t *error = NULL;
    if (strcmp(mistake, "leak") == 0) {
        /* More than one, because a pointer to the last object may remain on the stack, which hides its leak. */
        for (int i = 0; i < 100; i++) {
            CHECK(quark_ring_new() != NULL);
        }
    } else if (strcmp(mistake, "use after free") == 0) {
        /* Large, because release builds cache small freed blocks, so the sanitizer would miss their use. */
        static const char large[4096];
        quark_envelope_t *envelope = quark_envelope_new();
        const quark_bytes_view_t payload = {(const uint8_t *)large, sizeof large};
        CHECK(quark_envelope_set_bytes(envelope, QUARK_ENVELOPE_PAYLOAD, payload) == QUARK_OK);
        const quark_bytes_view_t freed = quark_envelope_bytes(envelope, QUARK_ENVELOPE_PAYLOAD);
        quark_envelope_free(envelope);
        return freed.data[0];
    } else if (strcmp(mistake, "free twice") == 0) {
        char *owner = NULL;
        quark_silo_t *silo = start_echo("mistakes", "memory://mistakes", NULL);
        OK(quark_silo_owner(silo, "T", "1", &owner, &error));
        free(owner); /* Allocated by the library: must not be passed to free() even once. */
        free(owner);
    } else if (strcmp(mistake, "race with a callback") == 0) {
        quark_silo_t *silo = NULL;
        quark_config_t *config = quark_config_new("races");
        quark_config_set_membership(config, "memory://races");
        quark_config_set_handler(config, write_it, NULL, NULL);
        OK(quark_silo_start(config, &silo, &error));
        quark_config_free(config);
        OK(quark_silo_notify(silo, "T", "1", "", QUARK_BYTES(""), 20000, &error));
        write_first();
        wait_for(&written, 1);
        quark_silo_free(silo);
    } else if (strcmp(mistake, "race of two threads") == 0) {
        pthread_t thread;
        CHECK(pthread_create(&thread, NULL, write_it_too, NULL) == 0);
        write_first();
        CHECK(pthread_join(thread, NULL) == 0);
    } else {
        volatile int most = INT_MAX;
        return most + given;
    }
    return 0;
}
