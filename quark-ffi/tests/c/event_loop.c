/* A program with its own event loop: all callbacks and finalizers run on its thread, inside quark_loop_run. */
#include "check.h"

#include <poll.h>

static pthread_t own;
static quark_loop_t *loop;
static int requests, replies, failures, events, finalized, stopped_inside;
static int order[64];

static void check_thread(void) { CHECK(pthread_equal(pthread_self(), own)); }

static void finalize(void *counter) {
    check_thread();
    ++*(int *)counter;
}

static void on_request(void *user_data, quark_request_t *request) {
    (void)user_data;
    check_thread();
    CHECK(quark_loop_run(loop, 0) == 0 && "no callback runs inside another one");
    if (strcmp(quark_request_method_name(request), "count") == 0) {
        quark_bytes_view_t payload = quark_request_payload(request);
        char text[16] = {0};
        CHECK(payload.len < sizeof text && requests < 64);
        memcpy(text, payload.data, payload.len);
        order[requests++] = atoi(text);
    }
    echo(NULL, request);
}

static void on_reply(void *user_data, quark_bytes_t *reply, quark_error_t *error) {
    (void)user_data;
    check_thread();
    if (reply != NULL) {
        ++replies;
    } else {
        ++failures;
    }
    quark_bytes_free(reply);
    quark_error_free(error);
}

static void on_event(void *user_data, int32_t kind, const quark_silo_info_t *silo) {
    (void)user_data;
    (void)silo;
    check_thread();
    CHECK(kind == QUARK_SILO_JOINED || kind == QUARK_SILO_LEFT || kind == QUARK_SILO_UPDATED);
    ++events;
}

/* Polls the descriptor and runs callbacks until a counter has reached a number. */
static void run_until(int *counter, int wanted, size_t at_most) {
    struct pollfd readable = {quark_loop_descriptor(loop), POLLIN, 0};
    while (*counter < wanted) {
        CHECK(poll(&readable, 1, 60000) == 1);
        size_t ran = quark_loop_run(loop, at_most);
        CHECK(at_most == 0 || ran <= at_most);
    }
}

static quark_silo_t *inside;

static void on_stop(void *user_data, quark_request_t *request) {
    (void)user_data;
    quark_error_t *error = NULL;
    check_thread();
    OK(quark_silo_stop(inside, 1000, &error));
    CHECK(quark_request_reply(request, QUARK_BYTES("stopping")) == QUARK_OK);
    ++stopped_inside;
}

static int owned, lost;

static void on_ownership(void *user_data, const quark_ownership_change_t *change) {
    (void)user_data;
    CHECK(pthread_equal(own, pthread_self()));
    owned += quark_hash_ranges_len(change->owned) > 0;
    lost += quark_hash_ranges_len(change->owned) == 0;
}

static void nap(void *runs, quark_turn_t *job) {
    check_thread();
    quark_error_t *error = NULL;
    OK(quark_turn_step(job, quark_step_new_sleep("nap", 1), NULL, &error));
    quark_turn_reply(job, QUARK_BYTES("null"));
    ++*(int *)runs;
}

static void a_task_runs_in_the_loop(void) {
    int runs = 0;
    quark_error_t *error = NULL;
    quark_silo_t *silo = NULL;
    quark_config_t *config = quark_config_new("worker");
    quark_config_set_membership(config, "memory://loop-tasks");
    quark_config_set_storage(config, "memory://loop-tasks");
    quark_config_set_loop(config, loop);
    quark_config_set_task(config, "nap", nap, &runs, finalize);
    OK(quark_silo_start(config, &silo, &error));
    quark_config_free(config);
    OK(quark_silo_enqueue(silo, &(quark_letter_t){"nap", NULL, QUARK_TASK, QUARK_BYTES("[]")}, NULL, NULL, 0, &error));
    run_until(&runs, 1, 0);
    OK(quark_silo_stop(silo, 60000, &error));
    quark_silo_free(silo);
    CHECK(runs == 2 && "the finalizer has counted too");
}

/* The outcome of one function that ends in `_async`. */
typedef struct {
    int count;
    quark_status_t code;
    char text[256];
} outcome_t;

static void note(outcome_t *outcome, quark_bytes_view_t bytes, quark_error_t *error) {
    check_thread();
    CHECK(bytes.len < sizeof outcome->text);
    if (bytes.len > 0) memcpy(outcome->text, bytes.data, bytes.len);
    outcome->code = error == NULL ? QUARK_OK : quark_error_code(error);
    ++outcome->count;
    quark_error_free(error);
}

static void note_reply(void *outcome, quark_bytes_t *reply, quark_error_t *error) {
    note(outcome, quark_bytes_view(reply), error);
    quark_bytes_free(reply);
}

static void note_response(void *outcome, quark_envelope_t *response, quark_error_t *error) {
    note(outcome, quark_envelope_bytes(response, QUARK_ENVELOPE_RESPONSE_PAYLOAD), error);
    quark_envelope_free(response);
}

static quark_status_t code_of(outcome_t *outcome) {
    run_until(&outcome->count, 1, 0);
    CHECK(outcome->count == 1);
    return outcome->code;
}

static quark_config_t *config_in_loop(const char *id, const char *storage) {
    quark_config_t *config = config_of(id, "memory://loop-starts");
    quark_config_set_loop(config, loop);
    if (storage != NULL) quark_config_set_storage(config, storage);
    return config;
}

static void a_start_needs_only_the_store_and_does_not_block(void) {
    const quark_letter_t letter = {"nap", NULL, QUARK_TASK, QUARK_BYTES("[]")};
    const char *const store = "memory://loop-starts";
    quark_error_t *error = NULL;
    quark_client_t *with_store = NULL, *without = NULL;
    quark_silo_t *gateway = NULL, *worker = NULL;
    quark_config_t *configs[] = {config_in_loop(NULL, store), config_in_loop(NULL, NULL), config_in_loop("gateway", store),
                                 config_in_loop("worker", store)};
    int runs = 0;
    quark_config_set_handler_for(configs[2], "Echo", echo, NULL, NULL);
    quark_config_set_task(configs[3], "nap", nap, &runs, NULL);
    OK(quark_client_start(configs[0], &with_store, &error));
    OK(quark_client_start(configs[1], &without, &error));
    OK(quark_silo_start(configs[2], &gateway, &error));
    quark_jobs_t *jobs[3];
    CHECK(quark_client_jobs(with_store, &jobs[0]) == QUARK_OK && quark_silo_jobs(gateway, &jobs[1]) == QUARK_OK);
    CHECK(quark_client_jobs(without, &jobs[2]) == QUARK_OK);

    outcome_t started[3] = {{0}}, refused = {0}, ended = {0};
    for (int i = 0; i < 3; ++i) {
        const char *const key = i < 2 ? "once" : NULL;
        CHECK(quark_jobs_start_async(jobs[i], &letter, NULL, key, 3600000, note_reply, &started[i]) == QUARK_OK);
    }
    CHECK(quark_jobs_start_async(jobs[0], NULL, NULL, NULL, 0, note_reply, &refused) == QUARK_OK);
    CHECK(code_of(&refused) == QUARK_INVALID_ARGUMENT);
    CHECK(code_of(&started[0]) == QUARK_OK && code_of(&started[1]) == QUARK_OK && strcmp(started[0].text, started[1].text) == 0);
    quark_bytes_t *status = NULL;
    OK(quark_jobs_status(jobs[0], started[0].text, &status, &error));
    CHECK(quark_bytes_view(status).len == 6 && memcmp(quark_bytes_view(status).data, "queued", 6) == 0);
    quark_bytes_free(status);
    OK(quark_jobs_result_async(jobs[1], started[0].text, 0, note_reply, &ended, &error));
    CHECK(started[2].count == 0 && "a client without a store waits for a silo");

    OK(quark_silo_start(configs[3], &worker, &error));
    CHECK(code_of(&started[2]) == QUARK_OK && code_of(&ended) == QUARK_OK);
    run_until(&runs, 2, 0);
    OK(quark_silo_stop(worker, 60000, &error));
    CHECK(runs == 2);

    for (int i = 0; i < 3; ++i) quark_jobs_free(jobs[i]);
    for (int i = 0; i < 4; ++i) quark_config_free(configs[i]);
    quark_client_free(with_store), quark_client_free(without), quark_silo_free(gateway), quark_silo_free(worker);
}

static void count_and_echo(void *handled, quark_request_t *request) {
    ++*(int *)handled;
    echo(NULL, request);
}

/* The handler runs in this loop, so a function that waited for it would never return. */
static void envelopes_and_one_way_requests_are_sent_without_blocking(void) {
    int handled = 0;
    quark_error_t *error = NULL;
    quark_silo_t *silo = NULL;
    quark_client_t *client = NULL;
    quark_config_t *of_silo = config_in_loop("echo", NULL), *of_client = config_in_loop(NULL, NULL);
    quark_config_set_handler_for(of_silo, "Echo", count_and_echo, &handled, NULL);
    OK(quark_silo_start(of_silo, &silo, &error));
    OK(quark_client_start(of_client, &client, &error));

    outcome_t notified[2] = {{0}}, lost = {0}, answered[2] = {{0}}, posted = {0};
    CHECK(quark_silo_notify_async(silo, "Echo", "1", "m", QUARK_BYTES(""), 0, note_reply, &notified[0]) == QUARK_OK);
    CHECK(quark_client_notify_async(client, "Echo", "1", "m", QUARK_BYTES(""), 0, note_reply, &notified[1]) == QUARK_OK);
    CHECK(quark_client_notify_async(client, "Other", "1", "m", QUARK_BYTES(""), 0, note_reply, &lost) == QUARK_OK);
    quark_envelope_t *envelope = quark_envelope_new();
    quark_envelope_set_text(envelope, QUARK_ENVELOPE_ACTOR_TYPE, "Echo");
    quark_envelope_set_text(envelope, QUARK_ENVELOPE_ACTOR_ID, "1");
    quark_envelope_set_bytes(envelope, QUARK_ENVELOPE_PAYLOAD, QUARK_BYTES("tea"));
    CHECK(quark_silo_send_async(silo, envelope, 0, note_response, &answered[0]) == QUARK_OK);
    CHECK(quark_client_send_async(client, envelope, 0, note_response, &answered[1]) == QUARK_OK);
    quark_envelope_set_number(envelope, QUARK_ENVELOPE_ONE_WAY, 1);
    CHECK(quark_client_send_async(client, envelope, 0, note_response, &posted) == QUARK_OK);
    quark_envelope_free(envelope);
    CHECK(handled == 0 && notified[0].count == 0);

    for (int i = 0; i < 2; ++i) {
        CHECK(code_of(&notified[i]) == QUARK_OK && code_of(&answered[i]) == QUARK_OK && strcmp(answered[i].text, "tea") == 0);
    }
    CHECK(code_of(&lost) == QUARK_NO_SILO && code_of(&posted) == QUARK_OK && posted.text[0] == 0);
    run_until(&handled, 5, 0);
    quark_config_free(of_silo), quark_config_free(of_client), quark_client_free(client), quark_silo_free(silo);
}

int main(void) {
    own = pthread_self();
    quark_error_t *error = NULL;
    OK(quark_loop_new(&loop, &error));
    CHECK(quark_loop_descriptor(loop) >= 0 && quark_loop_run(loop, 0) == 0);
    CHECK(quark_loop_descriptor(NULL) == -1 && quark_loop_run(NULL, 0) == 0);
    quark_loop_free(NULL);
    FAILS(quark_loop_new(NULL, &error), QUARK_INVALID_ARGUMENT, "event_loop=NULL");

    quark_silo_t *a = NULL, *b = NULL;
    quark_config_t *config = quark_config_new("a");
    quark_config_set_membership(config, "memory://loop");
    CHECK(quark_config_set_loop(config, loop) == QUARK_OK);
    quark_config_set_handler_for(config, "Count", on_request, &finalized, finalize);
    quark_config_set_membership_callback(config, on_event, &finalized, finalize);
    quark_config_set_ownership_callback(config, "Count", on_ownership, NULL, NULL);
    OK(quark_silo_start(config, &a, &error));
    quark_config_free(config);
    run_until(&events, 1, 0);
    run_until(&owned, 1, 0);

    config = quark_config_new("b");
    quark_config_set_membership(config, "memory://loop");
    quark_config_set_loop(config, loop);
    quark_config_set_handler_for(config, "Stop", on_stop, &finalized, finalize);
    OK(quark_silo_start(config, &b, &error));
    quark_config_free(config);

    /* Callbacks run only in quark_loop_run, and in order. With a limit of three, the descriptor stays readable. */
    for (int i = 0; i < 30; ++i) {
        char text[16];
        snprintf(text, sizeof text, "%d", i);
        quark_bytes_view_t payload = {(const uint8_t *)text, strlen(text)};
        CHECK(quark_silo_call_async(b, "Count", "1", "count", payload, 60000, on_reply, NULL, NULL) == QUARK_OK);
    }
    CHECK(quark_silo_call_async(a, "Count", "1", "fail", QUARK_BYTES(""), 60000, on_reply, NULL, NULL) == QUARK_OK);
    CHECK(requests == 0 && replies == 0);
    run_until(&replies, 30, 3);
    run_until(&failures, 1, 3);
    CHECK(requests == 30 && replies == 30 && failures == 1);
    for (int i = 0; i < 30; ++i) CHECK(order[i] == i);

    /* A stop inside a callback begins after it has returned. A blocking stop runs callbacks of the loop meanwhile. */
    inside = b;
    CHECK(quark_silo_call_async(a, "Stop", "1", "", QUARK_BYTES(""), 60000, on_reply, NULL, NULL) == QUARK_OK);
    run_until(&stopped_inside, 1, 0);
    run_until(&replies, 31, 0);
    CHECK(quark_silo_call_async(a, "Count", "1", "count", QUARK_BYTES("0"), 60000, on_reply, NULL, NULL) == QUARK_OK);
    OK(quark_silo_stop(a, 60000, &error));
    CHECK(requests == 31 && "the stop ran the handler and waited for it");
    CHECK(owned == 1 && lost == 1 && "the stop waited for the callback about the loss of ownership");
    quark_silo_free(b);
    CHECK(finalized == 1);
    quark_silo_free(a);
    CHECK(finalized == 3 && replies == 32);
    CHECK(quark_loop_run(loop, 0) == 0);
    a_task_runs_in_the_loop();
    a_start_needs_only_the_store_and_does_not_block();
    envelopes_and_one_way_requests_are_sent_without_blocking();
    quark_loop_free(loop);
    return 0;
}
