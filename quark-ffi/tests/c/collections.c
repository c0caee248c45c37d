/* Logs, maps, followers and lists of states in C. */
#include "check.h"
#include <poll.h>

static quark_silo_t *silo;
static quark_client_t *client;
static int ended;

static bool is(const char *one, const char *other) { return strcmp(one, other) == 0; }

static quark_bytes_view_t text(const char *text) { return (quark_bytes_view_t){(const uint8_t *)text, strlen(text)}; }

/* Checks the values, one after another, and frees them. */
static void has(quark_items_t *items, const char *wanted) {
    char all[256] = "";
    for (size_t i = 0; i < quark_items_count(items); ++i) {
        const quark_bytes_view_t value = quark_items_at(items, i)->value;
        strncat(all, (const char *)value.data, value.len);
    }
    if (!is(all, wanted)) fprintf(stderr, "wanted %s, got %s\n", wanted, all), exit(1);
    quark_items_free(items);
}

static void keys_are_ordered_and_come_back(quark_turn_t *turn) {
    quark_error_t *error = NULL;
    quark_items_t *items = NULL;
    const quark_key_part_t parts[] = {{.text = "a\0\"b!", .text_len = 4}, {.is_integer = true, .integer = INT64_MIN}};
    OK(quark_turn_map_set(turn, "map", QUARK_TEXT_KEY("b"), text("4"), 1, &error));
    OK(quark_turn_map_set(turn, "map", (quark_key_t){parts, 2}, text("3"), 7, &error));
    OK(quark_turn_map_set(turn, "map", QUARK_TEXT_KEY(""), text("2"), 1, &error));
    OK(quark_turn_map_set(turn, "map", QUARK_INTEGER_KEY(-5), text("1"), 1, &error));
    OK(quark_turn_save(turn, &error));
    OK(quark_turn_map_items(turn, "map", (quark_key_range_t){0}, &items, &error));
    const quark_item_t *third = quark_items_at(items, 2);
    CHECK(third->schema == 7 && third->key.count == 2 && third->key.parts[1].is_integer && third->key.parts[1].integer == INT64_MIN);
    CHECK(third->key.parts[0].text_len == 4 && memcmp(third->key.parts[0].text, "a\0\"b", 5) == 0);
    OK(quark_turn_map_remove(turn, "map", quark_items_at(items, 1)->key, &error));
    has(items, "1234");
    OK(quark_turn_map_items(turn, "map", (quark_key_range_t){.start = {parts, 1}, .stop = QUARK_TEXT_KEY("b")}, &items, &error));
    has(items, "3");
    OK(quark_turn_map_items(turn, "map", (quark_key_range_t){.limit = 3, .is_reversed = true}, &items, &error));
    has(items, "431");
    OK(quark_turn_map_items(turn, "map", (quark_key_range_t){.has_limit = true}, &items, &error));
    has(items, "");
}

static void mistakes_in_a_turn_are_named(quark_turn_t *turn) {
    static char large[2000];
    quark_error_t *error = NULL;
    quark_items_t *items = NULL;
    uint64_t begins = 0;
    memset(large, 'x', sizeof large - 1);
    FAILS(quark_turn_map_set(turn, "map", QUARK_TEXT_KEY(large), text(""), 1, &error), QUARK_INVALID_ARGUMENT, "must have 1 to 1024");
    FAILS(quark_turn_log_append(turn, "lines", text(large), 1, NULL, &error), QUARK_PAYLOAD_TOO_LARGE, "max_state allows 1000");
    FAILS(quark_turn_log_append(turn, "map", text(""), 1, NULL, &error), QUARK_INVALID_ARGUMENT, "is stored as a map");
    FAILS(quark_turn_log_trim(turn, "lines", 1, &error), QUARK_INVALID_ARGUMENT, "before=1: is beyond the end");
    for (int i = 0; i < 3; ++i) OK(quark_turn_log_append(turn, "lines", text("x"), 1, NULL, &error));
    OK(quark_turn_log_trim(turn, "lines", 2, &error));
    CHECK(quark_turn_log_read(turn, "lines", 1, 1, &items, &error) == QUARK_INVALID_ARGUMENT);
    CHECK(quark_error_log_begins(error, &begins) && begins == 2);
    quark_error_free(error);
    OK(quark_turn_log_read(turn, "lines", 2, 5, &items, &error));
    CHECK(quark_items_at(items, 0)->position == 2);
    has(items, "x");
}

static void reply_with_last(void *turn, quark_items_t *items, quark_error_t *error) {
    OK(error == NULL ? quark_turn_log_append(turn, "lines", text("!"), 1, NULL, &error) : QUARK_INTERNAL);
    quark_turn_reply(turn, quark_items_at(items, 0)->value);
    quark_items_free(items);
}

static void on_request(void *actor, quark_turn_t *turn) {
    const char *method = quark_turn_method_name(turn);
    quark_error_t *error = NULL;
    quark_items_t *items = NULL;
    (void)actor;
    if (is(method, "say") || is(method, "leave")) {
        OK(quark_turn_log_append(turn, "lines", quark_turn_arguments(turn), 3, NULL, &error));
        OK(quark_turn_set_state(turn, quark_turn_arguments(turn), &error));
        if (is(method, "leave")) quark_turn_deactivate(turn);
    } else if (is(method, "trim")) {
        OK(quark_turn_log_trim(turn, "lines", 1, &error));
    } else if (is(method, "delete")) {
        quark_turn_delete(turn);
    } else if (is(method, "check")) {
        keys_are_ordered_and_come_back(turn);
        mistakes_in_a_turn_are_named(turn);
    } else if (is(method, "peek")) {
        FAILS(quark_turn_map_clear(turn, "map", &error), QUARK_INVALID_ARGUMENT, "see quark_turn_ask");
    } else if (is(method, "in_loop")) {
        FAILS(quark_turn_log_last(turn, "lines", 1, &items, &error), QUARK_REENTRANT, "event loop");
        CHECK(quark_turn_log_last_async(turn, "lines", 1, reply_with_last, turn) == QUARK_OK);
        return;
    } else if (is(method, "no_store")) {
        FAILS(quark_turn_log_append(turn, "lines", text(""), 1, NULL, &error), QUARK_INVALID_ARGUMENT, "store");
        FAILS(quark_turn_map_get(turn, "map", QUARK_TEXT_KEY("a"), &items, &error), QUARK_INVALID_ARGUMENT, "store");
    }
    quark_turn_reply(turn, text(""));
}

/* The actor `echo` repeats its last line in both hooks. */
static void repeat_last(quark_turn_t *turn) {
    quark_error_t *error = NULL;
    quark_items_t *items = NULL;
    if (!is(quark_turn_actor_id(turn), "echo")) return;
    OK(quark_turn_log_last(turn, "lines", 1, &items, &error));
    if (quark_items_count(items) > 0) OK(quark_turn_log_append(turn, "lines", quark_items_at(items, 0)->value, 1, NULL, &error));
    quark_items_free(items);
}

static void activate(void *user_data, quark_turn_t *turn) { repeat_last(turn), quark_turn_activated(turn, user_data); }

static void deactivate(void *actor, quark_turn_t *turn, int32_t reason) {
    (void)actor;
    if (reason == QUARK_END_IDLE) repeat_last(turn);
    quark_turn_reply(turn, text(""));
}

static quark_config_t *rooms(const char *membership, bool has_store) {
    quark_config_t *config = config_of("a", membership);
    if (has_store) quark_config_set_storage(config, membership);
    quark_config_set_max_state(config, 1000);
    quark_config_set_actor(config, "Room", &(quark_actor_functions_t){activate, on_request, deactivate, NULL}, NULL, NULL);
    quark_config_set_actor_method(config, "Room", "peek", "()", true);
    return config;
}

static void call(const char *id, const char *method, const char *arguments) {
    quark_error_t *error = NULL;
    quark_bytes_t *reply = NULL;
    OK(quark_silo_call(silo, "Room", id, method, text(arguments), 600000, &reply, &error));
    quark_bytes_free(reply);
}

static quark_pages_t *follow(const char *id, const char *name, uint64_t start, bool is_from_end) {
    quark_error_t *error = NULL;
    quark_pages_t *pages = NULL;
    OK(quark_client_follow(client, "Room", id, name, start, is_from_end, 600000, &pages, &error));
    return pages;
}

static quark_items_t *next(quark_pages_t *pages) {
    quark_error_t *error = NULL;
    quark_items_t *items = NULL;
    OK(quark_pages_next(pages, 600000, &items, &error));
    return items;
}

static void ends_with(void *code, quark_items_t *items, quark_error_t *error) {
    CHECK(items == NULL && quark_error_code(error) == (quark_status_t)(intptr_t)code);
    quark_error_free(error);
    count(&ended);
}

static void a_follower_gets_each_entry_once_until_the_deletion(void) {
    quark_error_t *error = NULL;
    quark_items_t *items = NULL;
    uint64_t position = 0;
    call("7", "say", "a");
    call("7", "say", "b");
    quark_pages_t *all = follow("7", "lines", 0, false), *new = follow("7", "lines", 0, true);
    has(next(all), "ab");
    OK(quark_pages_begin(new, &position, &error));
    CHECK(position == 2);
    FAILS(quark_pages_next(all, 1, &items, &error), QUARK_TIMEOUT, "timeout_ms=1");
    call("7", "say", "c");
    has(next(all), "c");
    items = next(new);
    CHECK(quark_items_at(items, 0)->position == 2 && quark_items_at(items, 0)->schema == 3 && is(quark_items_encoding(items), "raw"));
    has(items, "c");
    CHECK(quark_pages_next_async(new, ends_with, (void *)(intptr_t)QUARK_CANCELLED) == QUARK_OK);
    quark_pages_free(new);
    wait_for(&ended, 1);

    call("7", "trim", "");
    quark_pages_t *late = follow("7", "lines", 0, false), *misspelt = follow("7", "line", 0, false);
    CHECK(quark_pages_next(late, 0, &items, &error) == QUARK_INVALID_ARGUMENT && quark_error_log_begins(error, &position) && position == 1);
    quark_error_free(error);
    FAILS(quark_pages_next(misspelt, 0, &items, &error), QUARK_INVALID_ARGUMENT, "has no such log; it has lines");
    call("7", "delete", "");
    has(next(all), "");
    quark_pages_free(all), quark_pages_free(late), quark_pages_free(misspelt);
}

static void states_are_listed(void) {
    quark_error_t *error = NULL;
    quark_pages_t *pages = NULL;
    call("bob", "leave", "2");
    call("ann", "say", "1");
    OK(quark_client_states(client, "Room", 600000, &pages, &error));
    quark_items_t *items = next(pages);
    CHECK(quark_items_count(items) == 2 && is(quark_items_at(items, 1)->actor_id, "bob"));
    has(items, "12");
    has(next(pages), "");
    quark_pages_free(pages);
}

static void hooks_read_and_write(void) {
    call("echo", "leave", "a");
    call("echo", "say", "b");
    quark_pages_t *pages = follow("echo", "lines", 10, true);
    has(next(pages), "aaab");
    /* A follower that waits does not keep its client from being freed. */
    CHECK(quark_pages_next_async(pages, ends_with, (void *)(intptr_t)QUARK_NOT_RUNNING) == QUARK_OK);
    quark_client_free(client);
    wait_for(&ended, 2);
    quark_pages_free(pages);
}

static void on_reply(void *wanted, quark_bytes_t *reply, quark_error_t *error) {
    CHECK(error == NULL && quark_bytes_len(reply) == strlen(wanted) && memcmp(quark_bytes_data(reply), wanted, strlen(wanted)) == 0);
    quark_bytes_free(reply);
    count(&ended);
}

static void on_page(void *pages, quark_items_t *items, quark_error_t *error) {
    has(items, "!");
    FAILS(quark_pages_next(pages, 0, &items, &error), QUARK_REENTRANT, "event loop");
    quark_pages_free(pages);
    count(&ended);
}

static void reads_do_not_block_an_event_loop(void) {
    quark_error_t *error = NULL;
    quark_loop_t *loop = NULL;
    quark_pages_t *pages = NULL;
    quark_config_t *config = rooms("memory://loop", true);
    OK(quark_loop_new(&loop, &error));
    quark_config_set_loop(config, loop);
    OK(quark_silo_start(config, &silo, &error));
    quark_config_free(config);
    CHECK(quark_silo_call_async(silo, "Room", "7", "say", text("a"), 600000, on_reply, "", NULL) == QUARK_OK);
    CHECK(quark_silo_call_async(silo, "Room", "7", "in_loop", text(""), 600000, on_reply, "a", NULL) == QUARK_OK);
    for (int wanted = 4; wanted <= 5; ++wanted) {
        if (wanted == 5) {
            OK(quark_silo_follow(silo, "Room", "7", "lines", 1, false, 600000, &pages, &error));
            CHECK(quark_pages_next_async(pages, on_page, pages) == QUARK_OK);
        }
        while (counted(&ended) < wanted) {
            CHECK(poll(&(struct pollfd){quark_loop_descriptor(loop), POLLIN, 0}, 1, 600000) == 1);
            quark_loop_run(loop, 0);
        }
    }
    quark_silo_free(silo);
    quark_loop_free(loop);
}

static void all_of_it_needs_a_store(void) {
    quark_error_t *error = NULL;
    quark_config_t *config = rooms("memory://no-store", false);
    OK(quark_silo_start(config, &silo, &error));
    call("7", "no_store", "");
    quark_silo_free(silo);
    quark_config_set_actor_map(config, "Room", "map");
    FAILS(quark_silo_start(config, &silo, &error), QUARK_INVALID_ARGUMENT, "Room has logs or maps");
    quark_config_free(config);
}

int main(void) {
    quark_error_t *error = NULL;
    quark_config_t *config = rooms("memory://rooms", true), *of_client = config_of(NULL, "memory://rooms");
    quark_config_set_actor_log(config, "Room", "lines");
    OK(quark_silo_start(config, &silo, &error));
    OK(quark_client_start(of_client, &client, &error));
    quark_config_free(config);
    quark_config_free(of_client);

    states_are_listed();
    call("x", "check", "");
    call("x", "peek", "");
    a_follower_gets_each_entry_once_until_the_deletion();
    hooks_read_and_write();
    quark_silo_free(silo);

    reads_do_not_block_an_event_loop();
    all_of_it_needs_a_store();
    return 0;
}
