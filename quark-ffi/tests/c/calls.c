/* Calls between silos and from a client: blocking, asynchronous and one-way, and replies sent later from another
 * thread. Also contexts, cuts of the test network, and settings from the environment. */
#define _GNU_SOURCE
#include "check.h"

static int replies, failures, notified;
static quark_request_t *kept;
static int keeping;

static void on_reply(void *user_data, quark_bytes_t *reply, quark_error_t *error) {
    (void)user_data;
    if (reply != NULL) {
        CHECK(error == NULL && quark_bytes_len(reply) == 5 && memcmp(quark_bytes_data(reply), "hello", 5) == 0);
        quark_bytes_free(reply);
        count(&replies);
    } else {
        CHECK(quark_error_code(error) == QUARK_HANDLER_FAILED);
        CHECK(strcmp(quark_error_message(error), "as asked") == 0);
        quark_error_free(error);
        count(&failures);
    }
}

static void on_notify(void *user_data, quark_request_t *request) {
    (void)user_data;
    CHECK(quark_request_is_one_way(request));
    quark_request_free(request);
    count(&notified);
}

static void on_keep(void *user_data, quark_request_t *request) {
    (void)user_data;
    kept = request;
    count(&keeping);
}

static void *answer_later(void *nothing) {
    (void)nothing;
    wait_for(&keeping, 1);
    CHECK(quark_request_reply(kept, QUARK_BYTES("later")) == QUARK_OK);
    return NULL;
}

static void a_silo_without_an_id_generates_one(void) {
    quark_error_t *error = NULL;
    quark_silo_t *silo = NULL;
    quark_config_t *config = quark_config_new(NULL);
    OK(quark_config_set_membership(config, "memory://generated"));
    OK(quark_silo_start(config, &silo, &error));
    OK(quark_silo_wait_for(silo, quark_silo_id(silo), 0, &error));
    CHECK(strncmp(quark_silo_id(silo), "client:", 7) != 0);
    OK(quark_silo_stop(silo, 0, &error));
    quark_silo_free(silo);
    quark_config_free(config);
}

/* Runs first, because setenv is not safe beside other threads. */
static void settings_come_from_the_environment_unless_set_later(void) {
    quark_error_t *error = NULL;
    quark_silo_t *silo = NULL;
    quark_config_t *config = quark_config_new(NULL), *invalid = config_of("a", "memory://environment");
    setenv("QUARK_SILO_ID", "from-env", 1);
    setenv("QUARK_MEMBERSHIP", "memory://environment", 1);
    setenv("QUARK_ZONE", "from-env", 1);
    OK(quark_config_from_env(config));
    unsetenv("QUARK_MEMBERSHIP");
    OK(quark_config_set_zone(config, "later"));
    setenv("QUARK_VIRTUAL_NODES", "many", 1);
    CHECK(quark_config_from_env(invalid) == QUARK_INVALID_ARGUMENT);
    FAILS(quark_silo_start(invalid, &silo, &error), QUARK_INVALID_ARGUMENT, "QUARK_VIRTUAL_NODES");

    quark_silo_list_t *silos = NULL;
    OK(quark_silo_start(config, &silo, &error));
    OK(quark_silo_silos(silo, &silos, &error));
    CHECK(strcmp(quark_silo_id(silo), "from-env") == 0);
    CHECK(strcmp(quark_silo_info_zone(quark_silo_list_at(silos, 0)), "later") == 0);
    quark_silo_list_free(silos);
    quark_silo_free(silo);
    quark_config_free(invalid);
    quark_config_free(config);
}

#define HOUR_MS 3600000
#define TRACE "00-0af7651916cd43dd8448eb211c80319c-"

/* A call whose request is held, with the context of its handler. */
typedef struct {
    quark_silo_t *silo;
    uint64_t timeout_ms;
    quark_request_t *request;
    quark_context_t *context;
} held_t;

static int holding, released;

static void on_hold(void *calls, quark_request_t *request) {
    held_t *call = (held_t *)calls + counted(&holding);
    call->request = request;
    call->context = quark_context_current();
    count(&holding);
}

static void on_released(void *user_data, quark_bytes_t *reply, quark_error_t *error) {
    (void)user_data;
    quark_bytes_free(reply);
    quark_error_free(error);
    count(&released);
}

static void call_and_hold(void *user_data) {
    const held_t *call = user_data;
    const int before = counted(&holding);
    CHECK(quark_silo_call_async(call->silo, "T", "1", "", QUARK_BYTES(""), call->timeout_ms, on_released, NULL, NULL) == QUARK_OK);
    wait_for(&holding, before + 1);
}

static void a_context_passes_deadline_and_trace_to_later_calls(void) {
    quark_error_t *error = NULL;
    quark_silo_t *silo = NULL;
    held_t calls[3], *first = &calls[0], *inside = &calls[1], *outside = &calls[2];
    quark_config_t *config = config_of("a", "memory://contexts");
    quark_config_set_handler(config, on_hold, calls, NULL);
    OK(quark_silo_start(config, &silo, &error));
    quark_config_free(config);
    *first = (held_t){silo, HOUR_MS, NULL, NULL};
    *inside = *outside = (held_t){silo, 10 * HOUR_MS, NULL, NULL};

    quark_context_t *traced = NULL;
    OK(quark_context_with_trace(NULL, TRACE "b7ad6b7169203331-01", "shop=1", &traced, &error));
    OK(quark_context_run(traced, call_and_hold, first));
    OK(quark_context_run(first->context, call_and_hold, inside));
    call_and_hold(outside);
    CHECK(quark_request_deadline_ms_left(inside->request) < 2 * HOUR_MS);
    CHECK(strstr(quark_request_traceparent(inside->request), TRACE) != NULL);
    CHECK(strcmp(quark_request_tracestate(inside->request), "shop=1") == 0);
    CHECK(quark_request_deadline_ms_left(outside->request) > 2 * HOUR_MS);
    CHECK(strcmp(quark_request_traceparent(outside->request), "") == 0);

    for (int i = 0; i < 3; i++) {
        quark_request_free(calls[i].request);
        quark_context_free(calls[i].context);
    }
    wait_for(&released, 3);
    quark_context_free(traced);
    quark_silo_free(silo);
}

static quark_status_t call_within(quark_client_t *client, uint64_t timeout_ms) {
    quark_bytes_t *reply = NULL;
    const quark_status_t status = quark_client_call(client, "T", "1", "", QUARK_BYTES(""), timeout_ms, &reply, NULL);
    quark_bytes_free(reply);
    return status;
}

static void a_cut_stops_calls_until_it_is_healed(void) {
    quark_error_t *error = NULL;
    quark_test_network_t *network = NULL;
    quark_client_t *client = NULL;
    /* The long `patience_ms` keeps the link open, so that the error does not depend on the machine's speed. */
    OK(quark_test_network_new("cuts", HOUR_MS, &network, &error));
    quark_silo_t *silo = start_echo("a", "memory://cuts", NULL);
    quark_config_t *config = config_of(NULL, "memory://cuts");
    OK(quark_client_start(config, &client, &error));
    quark_config_free(config);
    CHECK(call_within(client, 600000) == QUARK_OK);
    OK(quark_test_network_cut(network, quark_client_id(client), "a"));
    CHECK(call_within(client, 200) == QUARK_TIMEOUT);
    OK(quark_test_network_heal(network));
    CHECK(call_within(client, 600000) == QUARK_OK);
    quark_client_free(client);
    quark_silo_free(silo);
    quark_test_network_free(network);
}

int main(void) {
    settings_come_from_the_environment_unless_set_later();
    a_silo_without_an_id_generates_one();
    a_context_passes_deadline_and_trace_to_later_calls();
    a_cut_stops_calls_until_it_is_healed();

    quark_error_t *error = NULL;
    quark_silo_t *one = start_echo("one", "memory://calls", NULL);
    quark_silo_t *two = NULL;
    quark_config_t *config = quark_config_new("two");
    quark_config_set_membership(config, "memory://calls");
    quark_config_set_handler_for(config, "Notified", on_notify, NULL, NULL);
    quark_config_set_handler_for(config, "Later", on_keep, NULL, NULL);
    quark_config_set_handler_for(config, "Echo", echo, NULL, NULL);
    OK(quark_silo_start(config, &two, &error));
    quark_config_free(config);

    config = quark_config_new(NULL);
    quark_config_set_membership(config, "memory://calls");
    quark_client_t *client = NULL;
    OK(quark_client_start(config, &client, &error));
    quark_config_free(config);

    quark_silo_list_t *silos = NULL;
    OK(quark_client_silos(client, &silos, &error));
    CHECK(quark_silo_list_len(silos) == 2);
    CHECK(strcmp(quark_silo_info_id(quark_silo_list_at(silos, 0)), "one") == 0);
    quark_silo_list_free(silos);

    int32_t health = 0;
    int64_t since_ms = -1;
    char *reason = NULL;
    CHECK(quark_silo_health(one, &health, &since_ms, &reason) == QUARK_OK);
    CHECK(health == QUARK_HEALTH_HEALTHY && since_ms == 0 && strcmp(reason, "healthy") == 0);
    quark_string_free(reason);
    CHECK(quark_client_health(client, &health, NULL, NULL) == QUARK_OK && health == QUARK_HEALTH_HEALTHY);
    CHECK(quark_client_health(client, NULL, NULL, NULL) == QUARK_INVALID_ARGUMENT);
    CHECK(quark_silo_health(NULL, &health, NULL, NULL) == QUARK_INVALID_ARGUMENT);

    for (int i = 0; i < 50; i++) {
        char id[16];
        snprintf(id, sizeof id, "%d", i);
        quark_bytes_t *reply = NULL;
        OK(quark_client_call(client, "Echo", id, "", QUARK_BYTES("hello"), 20000, &reply, &error));
        CHECK(quark_bytes_len(reply) == 5);
        quark_bytes_free(reply);
        reply = NULL;
        OK(quark_silo_call(one, "Echo", id, "", QUARK_BYTES(""), 20000, &reply, &error));
        CHECK(quark_bytes_len(reply) == 0);
        quark_bytes_free(reply);
        FAILS(quark_silo_call(two, "Echo", id, "fail", QUARK_BYTES(""), 20000, &reply, &error), QUARK_HANDLER_FAILED, "as asked");
        FAILS(quark_client_call(client, "Echo", id, "drop", QUARK_BYTES(""), 20000, &reply, &error), QUARK_HANDLER_FAILED, "dropped");
        CHECK(quark_silo_call_async(one, "Echo", id, "", QUARK_BYTES("hello"), 20000, on_reply, NULL, NULL) == QUARK_OK);
        CHECK(quark_client_call_async(client, "Echo", id, "fail", QUARK_BYTES(""), 20000, on_reply, NULL, NULL) == QUARK_OK);
    }
    wait_for(&replies, 50);
    wait_for(&failures, 50);

    /* Find an actor of type "Later" and one of type "Notified" that "two" owns, because "one" echoes all types. */
    char later[16], noted[16];
    for (int i = 0, found = 0; found != 3; i++) {
        char id[16], *owner = NULL;
        snprintf(id, sizeof id, "%d", i);
        OK(quark_silo_owner(one, "Later", id, &owner, &error));
        if (strcmp(owner, "two") == 0) { strcpy(later, id); found |= 1; }
        quark_string_free(owner);
        OK(quark_silo_owner(one, "Notified", id, &owner, &error));
        if (strcmp(owner, "two") == 0) { strcpy(noted, id); found |= 2; }
        quark_string_free(owner);
    }
    OK(quark_client_notify(client, "Notified", noted, "", QUARK_BYTES("x"), 20000, &error));
    wait_for(&notified, 1);
    pthread_t thread;
    CHECK(pthread_create(&thread, NULL, answer_later, NULL) == 0);
    quark_bytes_t *reply = NULL;
    OK(quark_client_call(client, "Later", later, "", QUARK_BYTES(""), 20000, &reply, &error));
    CHECK(memcmp(quark_bytes_data(reply), "later", 5) == 0);
    quark_bytes_free(reply);
    pthread_join(thread, NULL);

    OK(quark_client_stop(client, 1000, &error));
    quark_client_free(client);
    OK(quark_silo_stop(two, 1000, &error));
    quark_silo_free(two);
    OK(quark_silo_stop(one, 1000, &error));
    quark_silo_free(one);
    return 0;
}
