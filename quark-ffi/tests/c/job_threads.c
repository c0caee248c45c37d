/* `max_jobs` limits the threads of jobs, also if they block in steps. */
#include "check.h"

enum { MAX_JOBS = 4, JOBS = 200 };

static int threads, ended;
static _Thread_local bool is_counted;

static void answer(void *unused, quark_turn_t *step) { (void)unused, quark_turn_reply(step, QUARK_BYTES("")); }

static void work(void *unused, quark_turn_t *job) {
    const char *names[] = {"a", "b", "c"};
    quark_error_t *error = NULL;
    (void)unused;
    if (!is_counted) is_counted = true, count(&threads);
    for (size_t i = 0; i < sizeof names / sizeof *names; ++i) {
        OK(quark_turn_step(job, quark_step_new(names[i], QUARK_STEP_FUNCTION, answer, NULL), NULL, &error));
    }
    quark_turn_reply(job, QUARK_BYTES(""));
    count(&ended);
}

int main(void) {
    const quark_actor_functions_t functions = {NULL, work, NULL, NULL};
    quark_error_t *error = NULL;
    quark_silo_t *silo = NULL;
    quark_config_t *config = config_of("a", "memory://job-threads");
    quark_config_set_storage(config, "memory://job-threads");
    quark_config_set_actor(config, "Worker", &functions, NULL, NULL);
    quark_config_set_actor_job(config, "Worker", "work", "()");
    quark_config_set_actor_max_jobs(config, "Worker", MAX_JOBS);
    OK(quark_silo_start(config, &silo, &error));
    quark_config_free(config);
    for (int number = 0; number < JOBS; ++number) {
        char id[16];
        snprintf(id, sizeof id, "%d", number);
        OK(quark_silo_enqueue(silo, &(quark_letter_t){"Worker", id, "work", QUARK_BYTES("")}, NULL, NULL, 0, &error));
    }
    wait_for(&ended, JOBS);
    CHECK(counted(&threads) <= MAX_JOBS);
    quark_silo_free(silo);
    return 0;
}
