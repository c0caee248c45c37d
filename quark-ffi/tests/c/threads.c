/* Callback threads have the stack size and signal mask of the program's threads. Starts and requests are refused if
 * no thread can be created. */
#define _GNU_SOURCE
#include "check.h"
#include <signal.h>
#include <stdatomic.h>
#include <sys/signalfd.h>
#include <unistd.h>

static quark_status_t call(const quark_silo_t *silo, const char *type, quark_error_t **error) {
    quark_bytes_t *reply = NULL;
    quark_status_t status = quark_silo_call(silo, type, "1", "", QUARK_BYTES("x"), 60000, &reply, error);
    quark_bytes_free(reply);
    return status;
}

/* ---- Stack ------------------------------------------------------------------------------------------------------ */

/* Sets the default stack size of new threads, unless `size` is 0. Returns the previous one. */
static size_t set_default_stack(size_t size) {
    pthread_attr_t attributes;
    size_t before;
    CHECK(pthread_getattr_default_np(&attributes) == 0 && pthread_attr_getstacksize(&attributes, &before) == 0);
    if (size != 0) {
        CHECK(pthread_attr_setstacksize(&attributes, size) == 0 && pthread_setattr_default_np(&attributes) == 0);
    }
    pthread_attr_destroy(&attributes);
    return before;
}

static size_t stack_here(void) {
    pthread_attr_t attributes;
    size_t size;
    CHECK(pthread_getattr_np(pthread_self(), &attributes) == 0 && pthread_attr_getstacksize(&attributes, &size) == 0);
    pthread_attr_destroy(&attributes);
    return size;
}

static void report_stack(void *size, quark_request_t *request) {
    *(size_t *)size = stack_here();
    echo(NULL, request);
}

static void stack_of_a_callback(void) {
    quark_error_t *error = NULL;
    quark_silo_t *silo = NULL;
    size_t size = 0, before = set_default_stack(48 << 20);
    quark_config_t *config = config_of("stack", "memory://stack");
    quark_config_set_handler(config, report_stack, &size, NULL);
    OK(quark_silo_start(config, &silo, &error));
    OK(call(silo, "T", &error));
    CHECK(size >= 48 << 20);
    quark_silo_free(silo);
    quark_config_free(config);
    set_default_stack(before);
}

/* ---- No thread -------------------------------------------------------------------------------------------------- */

static void without_a_thread(void) {
    const size_t too_much = (size_t)1 << 47;
    quark_error_t *error = NULL;
    quark_silo_t *silo = NULL;
    int finalized = 0;
    quark_config_t *config = config_of("few", "memory://few");
    quark_config_set_handler_for(config, "A", echo, &finalized, count_up);
    quark_config_set_handler_for(config, "B", echo, NULL, NULL);
    size_t before = set_default_stack(too_much);
    FAILS(quark_silo_start(config, &silo, &error), QUARK_OVERLOADED, "no thread");
    set_default_stack(before);
    OK(quark_silo_start(config, &silo, &error));
    OK(call(silo, "A", &error));
    set_default_stack(too_much);
    OK(call(silo, "A", &error));
    for (int i = 0; i < 10; ++i) {
        CHECK(call(silo, "B", &error) == QUARK_OVERLOADED && strstr(quark_error_message(error), "no thread") != NULL);
        CHECK(quark_error_delivered(error) == QUARK_DELIVERED_NO && quark_error_retryable(error));
        quark_error_free(error);
    }
    set_default_stack(before);
    OK(call(silo, "B", &error));
    set_default_stack(too_much);
    OK(quark_silo_stop(silo, 1000, &error));
    quark_silo_free(silo);
    quark_config_free(config);
    CHECK(finalized == 1);
    set_default_stack(before);
}

/* ---- Signals ---------------------------------------------------------------------------------------------------- */

static void report_signals(void *signals, quark_request_t *request) {
    CHECK(pthread_sigmask(SIG_BLOCK, NULL, signals) == 0);
    echo(NULL, request);
}

static atomic_bool over;

static void *call_on(void *silo) {
    quark_error_t *error = NULL;
    while (!atomic_load(&over)) OK(call(silo, "T", &error));
    return NULL;
}

static void on_log(void *user_data, int32_t level, const char *target, const char *message) {
    (void)user_data, (void)level, (void)target, (void)message;
}

static void signals(void) {
    quark_error_t *error = NULL;
    quark_silo_t *silo = NULL;
    sigset_t in_callback, set;
    quark_config_t *config = config_of("signals", "memory://signals");
    quark_config_set_handler(config, report_signals, &in_callback, NULL);
    sigemptyset(&set);
    sigaddset(&set, SIGUSR1);
    sigaddset(&set, SIGRTMIN + 1);
    CHECK(pthread_sigmask(SIG_BLOCK, &set, NULL) == 0);
    CHECK(quark_set_log_callback(on_log, NULL, NULL, QUARK_LOG_DEBUG) == QUARK_OK);
    OK(quark_silo_start(config, &silo, &error));
    OK(call(silo, "T", &error));
    /* A callback must have the main thread's signal mask, because programs that it starts inherit the mask. */
    for (int number = 1; number < 32; ++number) CHECK(sigismember(&in_callback, number) == (number == SIGUSR1));
    CHECK(sigismember(&in_callback, SIGRTMIN + 1) && !sigismember(&in_callback, SIGRTMIN + 2));

    /* A signal that the program blocks after the start stays pending, even while callbacks run. */
    sigaddset(&set, SIGTERM);
    CHECK(pthread_sigmask(SIG_BLOCK, &set, NULL) == 0);
    int descriptor = signalfd(-1, &set, 0);
    CHECK(descriptor >= 0);
    do OK(call(silo, "T", &error)); while (!sigismember(&in_callback, SIGTERM));
    pthread_t thread;
    CHECK(pthread_create(&thread, NULL, call_on, silo) == 0);
    for (int i = 0; i < 200; ++i) {
        struct signalfd_siginfo came;
        CHECK(kill(getpid(), SIGTERM) == 0);
        CHECK(read(descriptor, &came, sizeof came) == sizeof came && came.ssi_signo == SIGTERM);
    }
    close(descriptor);
    atomic_store(&over, true);
    CHECK(pthread_join(thread, NULL) == 0);
    OK(quark_silo_stop(silo, 1000, &error));
    quark_silo_free(silo);
    quark_config_free(config);
    CHECK(quark_set_log_callback(NULL, NULL, NULL, 0) == QUARK_OK);
}

int main(void) {
    stack_of_a_callback();
    without_a_thread();
    signals();
    return 0;
}
