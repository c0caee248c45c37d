/* A silo with a handler in C. It runs until its standard input is closed. */
#include <quark.h>
#include <stdio.h>

static void greet(void *user_data, quark_request_t *request) {
    (void)user_data;
    char text[100];
    const int length = snprintf(text, sizeof text, "C greets %.80s", quark_request_actor_id(request));
    quark_request_reply(request, (quark_bytes_view_t){(const uint8_t *)text, (size_t)length});
}

int main(int argc, char **argv) {
    if (argc != 2) return fputs("usage: greeter REDIS_URL\n", stderr), 2;
    quark_config_t *config = quark_config_new("c");
    quark_config_set_membership(config, argv[1]);
    quark_config_set_cluster(config, "greeters");
    quark_config_set_handler_for(config, "Greeter", greet, NULL, NULL);
    quark_silo_t *silo = NULL;
    quark_error_t *error = NULL;
    if (quark_silo_start(config, &silo, &error) != QUARK_OK) return fprintf(stderr, "%s\n", quark_error_message(error)), 1;
    quark_config_free(config);
    while (getchar() != EOF) continue;
    quark_silo_stop(silo, 10000, NULL);
    quark_silo_free(silo);
    return 0;
}
