/* `PROGRAM work|start [STORE CLUSTER]`: a worker with the task of_c, or a client that starts it and waits for no result. */
#include <quark.h>
#include <stdio.h>
#include <string.h>

static void of_c(void *unused, quark_turn_t *turn) {
    (void)unused;
    quark_turn_reply(turn, QUARK_BYTES("\"met\""));
}

static int start(const quark_config_t *config) {
    quark_client_t *client = NULL;
    quark_jobs_t *jobs = NULL;
    quark_bytes_t *id = NULL;
    quark_error_t *error = NULL;
    const quark_letter_t letter = {"of_c", NULL, QUARK_TASK, QUARK_BYTES("[]")};
    if (quark_client_start(config, &client, &error) != QUARK_OK || quark_client_jobs(client, &jobs) != QUARK_OK ||
        quark_jobs_start(jobs, &letter, NULL, 60000, &id, &error) != QUARK_OK) {
        fprintf(stderr, "%s\n", quark_error_message(error));
        return 1;
    }
    const quark_bytes_view_t text = quark_bytes_view(id);
    printf("%.*s\n", (int)text.len, (const char *)text.data);
    return 0;
}

int main(int argc, char **argv) {
    quark_config_t *config = quark_config_new(NULL);
    if (argc > 3) {
        quark_config_set_storage(config, argv[2]);
        quark_config_set_cluster(config, argv[3]);
    }
    if (strcmp(argv[1], "start") == 0) return start(config);
    quark_config_set_task(config, "of_c", of_c, NULL, NULL);
    return quark_run_worker(config, 0);
}
