/* The probe that README.md in this folder describes, in C. It reads JSON only in the form in which the test writes it. */
#define _POSIX_C_SOURCE 200809L
#include <quark.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

enum { TEXT = 1024, SILOS = 8 };

typedef struct tally {
    long count, token;
} tally_t;

typedef struct probe {
    tally_t tally;
    long number;
    uint32_t schema;
} probe_t;

/* A script that is being carried out. */
typedef struct script {
    probe_t *probe;
    char *rest;
    bool is_interleaved, is_last;
} script_t;

static atomic_long numbers;

static bool is(const char *one, const char *other) { return strcmp(one, other) == 0; }

static quark_bytes_view_t view_of(const char *text) { return (quark_bytes_view_t){(const uint8_t *)text, strlen(text)}; }

static void copy(char *text, quark_bytes_view_t bytes) { snprintf(text, TEXT, "%.*s", (int)bytes.len, bytes.len ? (const char *)bytes.data : ""); }

static tally_t stored(const probe_t *probe, const quark_turn_t *turn) {
    tally_t tally = {0, 0};
    quark_bytes_view_t state;
    uint32_t schema;
    char text[TEXT];
    if (!quark_turn_state(turn, &state, &schema)) return tally;
    copy(text, state);
    if (sscanf(text, "{\"count\":%ld,\"token\":%ld}", &tally.count, &tally.token) != 2) abort();
    if (schema != probe->schema) tally.count *= 1000;
    return tally;
}

static void add(probe_t *probe, quark_turn_t *turn, long amount) {
    char text[TEXT];
    snprintf(text, TEXT, "{\"count\":%ld,\"token\":%ld}", probe->tally.count += amount, probe->tally.token);
    quark_turn_set_state(turn, view_of(text), NULL);
}

static void remind(quark_turn_t *turn) { quark_turn_remind(turn, "_tick", QUARK_BYTES(""), 0, 0, NULL, NULL); }

#define MARK(position) ((quark_key_t){(quark_key_part_t[]){{.text = "ü"}, {.is_integer = true, .integer = (int64_t)(position)}}, 2})

static void note(const probe_t *probe, quark_turn_t *turn, quark_error_t **error) {
    char text[TEXT];
    uint64_t position;
    snprintf(text, TEXT, "%ld", probe->tally.count);
    if (quark_turn_log_append(turn, "notes", view_of(text), 1, &position, error) != QUARK_OK) return;
    quark_turn_map_set(turn, "marks", MARK(position), view_of(text), 1, error);
}

static void forget(quark_turn_t *turn, quark_error_t **error) {
    uint64_t first;
    if (quark_turn_log_positions(turn, "notes", &first, NULL, error) != QUARK_OK) return;
    if (quark_turn_log_trim(turn, "notes", first + 1, error) == QUARK_OK) quark_turn_map_remove(turn, "marks", MARK(first), error);
}

/* Writes the values or the pairs with commas between them, and returns the end of the text. */
static char *print(char *text, const quark_items_t *items) {
    const quark_item_t *item;
    for (size_t i = 0; (item = quark_items_at(items, i)) != NULL; ++i) {
        if (i > 0) *text++ = ',';
        if (item->key.count > 0) text += sprintf(text, "[[\"%s\",%ld],", item->key.parts[0].text, (long)item->key.parts[1].integer);
        text += sprintf(text, "%.*s%s", (int)item->value.len, (const char *)item->value.data, item->key.count > 0 ? "]" : "");
    }
    return text;
}

static void read_kept(const quark_turn_t *turn, char *text, quark_error_t **error) {
    quark_items_t *notes = NULL, *marks = NULL, *one = NULL;
    if (quark_turn_log_last(turn, "notes", 3, &notes, error) == QUARK_OK &&
        quark_turn_map_items(turn, "marks", (quark_key_range_t){.limit = 3, .is_reversed = true}, &marks, error) == QUARK_OK &&
        quark_turn_map_get(turn, "marks", MARK(1), &one, error) == QUARK_OK) {
        text = print(stpcpy(print(stpcpy(print(stpcpy(text, "[["), notes), "],["), marks), "],"), one);
        strcpy(text, quark_items_count(one) > 0 ? "]" : "null]");
    }
    quark_items_free(notes), quark_items_free(marks), quark_items_free(one);
}

static void activate(void *schema, quark_turn_t *turn) {
    probe_t *probe = calloc(1, sizeof *probe);
    probe->schema = (uint32_t)(uintptr_t)schema;
    probe->number = ++numbers;
    probe->tally = stored(probe, turn);
    if (probe->tally.token == 0) probe->tally.token = ++numbers, add(probe, turn, 0);
    if (is(quark_turn_actor_id(turn), "eager")) add(probe, turn, 10), remind(turn), note(probe, turn, NULL);
    quark_turn_activated(turn, probe);
}

static void deactivate(void *actor, quark_turn_t *turn, int32_t reason) {
    probe_t *probe = actor;
    if (is(quark_turn_actor_id(turn), "noting") && reason == QUARK_END_FAILED) probe->tally = stored(probe, turn), add(probe, turn, 100);
    quark_turn_reply(turn, QUARK_BYTES(""));
}

/* Waits for a file, or for a call with the rest of the script. */
static void wait_for(script_t *script, quark_turn_t *turn, char *word, quark_error_t **error) {
    char text[TEXT];
    if (word[0] == '/') {
        snprintf(text, TEXT, "%s.reached", word);
        fclose(fopen(text, "w"));
        while (access(word, F_OK) != 0) nanosleep(&(struct timespec){0, 5000000}, NULL);
        return;
    }
    char *other = strchr(word, ':');
    *other++ = '\0';
    quark_bytes_t *reply = NULL;
    snprintf(text, TEXT, "[\"%s\"]", script->rest);
    *script->rest = '\0';
    quark_silo_call(quark_turn_silo(turn), "Probe", other, word, view_of(text), 0, &reply, error);
    quark_bytes_free(reply);
}

/* Enqueues the rest of the script. */
static void send(script_t *script, quark_turn_t *turn, const char *method, const char *other, quark_error_t **error) {
    char text[TEXT];
    snprintf(text, TEXT, "[\"%s\"]", script->rest);
    *script->rest = '\0';
    const quark_letter_t undo = {"Probe", quark_turn_actor_id(turn), "_undo", QUARK_BYTES("[]")};
    quark_turn_enqueue(turn, &(quark_letter_t){"Probe", other, method, view_of(text)}, &undo, error);
}

static void undo(probe_t *probe, quark_turn_t *turn) {
    char text[TEXT];
    quark_error_t *cause = quark_turn_cause(turn);
    copy(text, quark_error_data(cause));
    quark_error_free(cause);
    const char *count = strstr(text, "\"count\":");
    add(probe, turn, 100 * (count == NULL ? 10 : atol(count + strlen("\"count\":"))));
}

static void report(const quark_turn_t *turn, const char *path) {
    quark_items_t *notes = NULL;
    const quark_status_t status = quark_turn_log_last(turn, "notes", 1, &notes, NULL);
    FILE *file = fopen(path, "w");
    fputs(status != QUARK_OK ? "error" : quark_items_count(notes) == 0 ? "empty" : "found", file);
    fclose(file);
    quark_items_free(notes);
}

static void write_attempt(const quark_turn_t *turn, const char *path) {
    FILE *file = fopen(path, "a");
    fprintf(file, "%u", (unsigned)quark_turn_attempt(turn));
    fclose(file);
}

static void remind_soon(script_t *script, quark_turn_t *turn, quark_error_t **error) {
    char text[TEXT];
    snprintf(text, TEXT, "[\"%s\"]", script->rest);
    *script->rest = '\0';
    quark_turn_remind(turn, "run", view_of(text), 0, 0, NULL, error);
}

static void remind_by_cron(quark_turn_t *turn, const char *word, quark_error_t **error) {
    char text[TEXT];
    snprintf(text, TEXT, "%s", word);
    for (char *comma; (comma = strchr(text, ',')) != NULL;) *comma = ' ';
    char *zone = strchr(text, '=');
    *zone++ = '\0';
    quark_turn_remind_cron(turn, "_tick", QUARK_BYTES(""), text, zone, "dates", error);
}

static void shut(quark_turn_t *turn, quark_error_t **error) {
    char turn_script[] = "add refuse", job_script[] = "turn add refuse";
    send(&(script_t){.rest = turn_script}, turn, "run", "shop", error);
    if (*error == NULL) send(&(script_t){.rest = job_script}, turn, "work", "shop", error);
}

static void ignore(void *user_data, quark_bytes_t *reply, quark_error_t *error) {
    (void)user_data, quark_bytes_free(reply), quark_error_free(error);
}

static void enqueue_outside(const quark_turn_t *turn) {
    const quark_letter_t letter = {"Probe", "bob", "run", view_of("[\"add\"]")};
    quark_silo_enqueue_async(quark_turn_silo(turn), &letter, NULL, NULL, 0, ignore, NULL);
}

/* Asks for a turn for the interleaved method `beside`, if there is one, within `turn`. */
static void nest(void *beside, quark_turn_t *turn) {
    quark_error_t *error = NULL;
    if (beside != NULL) quark_turn_ask(beside, nest, NULL, &error);
    error == NULL ? quark_turn_reply(turn, QUARK_BYTES("")) : quark_turn_pass_on(turn, error);
    quark_error_free(error);
}

static void charge(quark_turn_t *turn, quark_error_t **error) {
    quark_bytes_t *reply = NULL;
    quark_silo_call_with_key(quark_turn_silo(turn), quark_turn_operation_id(turn), "Probe", "card", "run", view_of("[\"add\"]"), 0, &reply, error);
    quark_bytes_free(reply);
}

static void poke(quark_turn_t *turn, quark_error_t **error) {
    quark_bytes_t *reply = NULL;
    quark_silo_call(quark_turn_silo(turn), "Probe", "card", "run", view_of("[\"add\"]"), 0, &reply, error);
    quark_bytes_free(reply);
}

static void follow(void *user_data, quark_turn_t *turn);

/* Follows a copy of the script, which the next attempt needs again. */
static void attempt(void *user_data, quark_turn_t *turn) {
    script_t script = *(script_t *)user_data;
    char words[TEXT];
    script.rest = strcpy(words, script.rest);
    follow(&script, turn);
}

static void is_above_one(void *probe, quark_turn_t *turn) {
    char text[TEXT] = "";
    if (stored(probe, turn).count > 1) snprintf(text, TEXT, "%ld", stored(probe, turn).count);
    quark_turn_reply(turn, view_of(text));
}

static long start_task(quark_turn_t *turn, const char *id, const char *number, quark_error_t **error) {
    char arguments[TEXT], job[TEXT] = "", text[TEXT] = "";
    snprintf(arguments, TEXT, "[%s]", number);
    const quark_letter_t letter = {"answer_plus", id, QUARK_TASK, view_of(arguments)};
    quark_start_options_t *options = quark_start_options_new();
    quark_start_options_set_duration_ms(options, "delay", 100);
    quark_start_options_set_number(options, "priority", 1);
    quark_start_options_set_text(options, "if_exists", "skip");
    quark_start_options_set_text(options, "queue", "probes");
    quark_start_options_set_time(options, "expires", 4102444800000);
    quark_start_options_set_text(options, "fairness_key", "acme");
    quark_start_options_set_duration_ms(options, "attempt_timeout", 3600000);
    quark_start_options_add_context(options, "request", "7");
    quark_jobs_t *jobs = NULL;
    quark_bytes_t *bytes = NULL;
    bool has_job = false;
    quark_silo_jobs(quark_turn_silo(turn), &jobs);
    if (quark_jobs_last(jobs, "answer_plus", id, "run", &bytes, error) == QUARK_OK) copy(job, quark_bytes_view(bytes)), quark_bytes_free(bytes);
    const bool is_first = *error == NULL && *job == 0;
    for (int count = 0; is_first && count < 2 && quark_jobs_start_with_options(jobs, &letter, options, NULL, 0, &bytes, error) == QUARK_OK; ++count) {
        copy(job, quark_bytes_view(bytes)), quark_bytes_free(bytes);
    }
    for (int count = 0; count < 2 && *error == NULL; ++count) {
        quark_jobs_signal_task_with_key(jobs, "answer_plus", id, "answer", QUARK_BYTES("2"), "once", &has_job, error);
    }
    if (*error == NULL) quark_jobs_signal_task(jobs, "answer_plus", id, "answer", QUARK_BYTES("0"), &has_job, error);
    if (has_job && quark_jobs_result(jobs, job, 0, &bytes, error) == QUARK_OK) copy(text, quark_bytes_view(bytes)), quark_bytes_free(bytes);
    quark_start_options_free(options);
    quark_jobs_free(jobs);
    return atol(text);
}

static void reply_with(quark_turn_t *turn, long number) {
    char text[TEXT];
    snprintf(text, TEXT, "%ld", number);
    quark_turn_reply(turn, view_of(text));
}

static void return_late(void *nothing, quark_turn_t *turn) {
    (void)nothing;
    nanosleep(&(struct timespec){0, 200000000}, NULL);
    reply_with(turn, quark_turn_attempt(turn));
}

/* Takes a sleep and a call side by side. Without `is_interleaved`, they race. */
static void side_by_side(void *user_data, quark_turn_t *turn) {
    const script_t *script = user_data;
    char text[TEXT];
    snprintf(text, TEXT, "[\"%s\"]", strchr(script->rest, ' ') + 1);
    quark_step_t *const steps[] = {quark_step_new_sleep("nap", (uint64_t)atol(script->rest)),
                                   quark_step_new_call("call", &(quark_letter_t){"Probe", "card", "run", view_of(text)})};
    quark_bytes_t *results[2] = {NULL, NULL};
    quark_error_t *error = NULL;
    size_t winner = 0;
    if (script->is_interleaved) quark_turn_all_steps(turn, steps, 2, results, &error);
    else quark_turn_first_step(turn, "race", steps, 2, &winner, NULL, &error);
    if (error != NULL) quark_turn_pass_on(turn, error);
    else if (!script->is_interleaved) reply_with(turn, (long)winner);
    else if (quark_turn_attempt(turn) == 1) quark_turn_fail_unchanged(turn, "broken");
    else quark_turn_reply(turn, quark_bytes_view(results[1]));
    quark_bytes_free(results[0]), quark_bytes_free(results[1]), quark_error_free(error);
}

static void return_one(void *nothing, quark_turn_t *turn) {
    (void)nothing;
    reply_with(turn, 1);
}

/* Takes a step that a deploy has added or changed if the file exists, and appends its outcome. */
static void take_edited(quark_turn_t *turn, const char *kind, const char *name, const char *path, char *outcomes, quark_error_t **error) {
    char absent[TEXT];
    snprintf(absent, TEXT, "no %s", name);
    const bool is_deployed = access(path, F_OK) == 0;
    quark_step_t *step = is_deployed || is(kind, "@typed") ? quark_step_new(name, QUARK_STEP_FUNCTION, return_one, NULL) : quark_step_new_sleep(absent, 0);
    if (is(kind, "@skip")) quark_step_set_if_past(step, QUARK_IF_PAST_SKIP);
    quark_bytes_t *result = NULL;
    if (quark_turn_step(turn, step, &result, error) != QUARK_OK) return;
    strcat(outcomes, quark_bytes_view(result).len == 0 ? "none " : "1 ");
    quark_bytes_free(result);
    if (is_deployed && is(kind, "@typed")) quark_turn_hold(turn, "the stored result is no list", error);
}

/* Takes a step or a wait, and appends its outcome. */
static void take_step(probe_t *probe, quark_turn_t *turn, char *word, char *outcomes, quark_error_t **error) {
    char text[TEXT], *words;
    const char *kind = strtok_r(word, "=", &words), *name = strtok_r(NULL, "=", &words);
    for (char *comma; (comma = strchr(words, ',')) != NULL;) *comma = ' ';
    if (is(kind, "@new") || is(kind, "@skip") || is(kind, "@typed")) {
        take_edited(turn, kind, name, words, outcomes, error);
        return;
    }
    if (is(kind, "@context")) {
        quark_bytes_view_t entry;
        quark_turn_start_context(turn, name, &entry);
        copy(text, entry);
        sprintf(outcomes + strlen(outcomes), "%s ", text);
        return;
    }
    if (is(kind, "@start")) {
        sprintf(outcomes + strlen(outcomes), "%ld ", start_task(turn, name, words, error));
        return;
    }
    snprintf(text, TEXT, is(kind, "@task") ? "[%s]" : "[\"%s\"]", words);
    script_t script = {probe, words, is(kind, "@step") || is(kind, "@race") || is(kind, "@all"), false};
    const quark_letter_t run = {"Probe", "card", "run", view_of(text)};
    quark_step_t *step = is(kind, "@sleep")   ? quark_step_new_sleep(name, (uint64_t)atol(words))
                         : is(kind, "@until") ? quark_step_new(name, QUARK_STEP_UNTIL, is_above_one, probe)
                         : is(kind, "@signal") || is(kind, "@next") ? quark_step_new_signal(name)
                         : is(kind, "@task")  ? quark_step_new_child(name, &(quark_letter_t){"second_attempt_plus", NULL, QUARK_TASK, view_of(text)})
                         : is(kind, "@call")  ? quark_step_new_call(name, &run)
                         : is(kind, "@undo")  ? quark_step_new_call(name, &(quark_letter_t){"Probe", "card", "run", QUARK_BYTES("[\"add\"]")})
                         : is(kind, "@race")  ? quark_step_new("work", QUARK_STEP_FUNCTION, attempt, &script)
                         : is(kind, "@late")  ? quark_step_new(name, QUARK_STEP_FUNCTION, return_late, NULL)
                         : is(kind, "@all") || is(kind, "@first") ? quark_step_new(name, QUARK_STEP_FUNCTION, side_by_side, &script)
                         : is(kind, "@child") ? quark_step_new_child(name, &(quark_letter_t){"Probe", "card", "work", view_of(text)})
                                              : quark_step_new(name, script.is_interleaved ? QUARK_STEP_FUNCTION : QUARK_STEP_TURN, attempt, &script);
    if (is(kind, "@task")) {
        quark_start_options_t *options = quark_start_options_new();
        quark_start_options_add_context(options, "more", "2");
        quark_step_set_child_options(step, options);
        quark_start_options_free(options);
    }
    if (is(kind, "@next")) quark_step_set_signal(step, "event");
    if (is(kind, "@until") || is(kind, "@signal") || is(kind, "@next")) quark_step_set_timeout_ms(step, (uint64_t)atol(words));
    else if (!is(kind, "@sleep") && !is(kind, "@child")) quark_step_set_retry_policy(step, 2, 0, 10, 10);
    if (is(kind, "@undo")) quark_step_set_undo(step, &run), quark_step_set_limit(step, "probes", NULL, 1, 0, 0);
    if (is(kind, "@late")) quark_step_set_undo(step, &run), quark_step_set_timeout_ms(step, 50);
    quark_bytes_t *result = NULL;
    quark_error_t *problem = NULL;
    if (is(kind, "@race")) {
        quark_step_t *const branches[] = {step, quark_step_new_signal("stop")};
        quark_step_set_signal(branches[1], "event");
        quark_turn_race(turn, name, 0, branches, 2, NULL, &result, &problem);
    } else {
        quark_turn_step(turn, step, &result, &problem);
    }
    copy(text, problem == NULL ? quark_bytes_view(result) : quark_error_data(problem));
    const char *declined = strstr(text, "\"count\":");
    outcomes += strlen(outcomes);
    if (problem == NULL) text[0] == '\0' ? sprintf(outcomes, "none ") : sprintf(outcomes, "%ld ", atol(text + (text[0] == '[')));
    else if (quark_error_failed_step(problem)) sprintf(outcomes, "StepFailed(%s,%s) ", quark_error_failed_step(problem), quark_error_exception_text(problem));
    else if (declined != NULL) sprintf(outcomes, "Declined(%ld) ", atol(declined + strlen("\"count\":")));
    else *error = problem, problem = NULL;
    quark_bytes_free(result), quark_error_free(problem);
}

static void write_file(const char *path, const char *text) {
    FILE *file = fopen(path, "w");
    fputs(text, file);
    fclose(file);
}

/* Carries out a script, and ends the turn. */
static void follow(void *user_data, quark_turn_t *turn) {
    script_t *script = user_data;
    probe_t *probe = script->probe;
    if (quark_turn_is_loan(turn)) probe->tally = stored(probe, turn);
    tally_t before = script->is_interleaved ? stored(probe, turn) : probe->tally;
    quark_error_t *error = NULL;
    char text[TEXT], outcomes[TEXT] = "", *word;
    if (script->is_last) quark_turn_finish_job(turn, &error);
    while (error == NULL && (word = strtok_r(script->rest, " ", &script->rest)) != NULL) {
        if (is(word, "refuse") || is(word, "variant")) {
            snprintf(text, TEXT, "{\"type\":\"Declined\",\"text\":\"\",\"fields\":{\"count\":%ld}}", probe->tally.count);
            probe->tally = before;
            quark_turn_refuse(turn, "Declined", view_of(text));
            return;
        } else if (is(word, "decline")) {
            probe->tally = before;
            quark_turn_refuse_explicitly(turn, "declined", QUARK_BYTES(""));
            return;
        } else if (is(word, "later")) {
            if (quark_turn_attempt(turn) > 3) continue;
            if (!script->is_interleaved) probe->tally = before;
            quark_turn_retry_later(turn, 10);
            return;
        } else if (is(word, "fail") || is(word, "fatal")) {
            if (is(word, "fatal")) quark_turn_give_up_on_failure(turn);
            (probe->tally.count == before.count ? quark_turn_fail_unchanged : quark_turn_fail)(turn, "broken");
            return;
        } else if (is(word, "turn") || is(word, "last")) {
            quark_turn_ask(turn, follow, &(script_t){probe, script->rest, false, is(word, "last")}, &error);
            *script->rest = '\0';
            if (error == NULL && is(word, "last")) {
                quark_turn_fail(turn, "broken");
                return;
            }
        } else if (is(word, "first")) {
            if (quark_turn_attempt(turn) > 1) break;
        } else if (is(word, "part")) {
            snprintf(text, TEXT, "%ld", before.count);
            quark_request_send_part(quark_turn_request(turn), view_of(text), &error);
        } else if (is(word, "save")) before = quark_turn_save(turn, &error) == QUARK_OK ? probe->tally : before;
        else if (is(word, "add")) add(probe, turn, 1);
        else if (is(word, "timer")) quark_turn_set_timer(turn, "_tick", 20000, false, &error);
        else if (is(word, "bad_timer")) quark_turn_set_timer(turn, "_fail", 20000, false, &error);
        else if (is(word, "remind")) remind(turn);
        else if (is(word, "time_job")) quark_turn_set_timer(turn, "work", 1000000, false, &error);
        else if (is(word, "remind_job")) quark_turn_remind(turn, "work", QUARK_BYTES("[\"turn add\"]"), 0, 0, NULL, &error);
        else if (strncmp(word, "at=", 3) == 0) quark_turn_remind_at(turn, "_tick", QUARK_BYTES(""), atoll(word + 3), 0, NULL, &error);
        else if (strncmp(word, "cron=", 5) == 0) remind_by_cron(turn, word + 5, &error);
        else if (is(word, "nest")) quark_turn_ask(turn, nest, turn, &error);
        else if (is(word, "outside")) enqueue_outside(turn);
        else if (is(word, "soon")) remind_soon(script, turn, &error);
        else if (is(word, "remind_nan")) quark_turn_remind(turn, "nan", QUARK_BYTES(""), 0, 0, NULL, &error);
        else if (is(word, "shut")) shut(turn, &error);
        else if (word[0] == '+') write_attempt(turn, word + 1);
        else if (word[0] == '@') take_step(probe, turn, word, outcomes, &error);
        else if (word[0] == '>') write_file(word + 1, outcomes);
        else if (word[0] == '?') report(turn, word + 1);
        else if (is(word, "deactivate")) quark_turn_deactivate(turn);
        else if (is(word, "delete")) quark_turn_delete(turn);
        else if (is(word, "note")) note(probe, turn, &error);
        else if (is(word, "forget")) forget(turn, &error);
        else if (is(word, "wipe")) quark_turn_map_clear(turn, "marks", &error);
        else if (is(word, "cancel")) quark_turn_cancel_jobs(turn, &error);
        else if (is(word, "post")) send(&(script_t){.rest = strcpy(text, "add")}, turn, "run", "bob", &error);
        else if (is(word, "charge")) charge(turn, &error);
        else if (is(word, "poke")) poke(turn, &error);
        else if (is(word, "undo")) undo(probe, turn);
        else if (strncmp(word, "send:", 5) == 0) send(script, turn, "run", word + 5, &error);
        else if (strncmp(word, "job:", 4) == 0) send(script, turn, "work", word + 4, &error);
        else wait_for(script, turn, word, &error);
    }
    const bool reads = is(quark_turn_method_name(turn), "read") || is(quark_turn_method_name(turn), "peek");
    if (error == NULL && reads) read_kept(turn, text, &error);
    if (error != NULL) {
        if (!script->is_interleaved) probe->tally = before;
        quark_turn_pass_on(turn, error);
        quark_error_free(error);
        return;
    }
    const tally_t seen = script->is_interleaved ? before : probe->tally;
    if (is(quark_turn_method_name(turn), "tag")) snprintf(text, TEXT, "%ld", seen.count);
    else if (script->is_interleaved && (quark_turn_step_name(turn) != NULL || outcomes[0] != '\0')) snprintf(text, TEXT, "%u", (unsigned)quark_turn_attempt(turn));
    else if (!reads) snprintf(text, TEXT, "[%ld,%ld,%ld]", seen.count, seen.token, script->is_interleaved ? 0 : probe->number);
    quark_turn_reply(turn, view_of(is(quark_turn_method_name(turn), "parts") ? "" : text));
}

static void on_request(void *probe, quark_turn_t *turn) {
    const char *method = quark_turn_method_name(turn);
    const bool is_interleaved = is(method, "beside") || is(method, "parts") || is(method, "work") || is(method, "peek");
    char arguments[TEXT], words[TEXT] = "";
    copy(arguments, quark_turn_arguments(turn));
    if (is(method, "run") && is(arguments, "[7]")) {
        quark_turn_reject(turn, "run: script must be a string");
        return;
    }
    if (is_interleaved || is(method, "run") || is(method, "read")) {
        sscanf(arguments, "[\"%1023[^\"]", words);
    } else {
        strcpy(words, is(method, "_fail") ? "add fail" : is(method, "_undo") ? "undo" : "add");
    }
    follow(&(script_t){probe, words, is_interleaved, false}, turn);
}

static void append_one(void *path, quark_turn_t *turn) {
    FILE *file = fopen(path, "a");
    fputs("1", file);
    fclose(file);
    reply_with(turn, 1);
}

static void finish(void *nothing, quark_turn_t *turn) {
    (void)nothing;
    quark_error_t *error = NULL;
    quark_turn_finish_job(turn, &error) == QUARK_OK ? reply_with(turn, 1) : (void)quark_turn_pass_on(turn, error);
    quark_error_free(error);
}

static void count_in_progress(quark_turn_t *job, quark_error_t **error) {
    char text[TEXT] = "0";
    quark_bytes_t *before = quark_turn_progress(job);
    if (before != NULL) copy(text, quark_bytes_view(before));
    quark_bytes_free(before);
    snprintf(text, sizeof text, "%d", atoi(text) + 1);
    quark_turn_report(job, view_of(text), error);
}

static void deal(quark_turn_t *job, quark_error_t **error) {
    const quark_letter_t add = {"Probe", "card", "run", view_of("[\"add\"]")}, undo = {"Probe", "card", "run", view_of("[\"add add\"]")};
    const quark_letter_t work = {"Probe", "card", "work", view_of("[\"@turn=a=add\"]")}, ring = {"Bell", "door", "ring", view_of("[1]")};
    quark_jobs_t *jobs = NULL;
    quark_bytes_t *id = NULL;
    quark_silo_jobs(quark_turn_silo(job), &jobs);
    charge(job, error);
    if (*error == NULL) quark_silo_enqueue(quark_turn_silo(job), &add, NULL, "message", 0, error);
    if (*error == NULL) quark_jobs_start(jobs, &work, "start", 0, &id, error);
    quark_bytes_free(id), quark_jobs_free(jobs);
    if (*error != NULL) return;
    quark_step_t *pay = quark_step_new_call("pay", &add);
    quark_step_set_undo(pay, &undo);
    quark_turn_step(job, pay, NULL, error);
    if (*error == NULL) quark_turn_step(job, quark_step_new_child("child", &work), NULL, error);
    if (*error == NULL) quark_turn_step(job, quark_step_new_call("ring", &ring), NULL, error);
}

static void errand(void *nothing, quark_turn_t *job) {
    (void)nothing;
    char arguments[TEXT], words[TEXT] = "", *rest = words, *word;
    quark_error_t *error = NULL;
    copy(arguments, quark_turn_arguments(job));
    if (strncmp(arguments, "[\"", 2) != 0) {
        quark_turn_reject(job, "errand: script must be a string");
        return;
    }
    sscanf(arguments, "[\"%1023[^\"]", words);
    while (error == NULL && (word = strtok_r(rest, " ", &rest)) != NULL) {
        if (is(word, "refuse")) {
            quark_turn_refuse(job, "Declined", QUARK_BYTES("{\"type\":\"Declined\",\"text\":\"\",\"fields\":{\"count\":1}}"));
            return;
        } else if (is(word, "fail")) {
            quark_turn_fail(job, "broken");
            return;
        } else if (is(word, "fresh")) {
            if (quark_turn_was_interrupted(job)) break;
        } else if (strncmp(word, "reply=", 6) == 0) {
            quark_turn_reply(job, view_of(word + 6));
            return;
        } else if (is(word, "start")) {
            quark_jobs_t *jobs = NULL;
            quark_bytes_t *id = NULL;
            quark_silo_jobs(quark_turn_silo(job), &jobs);
            quark_jobs_start(jobs, &(quark_letter_t){"elsewhere", NULL, QUARK_TASK, QUARK_BYTES("[]")}, NULL, 0, &id, &error);
            quark_bytes_free(id), quark_jobs_free(jobs);
        } else if (strncmp(word, "result=", 7) == 0) {
            quark_jobs_t *jobs = NULL;
            quark_bytes_t *result = NULL;
            quark_silo_jobs(quark_turn_silo(job), &jobs);
            quark_jobs_result(jobs, word + 7, 0, &result, &error);
            quark_bytes_free(result), quark_jobs_free(jobs);
        } else if (strncmp(word, "edit=", 5) == 0) {
            if (access(word + 5, F_OK) == 0) quark_turn_step(job, quark_step_new("new", QUARK_STEP_FUNCTION, return_one, NULL), NULL, &error);
            if (error == NULL) quark_turn_step(job, quark_step_new("old", QUARK_STEP_FUNCTION, append_one, word + 5), NULL, &error);
        } else if (word[0] == '+') write_attempt(job, word + 1);
        else if (is(word, "last")) quark_turn_ask(job, finish, NULL, &error);
        else if (is(word, "deal")) deal(job, &error);
        else if (is(word, "count")) count_in_progress(job, &error);
        else wait_for(NULL, job, word, &error);
    }
    error == NULL ? reply_with(job, quark_turn_attempt(job)) : (void)quark_turn_pass_on(job, error);
    quark_error_free(error);
}

static void swap(void *limit, quark_turn_t *job) {
    char text[3 * TEXT], runs[TEXT], data[TEXT] = "", other[TEXT];
    copy(text, quark_turn_arguments(job));
    sscanf(text, "[\"%1023[^\"]\",\"%1023[^\"]", runs, data);
    quark_step_t *note = quark_step_new("note", QUARK_STEP_FUNCTION, append_one, runs);
    quark_step_set_limit(note, limit, NULL, 1, 0, 0);
    quark_bytes_t *signal = NULL;
    quark_error_t *error = NULL;
    if (quark_turn_step(job, note, NULL, &error) == QUARK_OK && quark_turn_step(job, quark_step_new_signal("other"), &signal, &error) == QUARK_OK) {
        copy(other, quark_bytes_view(signal));
        snprintf(text, sizeof text, "[%s,\"%s\",%zu]", other, data, strcspn(data, "=") * 3 / 4);
        quark_turn_reply(job, view_of(text));
    } else {
        quark_turn_pass_on(job, error);
    }
    quark_bytes_free(signal), quark_error_free(error);
}

static bool is_number(void *nothing, quark_bytes_view_t value) {
    char text[TEXT];
    (void)nothing;
    copy(text, value);
    return text[0] >= '0' && text[0] <= '9';
}

static void relay(void *nothing, quark_turn_t *job) {
    const quark_letter_t letter = {"relay", "line", QUARK_TASK, view_of("[]")};
    char text[TEXT] = "";
    quark_bytes_t *number = NULL, *id = NULL;
    quark_error_t *error = NULL;
    quark_jobs_t *jobs = NULL;
    quark_step_t *next = quark_step_new_checked_signal("next", is_number, nothing);
    quark_step_set_signal(next, "number");
    if (quark_turn_step(job, next, &number, &error) == QUARK_OK) copy(text, quark_bytes_view(number));
    if (atol(text) != 0) quark_silo_jobs(quark_turn_silo(job), &jobs), quark_jobs_start(jobs, &letter, NULL, 0, &id, &error);
    if (error == NULL && atol(text) == 7) quark_turn_step(job, quark_step_new_sleep("rest", 3600000), NULL, &error);
    if (error != NULL) {
        quark_turn_pass_on(job, error);
    } else {
        quark_turn_reply(job, view_of(text));
    }
    quark_jobs_free(jobs), quark_bytes_free(number), quark_bytes_free(id), quark_error_free(error);
}

static void hurried(void *nothing, quark_turn_t *job) {
    (void)nothing;
    quark_error_t *error = NULL;
    quark_turn_step(job, quark_step_new_sleep("nap", 3600000), NULL, &error);
    quark_turn_pass_on(job, error);
    quark_error_free(error);
}

static void add_tasks(quark_config_t *config, size_t max_tasks) {
    quark_config_set_max_tasks(config, max_tasks);
    quark_config_set_task(config, "errand", errand, NULL, NULL);
    quark_config_set_task_retry_policy(config, "errand", 2, 0, 10, 10);
    quark_config_set_task_on_failure(config, "errand", "mourn");
    quark_config_set_task(config, "swap", swap, strdup("notes"), free);
    quark_config_set_task(config, "relay", relay, NULL, NULL);
    quark_config_set_task(config, "hurried", hurried, NULL, NULL);
    quark_config_set_task_timeout_ms(config, "hurried", 100);
    for (int is_fragile = 0; is_fragile < 2; ++is_fragile) {
        const char *name = is_fragile ? "fragile" : "limited";
        quark_config_set_task(config, name, errand, NULL, NULL);
        quark_config_set_task_retry_policy(config, name, 2, 0, 10, 10);
        quark_config_set_task_attempt_timeout_ms(config, name, 1000);
        quark_config_set_task_grace_ms(config, name, 100);
        quark_config_set_task_if_interrupted(config, name, is_fragile ? QUARK_IF_INTERRUPTED_FAIL : QUARK_IF_INTERRUPTED_REPEAT);
    }
}

static void on_log(void *user_data, int32_t level, const char *target, const char *message) {
    (void)user_data, (void)level;
    fprintf(stderr, "%s: %s\n", target, message);
}

/* Returns NULL if the settings are refused. */
static quark_silo_t *start(const char *id, const char *membership, const char *storage) {
    const quark_actor_functions_t functions = {activate, on_request, deactivate, free};
    char cluster[128], on_failure[16];
    unsigned timeout, save_every, schema, overlap, threads, first, longest, max_tasks;
    int attempts;
    if (scanf("%127s %15s %u %u %u %u", cluster, on_failure, &timeout, &save_every, &schema, &overlap) != 6) exit(2);
    if (scanf("%u %d %u %u %u", &threads, &attempts, &first, &longest, &max_tasks) != 5) exit(2);
    quark_config_t *config = quark_config_new(id);
    quark_config_set_membership(config, membership);
    quark_config_set_cluster(config, cluster);
    quark_config_set_storage(config, storage);
    quark_config_set_actor(config, "Probe", &functions, (void *)(uintptr_t)schema, NULL);
    quark_config_set_actor_encoding(config, "Probe", "json", schema);
    quark_config_set_actor_method(config, "Probe", "beside", "(script)", true);
    quark_config_set_actor_method(config, "Probe", "parts", "(script)", true);
    quark_config_set_actor_method(config, "Probe", "peek", "(script)", true);
    quark_config_set_actor_parameter(config, "Probe", "tag", "pairs", "null", true);
    quark_config_set_actor_unordered(config, "Probe", "tag", "/0");
    quark_config_set_actor_log(config, "Probe", "notes");
    quark_config_set_actor_map(config, "Probe", "marks");
    quark_config_set_actor_job(config, "Probe", "work", "(script)");
    quark_config_set_actor_supervisor(config, "Probe", "Probe", "boss");
    quark_config_set_actor_turn_timeout_ms(config, "Probe", timeout);
    quark_config_set_actor_silence_timeout_ms(config, "Probe", timeout);
    quark_config_set_actor_save_every_ms(config, "Probe", save_every);
    quark_config_set_actor_overlap_saves(config, "Probe", overlap != 0);
    quark_config_set_actor_threads(config, "Probe", threads);
    if (attempts >= 0) quark_config_set_actor_retry_policy(config, "Probe", (uint32_t)attempts, 0, first, longest);
    if (is(on_failure, "restart")) quark_config_set_actor_on_failure(config, "Probe", QUARK_ON_FAILURE_RESTART);
    if (is(on_failure, "stop")) quark_config_set_actor_on_failure(config, "Probe", QUARK_ON_FAILURE_STOP);
    if (max_tasks > 0) add_tasks(config, max_tasks);
    quark_silo_t *silo = NULL;
    quark_error_t *error = NULL;
    if (quark_silo_start(config, &silo, &error) != QUARK_OK) printf("refused %s\n", quark_error_message(error));
    quark_error_free(error);
    quark_config_free(config);
    return silo;
}

int main(int argc, char **argv) {
    if (argc != 3) return 2;
    quark_set_log_callback(on_log, NULL, NULL, QUARK_LOG_WARN);
    quark_silo_t *silos[SILOS] = {NULL};
    for (char command[16], id[64]; scanf("%15s %63s", command, id) == 2; fflush(stdout)) {
        int at = 0;
        if (is(command, "start")) {
            while (silos[at] != NULL) ++at;
            if ((silos[at] = start(id, argv[1], argv[2])) == NULL) continue;
        } else {
            while (silos[at] == NULL || !is(quark_silo_id(silos[at]), id)) ++at;
            quark_silo_stop(silos[at], 10000, NULL);
            quark_silo_free(silos[at]);
            silos[at] = NULL;
        }
        puts("done");
    }
    return 0;
}
