/* The worker of test_deploys_by_signals.py in C. It has the tasks of deployed.py. */
#define _POSIX_C_SOURCE 200809L
#include <quark.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

typedef struct {
    char tag[32];
    long ms;
} work_t;

/* Reads the arguments `[number, ms]`. */
static work_t work_of(quark_turn_t *turn, const char *step) {
    const quark_bytes_view_t arguments = quark_turn_arguments(turn);
    char text[64], *rest;
    work_t work;
    snprintf(text, sizeof text, "%.*s", (int)arguments.len, (const char *)arguments.data);
    snprintf(work.tag, sizeof work.tag, "%ld%s", strtol(text + 1, &rest, 10), step);
    work.ms = strtol(rest + 1, NULL, 10);
    return work;
}

static void perform(void *given, quark_turn_t *turn) {
    const work_t *work = given;
    FILE *ledger = fopen("ledger", "a");
    fprintf(ledger, "%s\n", work->tag);
    fclose(ledger);
    struct timespec left = {work->ms / 1000, work->ms % 1000 * 1000000};
    while (nanosleep(&left, &left) != 0) {}
    quark_turn_reply(turn, QUARK_BYTES("null"));
}

static void plain(void *unused, quark_turn_t *turn) {
    work_t work = work_of(turn, "");
    (void)unused, perform(&work, turn);
}

static void in_steps(void *unused, quark_turn_t *turn) {
    static const char *const names[] = {"a", "b", "c"};
    for (int index = 0; index < 3; index++) {
        work_t work = work_of(turn, names[index]);
        quark_error_t *error = NULL;
        if (quark_turn_step(turn, quark_step_new(names[index], QUARK_STEP_FUNCTION, perform, &work), NULL, &error) != QUARK_OK) {
            quark_turn_pass_on(turn, error);
            quark_error_free(error);
            return;
        }
    }
    (void)unused, quark_turn_reply(turn, QUARK_BYTES("null"));
}

int main(void) {
    quark_config_t *config = quark_config_new(NULL);
    quark_config_set_task(config, "deployed_plain", plain, NULL, NULL);
    quark_config_set_task(config, "deployed_in_steps", in_steps, NULL, NULL);
    const int code = quark_run_worker(config, 0);
    quark_config_free(config);
    return code;
}
