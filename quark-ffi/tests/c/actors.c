/* Actors written in C: turns, states, failures, timers, reminders and moves. */
#include "check.h"
#include <stdint.h>

/* The data of an actor. */
typedef struct counter {
    long value;
    char id[32];
} counter_t;

static int activated, deactivated, freed, finalized, ticks, entered, last_reason;
/* A turn that the program ends later. */
static quark_turn_t *kept;
static int keeps;

static quark_bytes_view_t text(const char *text) {
    quark_bytes_view_t view = {(const uint8_t *)text, strlen(text)};
    return view;
}

static void activate(void *user_data, quark_turn_t *turn) {
    CHECK(strcmp(user_data, "counters") == 0);
    CHECK(strcmp(quark_turn_method_name(turn), "") == 0 && quark_turn_request(turn) == NULL);
    if (strcmp(quark_turn_actor_id(turn), "broken") == 0) {
        CHECK(quark_turn_fail(turn, "cannot start") == QUARK_OK);
        return;
    }
    counter_t *counter = calloc(1, sizeof *counter);
    snprintf(counter->id, sizeof counter->id, "%s", quark_turn_actor_id(turn));
    quark_bytes_view_t state;
    uint32_t schema = 0;
    if (quark_turn_state(turn, &state, &schema)) {
        CHECK(schema == 3 && state.len < 20);
        counter->value = strtol((const char *)state.data, NULL, 10);
    }
    count(&activated);
    CHECK(quark_turn_activated(turn, counter) == QUARK_OK);
}

/* Sets the state and replies with it. */
static void store(counter_t *counter, quark_turn_t *turn) {
    quark_error_t *error = NULL;
    char value[24];
    /* With a NUL, which lets `activate` read it with strtol. */
    quark_bytes_view_t state = {(const uint8_t *)value, (size_t)snprintf(value, sizeof value, "%ld", counter->value) + 1};
    OK(quark_turn_set_state(turn, state, &error));
    CHECK(quark_turn_reply(turn, text(value)) == QUARK_OK);
}

static void *store_later(void *turn) {
    static counter_t *none;
    CHECK(none == NULL);
    quark_turn_reply(turn, QUARK_BYTES("later"));
    return NULL;
}

/* An interleaved method that has asked for a turn. */
typedef struct asking {
    counter_t *counter;
    quark_turn_t *turn;
} asking_t;

static void on_granted(void *user_data, quark_turn_t *turn) {
    counter_t *counter = ((asking_t *)user_data)->counter;
    quark_error_t *error = NULL;
    FAILS(quark_turn_ask(turn, on_granted, NULL, &error), QUARK_INVALID_ARGUMENT, "only interleaved");
    FAILS(quark_silo_stop((quark_silo_t *)quark_turn_silo(turn), 0, &error), QUARK_INVALID_ARGUMENT, "of a turn");
    CHECK(!quark_turn_is_loan(turn));
    counter->value += 7;
    store(counter, turn);
}

static void on_stored(void *user_data, quark_bytes_t *reply, quark_error_t *error) {
    quark_turn_t *turn = ((asking_t *)user_data)->turn;
    free(user_data);
    CHECK(error == NULL);
    quark_turn_reply(turn, quark_bytes_view(reply));
    quark_bytes_free(reply);
}

static void on_request(void *actor, quark_turn_t *turn) {
    counter_t *counter = actor;
    quark_error_t *error = NULL;
    CHECK(strcmp(counter->id, quark_turn_actor_id(turn)) == 0);
    const char *method = quark_turn_method_name(turn);
    if (strcmp(method, "add") == 0) {
        long before = counter->value;
        struct timespec nap = {0, 100000};
        nanosleep(&nap, NULL); /* an increment is lost if another turn runs meanwhile */
        counter->value = before + 1;
        store(counter, turn);
    } else if (strcmp(method, "meet") == 0) {
        /* Replies only after two actors have entered this method. */
        count(&entered);
        wait_for(&entered, 2);
        quark_turn_reply(turn, QUARK_BYTES("met"));
    } else if (strcmp(method, "later") == 0) {
        pthread_t thread;
        CHECK(pthread_create(&thread, NULL, store_later, turn) == 0 && pthread_detach(thread) == 0);
    } else if (strcmp(method, "keep") == 0) {
        kept = turn;
        count(&keeps);
    } else if (strcmp(method, "peek") == 0) {
        quark_bytes_view_t state = {NULL, 0};
        quark_turn_state(turn, &state, NULL);
        FAILS(quark_turn_set_state(turn, state, &error), QUARK_INVALID_ARGUMENT, "interleaved");
        FAILS(quark_turn_set_timer(turn, "add", 1000, false, &error), QUARK_INVALID_ARGUMENT, "interleaved");
        CHECK(quark_turn_delete(turn) == QUARK_INVALID_ARGUMENT);
        quark_turn_reply(turn, state);
    } else if (strcmp(method, "ask") == 0) {
        asking_t *asking = malloc(sizeof *asking);
        *asking = (asking_t){counter, turn};
        CHECK(quark_turn_ask_async(turn, on_granted, on_stored, asking) == QUARK_OK);
    } else if (strcmp(method, "fail") == 0) {
        counter->value = 1000;
        quark_turn_fail(turn, "broken");
    } else if (strcmp(method, "save and fail") == 0) {
        counter->value = 500;
        OK(quark_turn_set_state(turn, QUARK_BYTES("500\0"), &error));
        OK(quark_turn_save(turn, &error));
        counter->value = 501;
        quark_turn_fail(turn, "broken later");
    } else if (strcmp(method, "refuse") == 0) {
        quark_turn_refuse(turn, "no more", QUARK_BYTES("{\"left\": 0}"));
    } else if (strcmp(method, "drop") == 0) {
        quark_turn_free(turn);
    } else if (strcmp(method, "_tick") == 0) {
        CHECK(quark_turn_request(turn) == NULL && quark_turn_reminder(turn, NULL, NULL) == NULL);
        if (counted(&ticks) == 2) OK(quark_turn_cancel_timer(turn, "_tick", &error));
        count(&ticks);
        quark_turn_reply(turn, QUARK_BYTES(""));
    } else if (strcmp(method, "tick") == 0) {
        FAILS(quark_turn_set_timer(turn, "_tick", 0, false, &error), QUARK_INVALID_ARGUMENT, "every_us=0");
        OK(quark_turn_set_timer(turn, "_tick", 500, false, &error));
        quark_turn_reply(turn, QUARK_BYTES(""));
    } else if (strcmp(method, "remind") == 0) {
        OK(quark_turn_remind(turn, "_close", QUARK_BYTES("now"), 3600 * 1000, 0, "closing", &error));
        quark_turn_reply(turn, QUARK_BYTES(""));
    } else if (strcmp(method, "_close") == 0) {
        int64_t due = 0;
        uint64_t missed = 7;
        CHECK(strcmp(quark_turn_reminder(turn, &due, &missed), "closing") == 0 && due > 0 && missed == 0);
        CHECK(quark_turn_arguments(turn).len == 3);
        counter->value = -1;
        store(counter, turn);
    } else if (strcmp(method, "deactivate") == 0) {
        CHECK(quark_turn_deactivate(turn) == QUARK_OK);
        quark_turn_reply(turn, QUARK_BYTES(""));
    } else if (strcmp(method, "delete") == 0) {
        CHECK(quark_turn_delete(turn) == QUARK_OK);
        quark_turn_reply(turn, QUARK_BYTES(""));
    } else {
        quark_turn_reject(turn, "no such method");
    }
}

static void deactivate(void *actor, quark_turn_t *turn, int32_t reason) {
    CHECK(strcmp(((counter_t *)actor)->id, quark_turn_actor_id(turn)) == 0);
    pthread_mutex_lock(&check_lock);
    last_reason = reason;
    pthread_mutex_unlock(&check_lock);
    quark_turn_reply(turn, QUARK_BYTES(""));
    count(&deactivated);
}

static void free_counter(void *actor) {
    free(actor);
    count(&freed);
}

static void finalize(void *user_data) {
    CHECK(strcmp(user_data, "counters") == 0);
    count(&finalized);
}

static quark_silo_t *start(const char *id, const char *network, const char *storage) {
    const quark_actor_functions_t functions = {activate, on_request, deactivate, free_counter};
    char url[64];
    snprintf(url, sizeof url, "memory://%s", network);
    quark_config_t *config = quark_config_new(id);
    CHECK(quark_config_set_membership(config, url) == QUARK_OK);
    CHECK(quark_config_set_actor(config, "Counter", &functions, "counters", finalize) == QUARK_OK);
    CHECK(quark_config_set_actor_encoding(config, "Counter", "raw", 3) == QUARK_OK);
    CHECK(quark_config_set_actor_method(config, "Counter", "peek", "()", true) == QUARK_OK);
    CHECK(quark_config_set_actor_method(config, "Counter", "ask", "()", true) == QUARK_OK);
    CHECK(storage == NULL || quark_config_set_storage(config, storage) == QUARK_OK);
    quark_error_t *error = NULL;
    quark_silo_t *silo = NULL;
    OK(quark_silo_start(config, &silo, &error));
    quark_config_free(config);
    return silo;
}

static void stop(quark_silo_t *silo) {
    quark_error_t *error = NULL;
    OK(quark_silo_stop(silo, 5000, &error));
    quark_silo_free(silo);
}

static void replies(quark_silo_t *silo, const char *id, const char *method, const char *wanted) {
    quark_error_t *error = NULL;
    quark_bytes_t *reply = NULL;
    OK(quark_silo_call(silo, "Counter", id, method, QUARK_BYTES("x"), 20000, &reply, &error));
    if (quark_bytes_len(reply) < strlen(wanted) || memcmp(quark_bytes_data(reply), wanted, strlen(wanted)) != 0) {
        fprintf(stderr, "%s %s: %.*s\n", id, method, (int)quark_bytes_len(reply), (const char *)quark_bytes_data(reply));
        exit(1);
    }
    quark_bytes_free(reply);
}

static void fails(quark_silo_t *silo, const char *id, const char *method, quark_status_t code, const char *message) {
    quark_error_t *error = NULL;
    quark_bytes_t *reply = NULL;
    FAILS(quark_silo_call(silo, "Counter", id, method, QUARK_BYTES(""), 20000, &reply, &error), code, message);
}

static int ended;
static void on_reply(void *user_data, quark_bytes_t *reply, quark_error_t *error) {
    (void)user_data;
    CHECK(error == NULL);
    quark_bytes_free(reply);
    count(&ended);
}

static void turns_of_one_actor_follow_each_other(quark_silo_t *silo) {
    ended = 0;
    for (int i = 0; i < 50; ++i) {
        CHECK(quark_silo_call_async(silo, "Counter", "ann", "add", QUARK_BYTES(""), 20000, on_reply, NULL, NULL) == QUARK_OK);
    }
    wait_for(&ended, 50);
    replies(silo, "ann", "peek", "50");
    CHECK(counted(&activated) == 1);
}

static void an_interleaved_method_asks_for_a_turn_without_waiting(quark_silo_t *silo) {
    replies(silo, "asker", "ask", "7");
    replies(silo, "asker", "peek", "7");
}

static void turns_of_different_actors_overlap(quark_silo_t *silo) {
    ended = 0;
    for (int i = 0; i < 2; ++i) {
        const char *id = i ? "one" : "other";
        CHECK(quark_silo_call_async(silo, "Counter", id, "meet", QUARK_BYTES(""), 20000, on_reply, NULL, NULL) == QUARK_OK);
    }
    wait_for(&ended, 2);
}

static void a_turn_may_end_later_and_others_wait_for_it(quark_silo_t *silo) {
    replies(silo, "ann", "later", "later");
    ended = keeps = 0;
    CHECK(quark_silo_call_async(silo, "Counter", "ann", "keep", QUARK_BYTES(""), 20000, on_reply, NULL, NULL) == QUARK_OK);
    wait_for(&keeps, 1);
    CHECK(quark_silo_call_async(silo, "Counter", "ann", "add", QUARK_BYTES(""), 20000, on_reply, NULL, NULL) == QUARK_OK);
    replies(silo, "ann", "peek", "50"); /* interleaved, so it does not wait for the kept turn */
    CHECK(counted(&ended) == 0);
    quark_turn_reply(kept, QUARK_BYTES(""));
    wait_for(&ended, 2);
    replies(silo, "ann", "peek", "51");
}

static void a_failed_turn_changes_nothing(quark_silo_t *silo) {
    fails(silo, "ann", "fail", QUARK_HANDLER_FAILED, "broken");
    replies(silo, "ann", "add", "52");
    CHECK(last_reason == QUARK_END_FAILED);
    fails(silo, "ann", "drop", QUARK_HANDLER_FAILED, "without ending it");
    replies(silo, "ann", "add", "53");
    fails(silo, "ann", "save and fail", QUARK_HANDLER_FAILED, "broken later");
    replies(silo, "ann", "add", "501");
    fails(silo, "ann", "nothing", QUARK_INVALID_ARGUMENT, "no such method");
    fails(silo, "ann", "_tick", QUARK_INVALID_ARGUMENT, "is private");
    fails(silo, "broken", "add", QUARK_ACTIVATION_FAILED, "cannot start");
    int before = counted(&activated);
    quark_error_t *error = NULL;
    quark_bytes_t *reply = NULL;
    CHECK(quark_silo_call(silo, "Counter", "ann", "refuse", QUARK_BYTES(""), 0, &reply, &error) == QUARK_HANDLER_FAILED);
    quark_bytes_view_t data = quark_error_data(error);
    CHECK(data.len == 11 && memcmp(data.data, "{\"left\": 0}", 11) == 0);
    quark_error_free(error);
    replies(silo, "ann", "add", "502");
    CHECK(counted(&activated) == before);
}

static void actors_end_and_begin_again_with_their_state(quark_silo_t *silo) {
    replies(silo, "ann", "deactivate", "");
    replies(silo, "ann", "add", "503");
    CHECK(last_reason == QUARK_END_IDLE);
    replies(silo, "ann", "delete", "");
    replies(silo, "ann", "add", "1");
    CHECK(last_reason == QUARK_END_DELETED);
}

static void timers_and_reminders_call_their_methods(quark_test_network_t *network) {
    quark_error_t *error = NULL;
    quark_silo_t *silo = start("timed", "timers", "memory://timers");
    replies(silo, "ann", "tick", "");
    wait_for(&ticks, 3);
    replies(silo, "ann", "remind", "");
    int64_t before = quark_test_network_now_ms(network);
    OK(quark_test_network_advance(network, 3601 * 1000, &error));
    CHECK(quark_test_network_now_ms(network) >= before + 3601 * 1000);
    replies(silo, "ann", "peek", "-1");
    stop(silo);
}

static void an_actor_moves_with_its_state(void) {
    quark_error_t *error = NULL;
    quark_silo_t *a = start("a", "moves", NULL);
    char id[16];
    for (int i = 0; i < 20; ++i) {
        snprintf(id, sizeof id, "%d", i);
        replies(a, id, "add", "1");
    }
    quark_silo_t *b = start("b", "moves", NULL);
    OK(quark_silo_wait_for(a, "b", 0, &error));
    FAILS(quark_silo_wait_for(a, "nobody", 10, &error), QUARK_TIMEOUT, "silo_id=\"nobody\"");
    for (int i = 0; i < 20; ++i) {
        snprintf(id, sizeof id, "%d", i);
        replies(a, id, "add", "2");
    }
    stop(a);
    for (int i = 0; i < 20; ++i) {
        snprintf(id, sizeof id, "%d", i);
        replies(b, id, "add", "3");
    }
    stop(b);
}

static void a_turn_may_outlive_its_silo(void) {
    quark_silo_t *silo = start("short", "short", NULL);
    keeps = 0;
    CHECK(quark_silo_notify(silo, "Counter", "ann", "keep", QUARK_BYTES(""), 0, NULL) == QUARK_OK);
    wait_for(&keeps, 1);
    quark_silo_free(silo);
    quark_turn_reply(kept, QUARK_BYTES(""));
}

int main(void) {
    quark_error_t *error = NULL;
    quark_test_network_t *network = NULL;
    OK(quark_test_network_new("timers", 0, &network, &error));
    quark_silo_t *silo = start("first", "first", NULL);
    turns_of_one_actor_follow_each_other(silo);
    turns_of_different_actors_overlap(silo);
    a_turn_may_end_later_and_others_wait_for_it(silo);
    a_failed_turn_changes_nothing(silo);
    actors_end_and_begin_again_with_their_state(silo);
    an_interleaved_method_asks_for_a_turn_without_waiting(silo);
    stop(silo);
    CHECK(counted(&freed) == counted(&activated) && counted(&finalized) == 1);
    timers_and_reminders_call_their_methods(network);
    an_actor_moves_with_its_state();
    CHECK(counted(&freed) == counted(&activated) && counted(&finalized) == 4);
    a_turn_may_outlive_its_silo();
    wait_for(&freed, counted(&activated));
    CHECK(counted(&finalized) == 5);
    quark_test_network_free(network);
    return 0;
}
