/* Handlers that are slow or never return, and callers that give up. Two silos in one process, over a real
 * connection. */
#define _GNU_SOURCE
#include "check.h"

#include <dirent.h>
#include <stdatomic.h>
#include <unistd.h>

static int entered, given_up, ended;
static atomic_bool over;

/* FAULTS.md row 6: does not return until the end of the test. */
static void stuck(void *user_data, quark_request_t *request) {
    (void)user_data;
    count(&entered);
    while (!atomic_load(&over)) {
        usleep(1000);
    }
    quark_request_reply(request, QUARK_BYTES("late"));
}

/* Works until the caller has given up. */
static void watching(void *user_data, quark_request_t *request) {
    (void)user_data;
    /* A call of "expires" may have timed out already. The others are cancelled only after the handler has begun. */
    CHECK(strcmp(quark_request_method_name(request), "expires") == 0 || !quark_request_is_abandoned(request));
    count(&entered);
    for (int i = 0; i < 20000 && !quark_request_is_abandoned(request); i++) {
        usleep(1000);
    }
    if (!quark_request_is_abandoned(request)) out_of_time("the caller gives up");
    count(&given_up);
    /* Freeing the request answers it. The answer must not arrive before the caller's own timeout. */
    usleep(100 * 1000);
    quark_request_free(request);
}

static void on_ended(void *user_data, quark_bytes_t *reply, quark_error_t *error) {
    int wanted = *(int *)user_data;
    CHECK(quark_error_code(error) == wanted);
    quark_bytes_free(reply);
    quark_error_free(error);
    count(&ended);
}

/* Returns true if the threads of Quark block SIGPIPE, as they do all signals that are meant for the program. */
static bool sigpipe_is_blocked(void) {
    DIR *tasks = opendir("/proc/self/task");
    CHECK(tasks != NULL);
    int drivers = 0, workers = 0, open = 0;
    for (struct dirent *task; (task = readdir(tasks)) != NULL;) {
        char path[300], line[300], name[100] = "";
        snprintf(path, sizeof path, "/proc/self/task/%s/status", task->d_name);
        FILE *status = fopen(path, "r");
        while (status != NULL && fgets(line, sizeof line, status) != NULL) {
            unsigned long long blocked;
            sscanf(line, "Name: %99s", name);
            bool works = strcmp(name, "quark-handler") == 0 || strcmp(name, "quark-callback") == 0;
            if ((works || strcmp(name, "quark-io") == 0) && sscanf(line, "SigBlk: %llx", &blocked) == 1) {
                *(works ? &workers : &drivers) += 1;
                open += (blocked & (1ull << (13 - 1))) == 0;
            }
        }
        if (status != NULL) {
            fclose(status);
        }
    }
    closedir(tasks);
    return drivers == 1 && workers > 0 && open == 0;
}

/* Calls until one request has reached the handler. On a busy machine a request can expire on its way. */
static void expire_in(quark_silo_t *caller, const char *type, int timeout) {
    quark_bytes_t *reply = NULL;
    quark_error_t *error = NULL;
    for (int before = counted(&entered); counted(&entered) == before;) {
        FAILS(quark_silo_call(caller, type, "1", "expires", QUARK_BYTES(""), timeout, &reply, &error), QUARK_TIMEOUT, "deadline");
    }
}

int main(void) {
    quark_error_t *error = NULL;
    quark_silo_t *host = NULL, *caller = NULL;
    quark_config_t *config = quark_config_new("host");
    quark_config_set_membership(config, "memory://pressure");
    quark_config_set_handler_for(config, "Stuck", stuck, NULL, NULL);
    quark_config_set_handler_for(config, "Watching", watching, NULL, NULL);
    quark_config_set_handler_for(config, "Echo", echo, NULL, NULL);
    CHECK(quark_config_set_inbox_capacity(config, 4) == QUARK_OK);
    CHECK(quark_config_set_inbox_bytes(config, 1 << 20) == QUARK_OK);
    CHECK(quark_config_set_answer_capacity(config, 1 << 20) == QUARK_OK);
    OK(quark_silo_start(config, &host, &error));
    quark_config_free(config);
    config = quark_config_new("caller");
    quark_config_set_membership(config, "memory://pressure");
    quark_config_set_handler_for(config, "Nothing", echo, NULL, NULL);
    CHECK(quark_config_set_outbox_capacity(config, 1000) == QUARK_OK);
    CHECK(quark_config_set_max_pending(config, 1000) == QUARK_OK);
    OK(quark_silo_start(config, &caller, &error));
    quark_config_free(config);
    /* Polls, because a new thread does not have its name and signal mask at once. */
    while (!sigpipe_is_blocked()) {
        usleep(1000);
    }

    /* FAULTS.md row 6: the caller's deadline expires, while other handlers, replies and the silo keep working. */
    quark_bytes_t *reply = NULL;
    OK(quark_silo_call(caller, "Echo", "1", "", QUARK_BYTES("x"), 20000, &reply, &error));
    quark_bytes_free(reply);
    expire_in(caller, "Stuck", 500);
    FAILS(quark_silo_call(host, "Stuck", "1", "", QUARK_BYTES(""), 100, &reply, &error), QUARK_TIMEOUT, "no reply");
    for (int i = 0; i < 100; i++) {
        OK(quark_silo_call(caller, "Echo", "1", "", QUARK_BYTES("x"), 20000, &reply, &error));
        quark_bytes_free(reply);
    }

    /* Four requests fill the inbox of the stuck handler. The fifth is refused at once. Other inboxes are unaffected. */
    static int timeout = QUARK_TIMEOUT;
    for (int i = 0; i < 2; i++) {
        OK(quark_silo_call_async(caller, "Stuck", "1", "", QUARK_BYTES(""), 1000, on_ended, &timeout, NULL));
    }
    for (int i = 0; i < 500; i++) {
        if (quark_silo_call(caller, "Stuck", "1", "", QUARK_BYTES(""), 500, &reply, &error) == QUARK_OVERLOADED) {
            break;
        }
        CHECK(i < 499);
        quark_error_free(error);
    }
    CHECK(quark_error_code(error) == QUARK_OVERLOADED && quark_error_delivered(error) == QUARK_DELIVERED_NO);
    CHECK(quark_error_retryable(error));
    quark_error_free(error);
    OK(quark_silo_call(caller, "Echo", "1", "", QUARK_BYTES("x"), 20000, &reply, &error));
    quark_bytes_free(reply);
    wait_for(&ended, 2);

    /* A handler can see that its caller cancelled the call or timed out. The caller is another silo or the same one. */
    static int cancelled = QUARK_CANCELLED;
    quark_silo_t *callers[] = {caller, host};
    for (int i = 0; i < 2; i++) {
        quark_call_t *call = NULL;
        int before = counted(&entered);
        OK(quark_silo_call_async(callers[i], "Watching", "1", "", QUARK_BYTES(""), 60000, on_ended, &cancelled, &call));
        wait_for(&entered, before + 1);
        CHECK(quark_call_cancel(call));
        quark_call_free(call);
        wait_for(&given_up, i + 1);
    }
    expire_in(caller, "Watching", 1000);
    wait_for(&given_up, 3);

    atomic_store(&over, true);
    quark_silo_stop(caller, 1000, NULL);
    quark_silo_stop(host, 1000, NULL);
    quark_silo_free(caller);
    quark_silo_free(host);
    return 0;
}
