/* One-way requests: a stop delivers them, and their sender waits for a handler that is behind. */
#define _GNU_SOURCE
#include "check.h"

enum { CLIENTS = 10, MOST = 2000 };

static int arrived, kept_count;
static quark_request_t *kept[MOST];
static uint8_t picture[100000];

static void add(void *user_data, quark_request_t *request) {
    (void)user_data;
    quark_request_reply(request, QUARK_BYTES(""));
    count(&arrived);
}

static void keep(void *user_data, quark_request_t *request) {
    (void)user_data;
    kept[atoi(quark_request_method_name(request))] = request;
    count(&kept_count);
}

static quark_client_t *client_of(const quark_silo_t *silo) {
    char membership[100];
    snprintf(membership, sizeof membership, "static://server@%s", quark_silo_endpoint(silo));
    quark_config_t *config = quark_config_new(NULL);
    quark_config_set_membership(config, membership);
    quark_client_t *client = NULL;
    quark_error_t *error = NULL;
    OK(quark_client_start(config, &client, &error));
    quark_config_free(config);
    return client;
}

int main(void) {
    quark_error_t *error = NULL;
    quark_silo_t *silo = NULL;
    quark_config_t *config = quark_config_new("server");
    quark_config_set_membership(config, "static://");
    quark_config_set_handler_for(config, "Album", add, NULL, NULL);
    quark_config_set_handler_for(config, "Slow", keep, NULL, NULL);
    OK(quark_silo_start(config, &silo, &error));
    quark_config_free(config);

    /* A program sends a picture and ends. */
    const quark_bytes_view_t payload = {picture, sizeof picture};
    for (int sent = 1; sent <= CLIENTS; sent++) {
        quark_client_t *client = client_of(silo);
        OK(quark_client_notify(client, "Album", "ann", "add", payload, 20000, &error));
        OK(quark_client_stop(client, 20000, &error));
        quark_client_free(client);
        wait_for(&arrived, sent);
    }

    /* Requests that have not ended hold up their sender, but not its requests to other types. */
    quark_client_t *client = client_of(silo);
    OK(quark_client_notify(client, "Album", "ann", "add", payload, 20000, &error));
    int accepted = 0;
    for (char number[16];; accepted++) {
        CHECK(accepted < MOST);
        snprintf(number, sizeof number, "%d", accepted);
        if (quark_client_notify(client, "Slow", "1", number, QUARK_BYTES(""), 100, &error) != QUARK_OK) break;
    }
    CHECK(quark_error_code(error) == QUARK_OVERLOADED && quark_error_delivered(error) == QUARK_DELIVERED_NO);
    quark_error_free(error);
    OK(quark_client_notify(client, "Album", "ann", "add", payload, 20000, &error));
    wait_for(&arrived, CLIENTS + 2);
    wait_for(&kept_count, accepted);
    for (int at = 0; at < accepted; at++) quark_request_reply(kept[at], QUARK_BYTES(""));
    OK(quark_client_stop(client, 20000, &error));
    quark_client_free(client);

    OK(quark_silo_stop(silo, 20000, &error));
    quark_silo_free(silo);
    return 0;
}
