/* Quark with its default settings: a silo with a handler, and a client. A single caller blocks, and several share an
 * event loop. With BATCHES defined as 1, both sides use the functions for batches. */
#include <poll.h>
#include <quark.h>
#include <stdio.h>

#include "harness.h"

#ifndef BATCHES
#define BATCHES 0
#endif

static quark_client_t *client;
/* NULL if the calls block. */
static quark_loop_t *loop;

static void require_no(const quark_error_t *error) {
    if (error != NULL) require(false, quark_error_message(error));
}

static void echo(void *user_data, quark_request_t *request) {
    (void)user_data;
    quark_request_reply(request, quark_request_payload(request));
}

static void echo_all(void *user_data, quark_request_t *const *requests, size_t count) {
    for (size_t at = 0; at < count; at++) echo(user_data, requests[at]);
}

const char *start_server(void) {
    quark_config_t *config = quark_config_new("server");
    quark_config_set_membership(config, "static://");
    if (BATCHES) {
        quark_config_set_batch_handler(config, TYPE, echo_all, NULL, NULL);
    } else {
        quark_config_set_handler_for(config, TYPE, echo, NULL, NULL);
    }
    quark_silo_t *silo = NULL;
    quark_error_t *error = NULL;
    quark_silo_start(config, &silo, &error);
    require_no(error);
    quark_config_free(config);
    return quark_silo_endpoint(silo);
}

static void ended(void *caller, quark_bytes_t *reply, quark_error_t *error) {
    require_no(error);
    const quark_bytes_view_t payload = quark_bytes_view(reply);
    replied((uint32_t)(uintptr_t)caller, payload.data, payload.len);
    quark_bytes_free(reply);
}

static void all_ended(void *user_data, const quark_ending_t *endings, size_t count) {
    (void)user_data;
    for (size_t at = 0; at < count; at++) ended(endings[at].user_data, endings[at].reply, endings[at].error);
}

void connect_to(const char *address, size_t callers) {
    char membership[100];
    snprintf(membership, sizeof membership, "static://server@%s", address);
    quark_config_t *config = quark_config_new(NULL);
    quark_config_set_membership(config, membership);
    quark_error_t *error = NULL;
    if (callers > 1) {
        quark_loop_new(&loop, &error);
        require_no(error);
        quark_config_set_loop(config, loop);
    }
    if (BATCHES) quark_config_set_ending_batch_callback(config, all_ended, NULL, NULL);
    quark_client_start(config, &client, &error);
    require_no(error);
    quark_config_free(config);
}

static void send_one(const call_t *call) {
    const quark_bytes_view_t payload = {call->payload, call->size};
    void *caller = (void *)(uintptr_t)call->caller;
    if (is_one_way) {
        quark_error_t *error = NULL;
        quark_client_notify(client, TYPE, call->id, METHOD, payload, 0, &error);
        require_no(error);
        replied(call->caller, call->payload, call->size);
    } else if (loop == NULL) {
        quark_bytes_t *reply = NULL;
        quark_error_t *error = NULL;
        quark_client_call(client, TYPE, call->id, METHOD, payload, 0, &reply, &error);
        ended(caller, reply, error);
    } else {
        const quark_status_t status = quark_client_call_async(client, TYPE, call->id, METHOD, payload, 0, ended, caller, NULL);
        require(status == QUARK_OK, "quark_client_call_async has failed");
    }
}

static void send_batch(const call_t *calls, size_t count) {
    quark_message_t messages[MAX_CALLERS];
    for (size_t at = 0; at < count; at++) {
        const call_t *call = &calls[at];
        messages[at] = (quark_message_t){TYPE, call->id, METHOD, {call->payload, call->size}, (void *)(uintptr_t)call->caller};
    }
    require(quark_client_call_many(client, messages, count, 0, NULL) == QUARK_OK, "quark_client_call_many has failed");
}

void send_calls(const call_t *calls, size_t count) {
    if (BATCHES && loop != NULL) {
        send_batch(calls, count);
    } else {
        for (size_t at = 0; at < count; at++) send_one(&calls[at]);
    }
}

void receive_replies(void) {
    struct pollfd readable = {quark_loop_descriptor(loop), POLLIN, 0};
    if (poll(&readable, 1, -1) == 1) quark_loop_run(loop, 0);
}
