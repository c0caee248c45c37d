/* Calls every function of quark.h with arguments that it must reject. The calls are generated from the header
 * (programs/sweep.rs); this file has the objects they use and the checks. All failures are reported, not only the
 * first. With the argument "forked", each function is called in a forked child instead, with valid arguments. */
#define _GNU_SOURCE
#include "check.h"
#include <signal.h>
#include <stdint.h>
#include <sys/wait.h>
#include <unistd.h>

enum expectation {
    FINE,    /* QUARK_OK */
    REFUSED, /* QUARK_INVALID_ARGUMENT, and the message names the argument */
    ENDS,    /* QUARK_OK, and the callback gets QUARK_INVALID_ARGUMENT */
    STOPPED, /* QUARK_NOT_RUNNING; for asynchronous calls, passed to the callback */
    ANY      /* QUARK_OK, QUARK_INVALID_ARGUMENT, or a code documented in the function's comment */
};

/* Initial value of outputs: not a valid address. A failing call must not change it. */
#define POISON(type) ((type)(uintptr_t)0x5a5a5a5a5a5a5a58)

static const char *function, *argument, *variant;
static int failures, taken, let_go_of, called, ended;
static quark_status_t last_code;
static char last_message[256];
static char *long_text;
static quark_bytes_view_t no_bytes = {NULL, 3}, endless = {(const uint8_t *)"x", SIZE_MAX};

static void complain(const char *what, const char *detail) {
    fprintf(stderr, "%s, %s=%s: %s%.200s\n", function, argument, variant, what, detail);
    ++failures;
}

static void begin(const char *of_function, const char *of_argument, const char *of_variant) {
    function = of_function;
    argument = of_argument;
    variant = of_variant;
}

/* Returns whether a message contains a name as a whole word. */
static bool names(const char *message, const char *name) {
    const char *part = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_";
    for (const char *at = message; (at = strstr(at, name)) != NULL; ++at) {
        char after = at[strlen(name)];
        bool whole = (after == '\0' || strchr(part, after) == NULL);
        if (whole && (at == message || strchr(part, at[-1]) == NULL)) {
            return true;
        }
    }
    return false;
}

/* Checks a status. `message` is NULL if the function gives none. The message may name `setting` instead of the
 * argument. */
static void check_status(quark_status_t status, const char *message, enum expectation wanted, const char *setting, const char *codes) {
    const char *name = quark_status_name(status);
    bool refused = status == QUARK_INVALID_ARGUMENT;
    if (wanted == FINE || wanted == ENDS) {
        if (status != QUARK_OK) {
            complain("wanted OK, got ", name ? name : "no status");
            complain("  ", message ? message : "no message");
        }
    } else if (wanted == STOPPED && status != QUARK_NOT_RUNNING) {
        complain("wanted NOT_RUNNING, got ", name ? name : "no status");
    } else if (wanted == STOPPED) {
        return;
    } else if (wanted == REFUSED && !refused) {
        complain("wanted INVALID_ARGUMENT, got ", name ? name : "no status");
    } else if (!refused && status != QUARK_OK && (name == NULL || !names(codes, name))) {
        complain("a code that its comment does not name: ", name ? name : "no status");
    }
    if (refused && message != NULL && strcmp(argument, "everything") != 0) {
        if (!names(message, argument) && (setting == NULL || !names(message, setting))) {
            complain("the message does not name it: ", message);
        }
    }
}

/* ---- Callbacks -------------------------------------------------------------------------------------------------- */

static char token;

static void let_go(void *user_data) {
    CHECK(user_data == NULL || user_data == &token);
    count(&let_go_of);
}

static void note_ending(void *user_data, bool has_result, quark_error_t *error) {
    CHECK(user_data == NULL || user_data == &token);
    CHECK(has_result == (error == NULL));
    pthread_mutex_lock(&check_lock);
    last_code = quark_error_code(error);
    snprintf(last_message, sizeof last_message, "%s", quark_error_message(error));
    pthread_mutex_unlock(&check_lock);
    quark_error_free(error);
    count(&ended);
}

static void on_reply(void *user_data, quark_bytes_t *reply, quark_error_t *error) {
    note_ending(user_data, reply != NULL, error);
    quark_bytes_free(reply);
}

static void on_response(void *user_data, quark_envelope_t *response, quark_error_t *error) {
    note_ending(user_data, response != NULL, error);
    quark_envelope_free(response);
}

static void on_items(void *user_data, quark_items_t *items, quark_error_t *error) {
    note_ending(user_data, items != NULL, error);
    quark_items_free(items);
}

/* Count the calls made only to obtain a request or a call handle, and their outcomes. */
static int aside, aside_ended;

static void on_reply_aside(void *user_data, quark_bytes_t *reply, quark_error_t *error) {
    (void)user_data;
    quark_bytes_free(reply);
    quark_error_free(error);
    count(&aside_ended);
}

/* Waits for the outcome of the last call. */
static void wait_for_ending(enum expectation wanted, const char *codes) {
    wait_for(&ended, ++called);
    check_status(last_code, last_message, wanted == ENDS ? REFUSED : wanted == STOPPED ? STOPPED : ANY, NULL, codes);
}

static void on_event(void *user_data, int32_t kind, const quark_silo_info_t *silo) {
    (void)user_data, (void)kind;
    CHECK(quark_silo_info_id(silo) != NULL);
}

static void on_ownership(void *user_data, const quark_ownership_change_t *change) {
    CHECK(user_data == NULL || user_data == &token);
    CHECK(change->lost != NULL && change->gained != NULL && change->owned != NULL);
}

static bool give_credentials(void *user_data, char *user, char *password) {
    (void)user_data;
    strcpy(user, "sweep");
    strcpy(password, "canary-sweep");
    return true;
}

static bool choose_the_first(void *user_data, const char *actor_type, const char *actor_id, const quark_silo_list_t *silos,
                             const char *local_id, char *chosen) {
    CHECK(user_data == NULL || user_data == &token);
    CHECK(actor_type != NULL && actor_id != NULL && local_id != NULL);
    strcpy(chosen, quark_silo_info_id(quark_silo_list_at(silos, 0)));
    return true;
}

static void on_log(void *user_data, int32_t level, const char *target, const char *message) {
    (void)user_data;
    CHECK(level >= 1 && level <= 5 && target != NULL && message != NULL);
}

/* Keeps the request if the method is `keep` or `keep parts`, else echoes it. */
static quark_request_t *kept;
static int keeps, keeps_for_parts;

static void keep_or_echo(void *user_data, quark_request_t *request) {
    if (strcmp(quark_request_method_name(request), "keep parts") == 0) {
        kept = request;
        count(&keeps_for_parts);
        return;
    }
    if (strcmp(quark_request_method_name(request), "keep") != 0) {
        echo(user_data, request);
        return;
    }
    kept = request;
    count(&keeps);
}

static void keep_or_echo_all(void *user_data, quark_request_t *const *requests, size_t n) {
    for (size_t i = 0; i < n; ++i) keep_or_echo(user_data, requests[i]);
}

static void on_saved(void *user_data, quark_bytes_t *reply, quark_error_t *error) {
    (void)user_data;
    quark_bytes_free(reply);
    quark_error_free(error);
}

static void let_go_on(void *user_data) { CHECK(user_data == NULL || user_data == &token); }

/* Actors leave a turn unfinished in `kept_turn`: that of the method `keep` or, if the actor's id begins with `start`,
 * that of its activation. */
static quark_turn_t *kept_turn;
static quark_context_t *kept_context;
static int turns;

static void keep_turn(quark_turn_t *turn) {
    kept_turn = turn;
    quark_context_free(kept_context);
    kept_context = quark_context_current();
    count(&turns);
}

static bool keeps_start(const quark_turn_t *turn) { return strncmp(quark_turn_actor_id(turn), "start", 5) == 0; }

static void activate(void *user_data, quark_turn_t *turn) {
    (void)user_data;
    if (keeps_start(turn)) {
        keep_turn(turn);
    } else {
        quark_turn_activated(turn, &token);
    }
}

static void on_turn(void *actor, quark_turn_t *turn) {
    (void)actor;
    if (strncmp(quark_turn_method_name(turn), "keep", 4) == 0 && !keeps_start(turn)) {
        keep_turn(turn);
    } else {
        quark_turn_reply(turn, quark_turn_arguments(turn));
    }
}

static const quark_actor_functions_t actors = {activate, on_turn, NULL, NULL};
static quark_bytes_view_t view;
static const quark_key_part_t key_part = {.text = "x"};
static const quark_letter_t letter = {"T", "1", "message", {NULL, 0}};

static void on_endings(void *user_data, const quark_ending_t *endings, size_t n) {
    (void)user_data;
    for (size_t i = 0; i < n; ++i) on_reply(endings[i].user_data, endings[i].reply, endings[i].error);
}

/* ---- Objects: make_ creates a new one, lend_ returns a shared one ----------------------------------------------- */

static quark_config_t *make_config(void) {
    static int number;
    char id[32];
    snprintf(id, sizeof id, "sweep-%d", ++number);
    quark_config_t *config = quark_config_new(id);
    CHECK(quark_config_set_membership(config, "memory://sweep") == QUARK_OK);
    return config;
}

static quark_config_t *make_actors_config(void) {
    quark_config_t *config = make_config();
    CHECK(quark_config_set_actor(config, "T", &actors, NULL, NULL) == QUARK_OK);
    return config;
}

/* A config that can start any kind of object. */
static const quark_config_t *lend_config(void) {
    static quark_config_t *config;
    if (config == NULL) {
        config = make_config();
        CHECK(quark_config_set_advertise(config, "127.0.0.1:9") == QUARK_OK);
        CHECK(quark_config_set_membership(config, "memory://sweep-lent") == QUARK_OK);
    }
    return config;
}

static quark_silo_t *make_silo(void) {
    quark_error_t *error = NULL;
    quark_silo_t *silo = NULL;
    quark_config_t *config = make_config();
    CHECK(quark_config_set_handler(config, keep_or_echo, NULL, NULL) == QUARK_OK);
    OK(quark_silo_start(config, &silo, &error));
    quark_config_free(config);
    return silo;
}

static quark_client_t *make_client(void) {
    quark_error_t *error = NULL;
    quark_client_t *client = NULL;
    quark_config_t *config = make_config();
    OK(quark_client_start(config, &client, &error));
    quark_config_free(config);
    return client;
}

static quark_membership_t *make_membership(void) {
    quark_error_t *error = NULL;
    quark_membership_t *membership = NULL;
    OK(quark_membership_new(lend_config(), &membership, &error));
    return membership;
}

static quark_transport_t *make_transport(void) {
    quark_error_t *error = NULL;
    quark_transport_t *transport = NULL;
    OK(quark_transport_new(lend_config(), &transport, &error));
    return transport;
}

static quark_ring_t *make_ring(void) {
    quark_error_t *error = NULL;
    quark_ring_t *ring = quark_ring_new();
    OK(quark_ring_add(ring, "a", 10, NULL, &error));
    return ring;
}

static quark_loop_t *make_loop(void) {
    quark_error_t *error = NULL;
    quark_loop_t *event_loop = NULL;
    OK(quark_loop_new(&event_loop, &error));
    return event_loop;
}

static quark_envelope_t *make_envelope(void) {
    quark_envelope_t *envelope = quark_envelope_new();
    CHECK(quark_envelope_set_text(envelope, QUARK_ENVELOPE_ACTOR_TYPE, "T") == QUARK_OK);
    CHECK(quark_envelope_set_text(envelope, QUARK_ENVELOPE_ACTOR_ID, "1") == QUARK_OK);
    return envelope;
}

#define LENT(type, name)                  \
    static type *lent_##name;             \
    static type *lend_##name(void) {      \
        if (lent_##name == NULL) {        \
            lent_##name = make_##name();  \
        }                                 \
        return lent_##name;               \
    }

LENT(quark_silo_t, silo)
LENT(quark_client_t, client)
LENT(quark_membership_t, membership)
LENT(quark_ring_t, ring)
LENT(quark_loop_t, loop)
LENT(quark_envelope_t, envelope)

/* A transport that is started and linked to the shared silo. */
static quark_transport_t *lent_transport;
static quark_transport_t *lend_transport(void) {
    if (lent_transport == NULL) {
        quark_error_t *error = NULL;
        lent_transport = make_transport();
        OK(quark_transport_start(lent_transport, &error));
        connect_to(lent_transport, quark_silo_id(lend_silo()), quark_silo_endpoint(lend_silo()));
    }
    return lent_transport;
}

#define STOPPED_ONE(name, start, ...)                     \
    static quark_##name##_t *ended_##name;                \
    static quark_##name##_t *stopped_##name(void) {       \
        if (ended_##name == NULL) {                       \
            quark_error_t *error = NULL;                  \
            ended_##name = make_##name();                 \
            start;                                        \
            OK(quark_##name##_stop(__VA_ARGS__, &error)); \
        }                                                 \
        return ended_##name;                              \
    }

STOPPED_ONE(silo, , ended_silo, 1000)
STOPPED_ONE(client, , ended_client, 1000)
STOPPED_ONE(membership, OK(quark_membership_start(ended_membership, &error)), ended_membership)
STOPPED_ONE(transport, OK(quark_transport_start(ended_transport, &error)), ended_transport, 1000)

static quark_request_t *make_request(void) {
    CHECK(quark_silo_call_async(lend_silo(), "T", "1", "keep", QUARK_BYTES("x"), 60000, on_reply_aside, NULL, NULL) == QUARK_OK);
    ++aside;
    static int wanted;
    wait_for(&keeps, ++wanted);
    return kept;
}

static quark_silo_t *actors_silo;
static quark_client_t *client_with_store;

static quark_turn_t *wait_for_turn(void) {
    static int wanted;
    wait_for(&turns, ++wanted);
    return kept_turn;
}

static quark_silo_t *lend_silo_with_store(void) {
    if (actors_silo == NULL) {
        quark_error_t *error = NULL;
        quark_config_t *config = make_actors_config();
        CHECK(quark_config_set_membership(config, "memory://sweep-actors") == QUARK_OK);
        CHECK(quark_config_set_storage(config, "memory://sweep-actors") == QUARK_OK);
        CHECK(quark_config_set_actor_method(config, "T", "keep_beside", "()", true) == QUARK_OK);
        CHECK(quark_config_set_actor_job(config, "T", "keep_job", "()") == QUARK_OK);
        CHECK(quark_config_set_actor_job(config, "T", "echo_job", "()") == QUARK_OK);
        /* One turn is lent to many cases, which take minutes under valgrind. */
        CHECK(quark_config_set_actor_turn_timeout_ms(config, "T", 3600000) == QUARK_OK);
        OK(quark_silo_start(config, &actors_silo, &error));
        quark_config_free(config);
    }
    return actors_silo;
}

static quark_client_t *lend_client_with_store(void) {
    if (client_with_store == NULL) {
        lend_silo_with_store();
        quark_config_t *config = config_of(NULL, "memory://sweep-actors");
        CHECK(quark_client_start(config, &client_with_store, NULL) == QUARK_OK);
        quark_config_free(config);
    }
    return client_with_store;
}

static quark_turn_t *make_turn_of(const char *kind, const char *method) {
    static int number;
    char id[32];
    snprintf(id, sizeof id, "%s-%d", kind, ++number);
    CHECK(quark_silo_notify(lend_silo_with_store(), "T", id, method, QUARK_BYTES("x"), 60000, NULL) == QUARK_OK);
    return wait_for_turn();
}

static void keep_granted(void *job, quark_turn_t *turn) { (void)job, keep_turn(turn); }

static void end_job(void *job, quark_bytes_t *reply, quark_error_t *error) {
    on_saved(NULL, reply, error);
    quark_turn_reply(job, QUARK_BYTES(""));
}

static quark_turn_t *make_job(void) {
    static int number;
    char id[32];
    snprintf(id, sizeof id, "job-%d", ++number);
    CHECK(quark_silo_enqueue(lend_silo_with_store(), &(quark_letter_t){"T", id, "keep_job", {NULL, 0}}, NULL, NULL, 60000, NULL) == QUARK_OK);
    return wait_for_turn();
}

static quark_step_t *make_step(void) {
    static int number;
    char name[32];
    snprintf(name, sizeof name, "step-%d", ++number);
    return quark_step_new(name, QUARK_STEP_FUNCTION, on_turn, NULL);
}

static quark_step_t *make_wait_for_signal(void) { return quark_step_new_signal("wait"); }

/* A list of one step. After a fork, the parent keeps it. */
static quark_step_t *const *lend_steps(void) {
    static quark_step_t *lent[100];
    static size_t count;
    lent[count] = make_step();
    return &lent[count++];
}

static const quark_letter_t job_letter = {"T", "handled", "echo_job", {NULL, 0}};

static quark_step_t *make_child(void) { return quark_step_new_child("child", &job_letter); }

static quark_step_t *make_step_with_undo(void) {
    quark_step_t *step = make_step();
    CHECK(quark_step_set_undo(step, &job_letter) == QUARK_OK);
    return step;
}

static quark_start_options_t *make_start_options(void) { return quark_start_options_new(); }
LENT(quark_start_options_t, start_options)

static quark_jobs_t *make_jobs(void) {
    quark_jobs_t *jobs = NULL;
    CHECK(quark_silo_jobs(lend_silo_with_store(), &jobs) == QUARK_OK);
    return jobs;
}

static const quark_terms_t terms = {3600000, 1, "skip"};

static const char *lend_delayed_job_id(void) {
    static char id[128];
    if (id[0] == '\0') {
        quark_jobs_t *jobs = make_jobs();
        quark_bytes_t *made = NULL;
        CHECK(quark_jobs_start_with(jobs, &(quark_letter_t){"later", "1", QUARK_TASK, {NULL, 0}}, &terms, NULL, 60000, &made, NULL) == QUARK_OK);
        snprintf(id, sizeof id, "%.*s", (int)quark_bytes_view(made).len, (const char *)quark_bytes_view(made).data);
        quark_bytes_free(made);
        quark_jobs_free(jobs);
    }
    return id;
}

/* That of a job which has ended. */
static const char *lend_job_id(void) {
    static char id[128];
    if (id[0] == '\0') {
        quark_jobs_t *jobs = make_jobs();
        quark_bytes_t *made = NULL, *result = NULL;
        CHECK(quark_jobs_start(jobs, &job_letter, NULL, 60000, &made, NULL) == QUARK_OK);
        snprintf(id, sizeof id, "%.*s", (int)quark_bytes_view(made).len, (const char *)quark_bytes_view(made).data);
        CHECK(quark_jobs_result(jobs, id, 60000, &result, NULL) == QUARK_OK);
        quark_bytes_free(made);
        quark_bytes_free(result);
        quark_jobs_free(jobs);
    }
    return id;
}

static quark_config_t *make_jobs_config(void) {
    quark_config_t *config = make_actors_config();
    CHECK(quark_config_set_actor_job(config, "T", "work", "()") == QUARK_OK);
    return config;
}

static quark_config_t *make_tasks_config(void) {
    quark_config_t *config = make_config();
    CHECK(quark_config_set_task(config, "task", on_turn, NULL, NULL) == QUARK_OK);
    return config;
}

static bool on_listed_job(void *user_data, quark_bytes_view_t job) {
    (void)user_data;
    return job.len > 0;
}

static bool fits_always(void *user_data, quark_bytes_view_t value) {
    (void)user_data, (void)value;
    return true;
}

static bool write_undo(void *user_data, quark_bytes_view_t result, quark_letter_t *undo) {
    (void)user_data, (void)result;
    *undo = letter;
    return true;
}

static quark_turn_t *make_turn_of_job(void) {
    quark_turn_t *job = make_job();
    CHECK(quark_turn_ask_async(job, keep_granted, end_job, job) == QUARK_OK);
    return wait_for_turn();
}

static quark_turn_t *make_turn(void) { return make_turn_of("turn", "keep"); }

static quark_turn_t *make_interleaved(void) { return make_turn_of("turn", "keep_beside"); }

/* The start of an actor, whose first request is then echoed. */
static quark_turn_t *make_start(void) { return make_turn_of("start", "keep"); }

static quark_context_t *make_context(void) {
    quark_turn_free(make_turn());
    quark_context_t *context = kept_context;
    kept_context = NULL;
    return context;
}

static quark_test_network_t *make_test_network(void) {
    quark_error_t *error = NULL;
    quark_test_network_t *network = NULL;
    OK(quark_test_network_new("sweep-network", 0, &network, &error));
    return network;
}

static quark_parts_t *reading;

/* A request whose caller reads parts. */
static quark_request_t *make_request_for_parts(void) {
    quark_error_t *error = NULL;
    quark_parts_free(reading);
    OK(quark_silo_call_parts(lend_silo(), "T", "1", "keep parts", QUARK_BYTES("x"), 60000, &reading, &error));
    static int wanted;
    wait_for(&keeps_for_parts, ++wanted);
    return kept;
}

static quark_parts_t *make_parts(void) {
    quark_error_t *error = NULL;
    quark_parts_t *parts = NULL;
    OK(quark_silo_call_parts(lend_silo(), "T", "1", "echo", QUARK_BYTES("x"), 60000, &parts, &error));
    return parts;
}

static quark_pages_t *make_pages(void) {
    quark_error_t *error = NULL;
    quark_pages_t *pages = NULL;
    OK(quark_silo_states(lend_silo_with_store(), "T", 60000, &pages, &error));
    return pages;
}

static quark_items_t *make_items(void) {
    quark_error_t *error = NULL;
    quark_items_t *items = NULL;
    quark_turn_t *turn = make_turn();
    OK(quark_turn_log_append(turn, "x", QUARK_BYTES("x"), 1, NULL, &error));
    OK(quark_turn_log_last(turn, "x", 1, &items, &error));
    quark_turn_free(turn);
    return items;
}

static quark_replies_t *make_replies(void) {
    quark_error_t *error = NULL;
    quark_replies_t *replies = NULL;
    OK(quark_silo_broadcast(lend_silo(), "T", "echo", QUARK_BYTES("x"), 60000, &replies, &error));
    return replies;
}

static quark_call_t *make_call(void) {
    quark_call_t *call = NULL;
    CHECK(quark_silo_call_async(lend_silo(), "T", "1", "echo", QUARK_BYTES("x"), 60000, on_reply_aside, NULL, &call) == QUARK_OK);
    ++aside;
    return call;
}

static quark_bytes_t *make_bytes(void) {
    quark_error_t *error = NULL;
    quark_bytes_t *bytes = NULL;
    OK(quark_envelope_encode(lend_envelope(), &bytes, &error));
    return bytes;
}

static quark_error_t *make_error(void) {
    quark_error_t *error = NULL;
    CHECK(quark_ring_remove(NULL, "a", NULL, &error) == QUARK_INVALID_ARGUMENT);
    return error;
}

static char *make_string(void) {
    quark_error_t *error = NULL;
    char *owner = NULL;
    OK(quark_silo_owner(lend_silo(), "T", "1", &owner, &error));
    return owner;
}

static quark_silo_list_t *make_silo_list(void) {
    quark_error_t *error = NULL;
    quark_silo_list_t *silos = NULL;
    OK(quark_silo_silos(lend_silo(), &silos, &error));
    return silos;
}

static quark_hash_ranges_t *make_hash_ranges(void) {
    quark_error_t *error = NULL;
    quark_hash_ranges_t *ranges = NULL;
    OK(quark_ring_ranges(lend_ring(), "a", &ranges, &error));
    return ranges;
}

static quark_ring_moves_t *make_ring_moves(void) {
    quark_error_t *error = NULL;
    quark_ring_moves_t *moves = NULL;
    quark_ring_t *empty = quark_ring_new();
    OK(quark_ring_moves(empty, lend_ring(), &moves, &error));
    quark_ring_free(empty);
    return moves;
}

static quark_explanation_t *make_explanation(void) {
    quark_error_t *error = NULL;
    quark_explanation_t *explanation = NULL;
    OK(quark_silo_explain(lend_silo(), "T", "1", &explanation, &error));
    return explanation;
}

LENT(quark_silo_list_t, silo_list)
LENT(quark_hash_ranges_t, hash_ranges)
LENT(quark_ring_moves_t, ring_moves)
LENT(quark_explanation_t, explanation)
LENT(quark_error_t, error)
LENT(quark_bytes_t, bytes)
LENT(quark_request_t, request)
LENT(quark_turn_t, turn)
LENT(quark_turn_t, job)
LENT(quark_jobs_t, jobs)
LENT(quark_parts_t, parts)
LENT(quark_pages_t, pages)
LENT(quark_items_t, items)
LENT(quark_replies_t, replies)
LENT(quark_context_t, context)
LENT(quark_test_network_t, test_network)

/* `quark_silo_settle` would wait for it. */
static void end_lent_job(void) {
    quark_turn_reply(lent_job, QUARK_BYTES(""));
    lent_job = NULL;
}

static const quark_silo_info_t *lend_silo_info(void) { return quark_silo_list_at(lend_silo_list(), 0); }

/* Invalid settings are reported by the setter or, at the latest, by the start. A silo that starts must work. */
static void start_with(const quark_config_t *config, enum expectation wanted, const char *setting) {
    quark_silo_t *silo = NULL;
    quark_error_t *error = NULL;
    quark_status_t status = quark_silo_start(config, &silo, &error);
    check_status(status, quark_error_message(error), wanted, setting, "UNAUTHENTICATED INCOMPATIBLE");
    if (status == QUARK_OK) {
        quark_bytes_t *reply = NULL;
        status = quark_silo_call(silo, "T", "1", "echo", QUARK_BYTES("x"), 0, &reply, &error);
        if (status == QUARK_INTERNAL || status == QUARK_INVALID_ARGUMENT) {
            complain("a call then fails: ", quark_error_message(error));
        }
        quark_bytes_free(reply);
        quark_silo_free(silo);
    }
    quark_error_free(error);
}

/* ---- In a forked child ------------------------------------------------------------------------------------------ */

static bool begin_child(void) {
    pid_t child = fork();
    CHECK(child >= 0);
    if (child == 0) {
        /* Kills the child if it hangs. */
        alarm(20);
    }
    return child == 0;
}

static void end_child(bool is_good) { _exit(is_good ? 0 : 1); }

static void wait_for_child(void) {
    int status = 0;
    CHECK(wait(&status) > 0);
    if (WIFSIGNALED(status)) {
        complain("the child was killed, by ", strsignal(WTERMSIG(status)));
    } else if (WEXITSTATUS(status) != 0) {
        complain("neither NOT_RUNNING nor the neutral value", "");
    }
}

#include "sweep_cases.h"

/* Prints the call that crashed. */
static void crashed(int signal_number) {
    const char *parts[] = {"crashed: ", function, ", ", argument, "=", variant, "\n"};
    for (size_t i = 0; i < sizeof parts / sizeof *parts; i++) {
        if (parts[i] != NULL && write(2, parts[i], strlen(parts[i])) < 0) {
            break;
        }
    }
    signal(signal_number, SIG_DFL);
    raise(signal_number);
}

int main(int given, char **arguments) {
    signal(SIGABRT, crashed);
    signal(SIGSEGV, crashed);
    CHECK(quark_set_log_callback(NULL, NULL, NULL, 0) == QUARK_OK);
    long_text = malloc((1 << 20) + 1);
    memset(long_text, 'x', 1 << 20);
    long_text[1 << 20] = '\0';

    if (given == 2 && strcmp(arguments[1], "forked") == 0) {
        forked();
    } else {
        sweep();
    }

    CHECK(quark_set_log_callback(NULL, NULL, NULL, 0) == QUARK_OK);
    quark_request_free(lent_request);
    quark_silo_list_free(lent_silo_list);
    quark_hash_ranges_free(lent_hash_ranges);
    quark_ring_moves_free(lent_ring_moves);
    quark_explanation_free(lent_explanation);
    quark_error_free(lent_error);
    quark_bytes_free(lent_bytes);
    quark_envelope_free(lent_envelope);
    quark_ring_free(lent_ring);
    quark_start_options_free(lent_start_options);
    quark_loop_free(lent_loop);
    quark_transport_free(lent_transport);
    quark_membership_free(lent_membership);
    quark_client_free(lent_client);
    quark_client_free(ended_client);
    quark_membership_free(ended_membership);
    quark_transport_free(ended_transport);
    quark_silo_free(ended_silo);
    quark_parts_free(reading);
    quark_parts_free(lent_parts);
    quark_pages_free(lent_pages);
    quark_items_free(lent_items);
    quark_replies_free(lent_replies);
    quark_silo_free(lent_silo);
    quark_turn_free(lent_turn);
    end_lent_job();
    quark_jobs_free(lent_jobs);
    quark_client_free(client_with_store);
    quark_silo_free(actors_silo);
    quark_context_free(lent_context);
    quark_context_free(kept_context);
    quark_test_network_free(lent_test_network);
    quark_config_free((quark_config_t *)lend_config());
    free(long_text);

    /* Every finalizer must have run once, and every call must have one outcome. */
    if (taken != let_go_of || called != ended || aside != aside_ended) {
        fprintf(stderr, "%d of %d finalizers ran, %d of %d calls ended, %d of %d aside\n", let_go_of, taken, ended, called,
                aside_ended, aside);
        ++failures;
    }
    return failures != 0;
}
