/* A service of handlers: bursts, broadcasts, the default log, and its main loop. */
#define _POSIX_C_SOURCE 200809L
#include "check.h"

#include <signal.h>
#include <unistd.h>

enum { BURST = 400, CROWD = 256, LIMIT = 600000 };
static quark_request_t *held[BURST];
static int holding, answered, is_open;

/* Keeps its requests until the test lets them go. */
static void price(void *user_data, quark_request_t *request) {
    pthread_mutex_lock(&check_lock);
    const bool holds = !is_open;
    if (holds) held[holding++] = request;
    pthread_cond_broadcast(&check_news);
    pthread_mutex_unlock(&check_lock);
    if (!holds) echo(user_data, request);
}

static void quote(void *user_data, quark_request_t *request) {
    quark_bytes_t *reply = NULL;
    quark_error_t *error = NULL;
    OK(quark_silo_call(quark_request_silo(request), "Price", "tea", "get", QUARK_BYTES(""), LIMIT, &reply, &error));
    quark_bytes_free(reply);
    echo(user_data, request);
}

static void ended(void *user_data, quark_bytes_t *reply, quark_error_t *error) {
    CHECK(error == NULL);
    quark_bytes_free(reply);
    count(user_data);
}

static void a_burst_for_a_handler_that_blocks_waits_its_turn(void) {
    quark_error_t *error = NULL;
    quark_silo_t *silo = NULL;
    quark_config_t *config = config_of("quotes", "memory://burst");
    quark_config_set_handler_for(config, "Quote", quote, NULL, NULL);
    quark_config_set_handler_for(config, "Price", price, NULL, NULL);
    OK(quark_silo_start(config, &silo, &error));
    quark_config_free(config);
    for (int i = 0; i < BURST; ++i) {
        CHECK(quark_silo_call_async(silo, "Quote", "tea", "get", QUARK_BYTES(""), LIMIT, ended, &answered, NULL) == QUARK_OK);
    }
    wait_for(&holding, CROWD);
    count(&is_open);
    for (int i = 0; i < counted(&holding); ++i) echo(NULL, held[i]);
    wait_for(&answered, BURST);
    OK(quark_silo_stop(silo, LIMIT, &error));
    quark_silo_free(silo);
}

static void a_one_way_request_that_fails_leaves_a_line_on_standard_error(void) {
    quark_error_t *error = NULL;
    char text[4096] = "";
    FILE *file = tmpfile();
    const int original = dup(2);
    CHECK(file != NULL && dup2(fileno(file), 2) == 2);
    quark_silo_t *silo = start_echo("audit", "memory://audit", NULL);
    const bool is_sent = quark_silo_notify(silo, "Audit", "shop", "fail", QUARK_BYTES(""), 0, NULL) == QUARK_OK;
    quark_silo_stop(silo, LIMIT, &error);
    quark_silo_free(silo);
    CHECK(dup2(original, 2) == 2 && is_sent && error == NULL);
    rewind(file);
    CHECK(fread(text, 1, sizeof text - 1, file) > 0 && strstr(text, "as asked") != NULL);
    fclose(file);
}

/* Broadcasts to the worker and to a second silo, and then ends the worker. */
static void *use_the_worker(void *unused) {
    quark_error_t *error = NULL;
    quark_replies_t *replies = NULL;
    quark_bytes_t *reply = NULL;
    quark_silo_t *other = start_echo("a", "memory://service", NULL);
    OK(quark_silo_wait_for(other, "worker", LIMIT, &error));
    OK(quark_silo_broadcast(other, "Cache", "drop it", QUARK_BYTES("key"), LIMIT, &replies, &error));
    CHECK(quark_replies_count(replies) == 2 && strcmp(quark_replies_silo_id(replies, 0), "a") == 0);
    OK(quark_replies_get(replies, 0, &reply, &error));
    CHECK(memcmp(quark_bytes_data(reply), "key", 3) == 0);
    quark_bytes_free(reply);
    FAILS(quark_replies_get(replies, 1, &reply, &error), QUARK_HANDLER_FAILED, "worker");
    FAILS(quark_replies_get(replies, 2, &reply, &error), QUARK_INVALID_ARGUMENT, "index=2");
    quark_replies_free(replies);
    /* The fallback handler gets only the call without the mark. */
    quark_mark_call_to_actor(true);
    FAILS(quark_silo_call(other, "Cart", "ann", "add", QUARK_BYTES(""), LIMIT, &reply, &error), QUARK_NO_HANDLER, "actor's proxy");
    OK(quark_silo_call(other, "Cart", "ann", "add", QUARK_BYTES(""), LIMIT, &reply, &error));
    quark_bytes_free(reply);
    OK(quark_silo_stop(other, LIMIT, &error));
    quark_silo_free(other);
    kill(getpid(), SIGTERM);
    return unused;
}

static void fail_with_own_id(void *user_data, quark_request_t *request) {
    (void)user_data;
    quark_request_fail(request, quark_silo_id(quark_request_silo(request)));
}

static void a_worker_of_handlers_needs_no_store(void) {
    pthread_t user;
    quark_config_t *config = config_of("worker", "memory://service");
    CHECK(quark_run_worker(config, 0) == 1);
    quark_config_set_handler_for(config, "Cache", fail_with_own_id, NULL, NULL);
    CHECK(pthread_create(&user, NULL, use_the_worker, NULL) == 0);
    CHECK(quark_run_worker(config, 0) == 0 && pthread_join(user, NULL) == 0);
    quark_config_free(config);
}

int main(void) {
    a_one_way_request_that_fails_leaves_a_line_on_standard_error();
    a_burst_for_a_handler_that_blocks_waits_its_turn();
    a_worker_of_handlers_needs_no_store();
    return 0;
}
