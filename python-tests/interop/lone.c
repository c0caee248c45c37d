/* A program whose `main` is one call of quark_run_worker. README.md in this folder describes its tasks. With an argument, they run on
 * an event loop. */
#define _POSIX_C_SOURCE 200809L
#include <quark.h>
#include <signal.h>
#include <stdio.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

static void pass(void *name, quark_turn_t *turn) {
    const quark_bytes_view_t arguments = quark_turn_arguments(turn);
    char gate[1024];
    snprintf(gate, sizeof gate, "%.*s", (int)arguments.len - 4, (const char *)arguments.data + 2);
    fprintf(stderr, "%s at %s\n", (const char *)name, gate);
    printf("buffered by %s\n", (const char *)name);
    while (access(gate, F_OK) != 0) nanosleep(&(struct timespec){0, 5000000}, NULL);
    quark_turn_reply(turn, QUARK_BYTES("null"));
}

/* Replies whether SIGTERM ends a forked child. */
static void terminate_child(void *unused, quark_turn_t *turn) {
    int status = 0;
    const pid_t child = fork();
    if (child == 0) raise(SIGTERM), _exit(0);
    (void)unused, waitpid(child, &status, 0);
    quark_turn_reply(turn, WIFSIGNALED(status) && WTERMSIG(status) == SIGTERM ? QUARK_BYTES("true") : QUARK_BYTES("false"));
}

int main(int argc, char **argv) {
    quark_config_t *config = quark_config_new(NULL);
    quark_loop_t *loop = NULL;
    (void)argv;
    if (argc > 1 && quark_loop_new(&loop, NULL) == QUARK_OK) quark_config_set_loop(config, loop);
    quark_config_set_max_tasks(config, 2);
    quark_config_set_task(config, "terminate_child", terminate_child, NULL, NULL);
    quark_config_set_task(config, "walk", pass, "walk", NULL);
    quark_config_set_task(config, "paint", pass, "paint", NULL);
    quark_config_set_task_queue(config, "paint", "gpu");
    quark_config_set_task(config, "hang", pass, "hang", NULL);
    quark_config_set_task_retry_policy(config, "hang", 1, 0, 0, 0);
    quark_config_set_task_attempt_timeout_ms(config, "hang", 200);
    quark_config_set_task_grace_ms(config, "hang", 100);
    const int code = quark_run_worker(config, 3600000);
    quark_config_free(config);
    quark_loop_free(loop);
    fprintf(stderr, "main goes on\n");
    return code;
}
