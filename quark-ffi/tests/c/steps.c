/* Steps and waits in C. The state of an actor is a text, to which its turns append. */
#include "check.h"

#define DAY UINT64_C(86400000)

static quark_test_network_t *network;
static quark_silo_t *silo;
static int judged, charged, declined, finished, waiting, ended;
static int64_t new_year;

static bool is(const char *one, const char *other) { return one != NULL && strcmp(one, other) == 0; }

static quark_bytes_view_t text(const char *text) { return (quark_bytes_view_t){(const uint8_t *)text, strlen(text)}; }

static bool says(quark_bytes_t *bytes, const char *wanted) {
    const bool same = quark_bytes_len(bytes) == strlen(wanted) && memcmp(quark_bytes_data(bytes), wanted, strlen(wanted)) == 0;
    if (!same) fprintf(stderr, "wanted %s, got %.*s\n", wanted, (int)quark_bytes_len(bytes), (const char *)quark_bytes_data(bytes));
    quark_bytes_free(bytes);
    return same;
}

/* Appends to the state, and replies with it. */
static void append(quark_turn_t *turn, quark_bytes_view_t more) {
    quark_bytes_view_t state = text("");
    char both[256];
    quark_turn_state(turn, &state, NULL);
    snprintf(both, sizeof both, "%.*s%.*s", (int)state.len, (const char *)state.data, (int)more.len, (const char *)more.data);
    CHECK(quark_turn_set_state(turn, text(both), NULL) == QUARK_OK);
    quark_turn_reply(turn, text(both));
}

static void tell(void *more, quark_turn_t *turn) {
    CHECK(quark_turn_step_name(turn) != NULL && !quark_turn_drops_result(turn));
    append(turn, text(more));
}

static void answer(void *value, quark_turn_t *turn) { quark_turn_reply(turn, text(value)); }

static void judge(void *unused, quark_turn_t *turn) {
    (void)unused, count(&judged);
    CHECK(is(quark_turn_step_name(turn), "agent/judge"));
    quark_turn_attempt(turn) == 1 ? quark_turn_retry_later(turn, 1000) : quark_turn_reply(turn, text("low"));
}

static void is_approved(void *unused, quark_turn_t *turn) {
    quark_bytes_view_t state = text("");
    (void)unused, quark_turn_state(turn, &state, NULL);
    quark_turn_reply(turn, state);
}

static void pass_on(quark_turn_t *turn, quark_error_t *error) { quark_turn_pass_on(turn, error), quark_error_free(error); }

static void agent(void *job_id, quark_turn_t *turn) {
    quark_error_t *error = NULL;
    quark_bytes_t *result = NULL;
    CHECK(!is(quark_turn_operation_id(turn), job_id));
    if (quark_turn_step(turn, quark_step_new("judge", QUARK_STEP_FUNCTION, judge, NULL), &result, &error) == QUARK_OK) {
        CHECK(says(result, "low"));
        quark_step_t *approved = quark_step_new("approved", QUARK_STEP_UNTIL, is_approved, NULL);
        quark_step_set_timeout_ms(approved, 3 * DAY);
        quark_turn_step(turn, approved, &result, &error);
    }
    if (error != NULL) {
        pass_on(turn, error);
        return;
    }
    quark_turn_reply(turn, quark_bytes_len(result) > 0 ? quark_bytes_view(result) : text("nobody"));
    quark_bytes_free(result);
}

static void charge(void *unused, quark_turn_t *turn) { (void)unused, count(&charged), quark_turn_fail(turn, "Busy: try again"); }

static void decline(void *unused, quark_turn_t *turn) { (void)unused, count(&declined), quark_turn_refuse(turn, "no", text("why")); }

static void dawdle(void *unused, quark_turn_t *turn) {
    while (!quark_turn_is_cancelled(turn)) nanosleep(&(struct timespec){0, 1000000}, NULL);
    (void)unused, quark_turn_reply(turn, text("late"));
}

static quark_step_t *with_attempts(quark_step_t *step, uint32_t attempts) { return quark_step_set_retry_policy(step, attempts, 0, 0, 0), step; }

static quark_step_t *with_timeout(quark_step_t *step, uint64_t ms) { return quark_step_set_timeout_ms(step, ms), step; }

/* The steps of an order, which the forms with and without a callback share; NULL after the last. */
static quark_step_t *step_at(int place, quark_turn_t *job) {
    switch (place) {
    case 0: return quark_step_new_call("reserve", &(quark_letter_t){"Order", "stock", "write", text("x")});
    case 1: return quark_step_new("agent", QUARK_STEP_FUNCTION, agent, (void *)quark_turn_operation_id(job));
    case 2: return with_attempts(quark_step_new("charge", QUARK_STEP_FUNCTION, charge, NULL), 2);
    case 3: return quark_step_new("ask", QUARK_STEP_FUNCTION, decline, NULL);
    case 4: return quark_step_new("ask in a turn", QUARK_STEP_TURN, decline, NULL);
    case 5: return with_timeout(with_attempts(quark_step_new("slow", QUARK_STEP_FUNCTION, dawdle, NULL), 1), 5);
    case 6: return quark_step_new("told", QUARK_STEP_TURN, tell, " told");
    case 7: return quark_step_new_sleep("cooling off", 14 * DAY);
    case 8: return quark_step_new("cooled", QUARK_STEP_TURN, tell, " cooled");
    case 9: return quark_step_new_sleep_until("new year", new_year);
    case 10: return quark_step_new("closed", QUARK_STEP_TURN, tell, " closed");
    default: return NULL;
    }
}

/* Checks the outcome of a step. Returns false if the run is over, and has then ended its turn. */
static bool goes_on(int place, quark_turn_t *job, quark_bytes_t *result, quark_error_t *error) {
    if (quark_error_code(error) == QUARK_CANCELLED || quark_error_code(error) == QUARK_NOT_RUNNING) return pass_on(job, error), false;
    CHECK((error != NULL) == (place >= 2 && place <= 5));
    if (place == 2) {
        CHECK(is(quark_error_failed_step(error), "charge"));
        CHECK(is(quark_error_exception_type(error), "Busy") && is(quark_error_exception_text(error), "try again"));
    }
    if (place == 3 || place == 4) CHECK(quark_error_failed_step(error) == NULL && quark_error_data(error).len == 3);
    if (place == 5) CHECK(is(quark_error_exception_type(error), "TimeoutError"));
    if (place == 1) CHECK(says(result, is(quark_turn_actor_id(job), "ignored") ? "nobody" : "ann"));
    if (place != 1) quark_bytes_free(result);
    quark_error_free(error);
    return true;
}

static void fulfil(quark_turn_t *job) {
    quark_step_t *step;
    for (int place = 0; (step = step_at(place, job)) != NULL; ++place) {
        quark_bytes_t *result = NULL;
        quark_error_t *error = NULL;
        quark_turn_step(job, step, &result, &error);
        if (!goes_on(place, job, result, error)) return;
    }
    quark_turn_reply(job, text(""));
}

typedef struct progress {
    quark_turn_t *job;
    int place;
} progress_t;

static void fulfil_later(void *user_data, quark_bytes_t *result, quark_error_t *error) {
    progress_t *progress = user_data;
    while (progress->place < 0 || goes_on(progress->place, progress->job, result, error)) {
        quark_step_t *step = step_at(++progress->place, progress->job);
        if (step == NULL) {
            quark_turn_reply(progress->job, text(""));
            break;
        }
        result = NULL, error = NULL;
        if (quark_turn_step_async(progress->job, step, fulfil_later, progress, &error) == QUARK_OK) return;
    }
    free(progress);
}

static quark_step_t *nap(const char *name) { return quark_step_new_sleep(name, 0); }

static void nest(void *message, quark_turn_t *turn) {
    quark_error_t *error = NULL;
    FAILS(quark_turn_step(turn, nap("inner"), NULL, &error), QUARK_INVALID_ARGUMENT, message);
    quark_turn_reply(turn, text("true"));
}

static void save(void *unused, quark_turn_t *turn) {
    quark_error_t *error = NULL;
    FAILS(quark_turn_save(turn, &error), QUARK_INVALID_ARGUMENT, "not possible in a step");
    (void)unused, quark_turn_reply(turn, text(""));
}

static void overflow(void *unused, quark_turn_t *turn) {
    static const uint8_t large[9 << 20];
    (void)unused, quark_turn_reply(turn, (quark_bytes_view_t){large, sizeof large});
}

static void err(quark_turn_t *job) {
    quark_error_t *error = NULL;
#define REFUSES(step, message) FAILS(quark_turn_step(job, (step), NULL, &error), QUARK_INVALID_ARGUMENT, message)
    CHECK(quark_turn_step_name(job) == NULL);
    REFUSES(nap(NULL), "name=NULL");
    REFUSES(nap(""), "name=\"\"");
    REFUSES(quark_step_new("a", 0, answer, ""), "kind=0");
    REFUSES(quark_step_new("a", QUARK_STEP_TURN, NULL, NULL), "function=NULL");
    REFUSES(quark_step_new_call("a", NULL), "letter=NULL");
    REFUSES(with_timeout(nap("a"), 1), "has no timeout");
    REFUSES(with_attempts(nap("a"), 1), "has no retry policy");
    REFUSES(with_timeout(quark_step_new("a", QUARK_STEP_FUNCTION, answer, ""), 0), "timeout=0");
    OK(quark_turn_ask(job, nest, "turn: steps and waits work only in a job, not within a turn", &error));
    OK(quark_turn_step(job, quark_step_new("turn", QUARK_STEP_TURN, nest, "not within a turn"), NULL, &error));
    OK(quark_turn_step(job, quark_step_new("condition", QUARK_STEP_UNTIL, nest, "turn: is that of a condition"), NULL, &error));
    OK(quark_turn_step(job, with_timeout(quark_step_new("limited", QUARK_STEP_FUNCTION, nest, "contains none"), DAY), NULL, &error));
    OK(quark_turn_step(job, quark_step_new("save", QUARK_STEP_TURN, save, NULL), NULL, &error));
    FAILS(quark_turn_step(job, quark_step_new("large", QUARK_STEP_FUNCTION, overflow, NULL), NULL, &error), QUARK_HANDLER_FAILED, "max_state");
    FAILS(quark_turn_step(job, quark_step_new("large turn", QUARK_STEP_TURN, overflow, NULL), NULL, &error), QUARK_HANDLER_FAILED, "max_state");
    count(&finished);
    quark_turn_reply(job, text(""));
}

/* Gives its step other arguments in each run. */
static void waver(quark_turn_t *job) {
    static int runs;
    quark_step_t *step = quark_step_new("a", QUARK_STEP_FUNCTION, answer, "");
    count(&runs);
    quark_step_set_arguments(step, text(counted(&runs) == 1 ? "1" : "2"));
    quark_turn_step(job, step, NULL, NULL);
    quark_turn_reply(job, text(""));
}

static void on_woken(void *job, quark_bytes_t *result, quark_error_t *error) {
    CHECK(result == NULL);
    quark_error_free(error);
    count(&ended);
    if (counted(&ended) == 2) quark_turn_reply(job, text(""));
}

static void on_request(void *actor, quark_turn_t *turn) {
    const char *method = quark_turn_method_name(turn);
    (void)actor;
    if (is(method, "fulfil")) fulfil(turn);
    else if (is(method, "err")) err(turn);
    else if (is(method, "waver")) waver(turn);
    else if (is(method, "peek")) nest("turn: steps and waits work only in a job, and this method is none", turn);
    else if (is(method, "fulfil_later")) {
        progress_t *progress = malloc(sizeof *progress);
        *progress = (progress_t){turn, -1};
        fulfil_later(progress, NULL, NULL);
    } else if (is(method, "doze")) {
        CHECK(quark_turn_step_async(turn, quark_step_new_sleep("a", DAY), on_woken, turn, NULL) == QUARK_OK);
        CHECK(quark_turn_step_async(turn, quark_step_new_sleep("b", DAY), on_woken, turn, NULL) == QUARK_OK);
        count(&waiting);
    } else append(turn, quark_turn_arguments(turn));
}

static void start(const char *url) {
    const quark_actor_functions_t functions = {NULL, on_request, NULL, NULL};
    const char *jobs[] = {"fulfil", "fulfil_later", "err", "waver", "doze"};
    quark_error_t *error = NULL;
    quark_config_t *config = config_of("a", url);
    quark_config_set_storage(config, url);
    quark_config_set_actor(config, "Order", &functions, NULL, NULL);
    quark_config_set_actor_method(config, "Order", "peek", "()", true);
    for (size_t i = 0; i < sizeof jobs / sizeof *jobs; ++i) quark_config_set_actor_job(config, "Order", jobs[i], "()");
    OK(quark_silo_start(config, &silo, &error));
    quark_config_free(config);
}

static quark_bytes_t *call(const char *id, const char *method, const char *arguments) {
    quark_error_t *error = NULL;
    quark_bytes_t *reply = NULL;
    OK(quark_silo_call(silo, "Order", id, method, text(arguments), 0, &reply, &error));
    return reply;
}

static void enqueue(const char *id, const char *job) {
    quark_error_t *error = NULL;
    OK(quark_silo_enqueue(silo, &(quark_letter_t){"Order", id, job, text("")}, NULL, NULL, 0, &error));
}

static void pass(uint64_t ms) {
    quark_error_t *error = NULL;
    OK(quark_silo_settle(silo, 600000, &error));
    OK(quark_test_network_advance(network, ms, &error));
    OK(quark_silo_settle(silo, 600000, &error));
}

static void a_job_goes_on_where_it_was(const char *job, const char *id, const char *stock) {
    const bool is_ignored = is(id, "ignored");
    const int before[] = {counted(&judged), counted(&charged), counted(&declined)};
    new_year = quark_test_network_now_ms(network) + (int64_t)(30 * DAY);
    enqueue(id, job);
    pass(2 * DAY);
    CHECK(says(call(id, "write", is_ignored ? "" : "ann"), is_ignored ? "" : "ann"));
    pass(13 * DAY);
    CHECK(says(call(id, "write", ""), is_ignored ? " told" : "ann told"));
    pass(14 * DAY);
    CHECK(says(call(id, "write", ""), is_ignored ? " told cooled" : "ann told cooled"));
    pass(2 * DAY);
    CHECK(says(call(id, "write", ""), is_ignored ? " told cooled closed" : "ann told cooled closed"));
    CHECK(says(call("stock", "write", ""), stock));
    CHECK(counted(&judged) == before[0] + 2 && counted(&charged) == before[1] + 2 && counted(&declined) == before[2] + 2);
}

static void orders_are_fulfilled(void) {
    a_job_goes_on_where_it_was("fulfil", "blocking", "x");
    a_job_goes_on_where_it_was("fulfil_later", "with callbacks", "xx");
    a_job_goes_on_where_it_was("fulfil", "ignored", "xxx");
}

int main(void) {
    quark_error_t *error = NULL;
    OK(quark_test_network_new("orders", 60000, &network, &error));
    start("memory://orders");
    orders_are_fulfilled();
    CHECK(says(call("mistaken", "peek", ""), "true"));
    enqueue("mistaken", "err");
    wait_for(&finished, 1);
    /* Waits side by side get their callbacks also when the silo is killed. */
    enqueue("dozing", "doze");
    wait_for(&waiting, 1);
    quark_silo_free(silo);
    wait_for(&ended, 2);
    quark_test_network_free(network);

    OK(quark_test_network_new_restarting_jobs("restarts", 60000, &network, &error));
    start("memory://restarts");
    orders_are_fulfilled();
    enqueue("wavering", "waver");
    FAILS(quark_silo_settle(silo, 600000, &error), QUARK_HANDLER_FAILED, "other arguments");
    quark_silo_free(silo);
    quark_test_network_free(network);
    return 0;
}
