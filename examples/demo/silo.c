/* The C silo of the demo. It hosts no actors, but calls those of the other silos. Each of its threads calls some of the
 * counters, one after the other.
 *
 * `demo-silo-c ID URL CLUSTER` prints `ready ENDPOINT -`, then a line for each call. It leaves when its standard input
 * is closed. */

#define _POSIX_C_SOURCE 200809L
#include <quark.h>

#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <time.h>

enum { COUNTERS = 1000, THREADS = 20, TIMEOUT_MS = 10000 };

static quark_silo_t *silo;
static atomic_bool leaves;

/* Prints `reply COUNTER JSON`, or `error COUNTER CODE MESSAGE`. */
static void increment(int counter) {
    quark_bytes_t *reply = NULL;
    quark_error_t *error = NULL;
    char id[32];
    snprintf(id, sizeof id, "counter-%d", counter);
    if (quark_silo_call(silo, "Counter", id, "increment", QUARK_BYTES(""), TIMEOUT_MS, &reply, &error) == QUARK_OK) {
        printf("reply %d %.*s\n", counter, (int)quark_bytes_len(reply), (const char *)quark_bytes_data(reply));
    } else {
        printf("error %d %d %s\n", counter, (int)quark_error_code(error), quark_error_message(error));
    }
    quark_bytes_free(reply);
    quark_error_free(error);
}

static void *call_until_stopped(void *first) {
    for (int counter = *(int *)first; !leaves; counter = (counter + THREADS) % COUNTERS) {
        increment(counter);
        nanosleep(&(struct timespec){.tv_nsec = 5000000}, NULL);
    }
    return NULL;
}

int main(int argc, char **argv) {
    if (argc != 4) {
        fputs("usage: demo-silo-c ID URL CLUSTER\n", stderr);
        return 2;
    }
    quark_error_t *error = NULL;
    quark_config_t *config = quark_config_new(argv[1]);
    quark_config_set_membership(config, argv[2]);
    quark_config_set_cluster(config, argv[3]);
    quark_status_t status = quark_silo_start(config, &silo, &error);
    quark_config_free(config);
    if (status != QUARK_OK) {
        fprintf(stderr, "%s\n", quark_error_message(error));
        quark_error_free(error);
        return 1;
    }
    setvbuf(stdout, NULL, _IOLBF, 0);
    printf("ready %s -\n", quark_silo_endpoint(silo));
    pthread_t threads[THREADS];
    int first[THREADS];
    for (int i = 0; i < THREADS; i++) {
        first[i] = i;
        pthread_create(&threads[i], NULL, call_until_stopped, &first[i]);
    }
    while (getchar() != EOF) {
    }
    leaves = true;
    for (int i = 0; i < THREADS; i++) {
        pthread_join(threads[i], NULL);
    }
    quark_silo_stop(silo, 5000, NULL);
    quark_silo_free(silo);
    return 0;
}
