#include <quark.h>
#include <stdio.h>

static void greet(void *user_data, quark_request_t *request) {
    (void)user_data;
    char text[100];
    const int length = snprintf(text, sizeof text, "C greets %.80s", quark_request_actor_id(request));
    quark_request_reply(request, (quark_bytes_view_t){(const uint8_t *)text, (size_t)length});
}

int main(void) {
    quark_config_t *config = quark_config_new("c");
    quark_config_set_membership(config, "static://");                           /* alone, with no server */
    quark_config_set_handler_for(config, "Greeter", greet, NULL, NULL);
    quark_silo_t *silo = NULL;
    quark_error_t *error = NULL;
    if (quark_silo_start(config, &silo, &error) != QUARK_OK) {
        fprintf(stderr, "%s\n", quark_error_message(error));
        return 1;
    }
    quark_config_free(config);
    puts(quark_silo_endpoint(silo));                                            /* 127.0.0.1 and a free port */
    fflush(stdout);
    while (getchar() != EOF) continue;                                          /* Quark's threads answer meanwhile */
    quark_silo_stop(silo, 10000, NULL);
    quark_silo_free(silo);
    return 0;
}
