/* Metrics as text, and the HTTP server for probes. */
#include "check.h"

#include <arpa/inet.h>
#include <sys/socket.h>
#include <unistd.h>

/* Sends an HTTP GET request and returns the whole response. */
static const char *get(const char *endpoint, const char *path) {
    static char answer[1 << 16];
    char request[256];
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    address.sin_port = htons((uint16_t)atoi(strchr(endpoint, ':') + 1));
    int connection = socket(AF_INET, SOCK_STREAM, 0);
    CHECK(connect(connection, (struct sockaddr *)&address, sizeof address) == 0);
    int length = snprintf(request, sizeof request, "GET %s HTTP/1.1\r\nHost: %s\r\nConnection: close\r\n\r\n", path, endpoint);
    CHECK(write(connection, request, (size_t)length) == length);
    size_t read_bytes = 0;
    ssize_t more;
    while ((more = read(connection, answer + read_bytes, sizeof answer - 1 - read_bytes)) > 0) read_bytes += (size_t)more;
    answer[read_bytes] = '\0';
    close(connection);
    return answer;
}

/* Checks that the line of `metric` for Cart/add has the value `number`. Frees `text`. */
static void counts(quark_bytes_t *text, const char *metric, const char *number) {
    char *copy = calloc(1, quark_bytes_len(text) + 1);
    memcpy(copy, quark_bytes_data(text), quark_bytes_len(text));
    quark_bytes_free(text);
    char *line = strtok(copy, "\n");
    while (line != NULL && (strncmp(line, metric, strlen(metric)) != 0 || strstr(line, "Cart/add") == NULL)) line = strtok(NULL, "\n");
    CHECK(line != NULL && strcmp(strrchr(line, ' ') + 1, number) == 0);
    free(copy);
}

int main(void) {
    quark_error_t *error = NULL;
    quark_silo_t *silo = NULL;
    quark_config_t *config = config_of("seen", "memory://monitoring-c");
    CHECK(quark_config_set_http(config, "127.0.0.1:0") == QUARK_OK);
    CHECK(quark_config_set_handler(config, echo, NULL, NULL) == QUARK_OK);
    OK(quark_silo_start(config, &silo, &error));
    quark_config_free(config);
    config = config_of(NULL, "memory://monitoring-c");
    quark_client_t *client = NULL;
    OK(quark_client_start(config, &client, &error));
    quark_config_free(config);

    for (int i = 0; i < 3; ++i) {
        quark_bytes_t *reply = NULL;
        OK(quark_client_call(client, "Cart", "ann", "add", QUARK_BYTES("apple"), 0, &reply, &error));
        quark_bytes_free(reply);
    }
    quark_bytes_t *text = NULL;
    OK(quark_silo_metrics(silo, &text, &error));
    counts(text, "rpc_server_call_duration_seconds_count", "3");
    OK(quark_client_metrics(client, &text, &error));
    counts(text, "rpc_client_call_duration_seconds_count", "3");

    const char *endpoint = quark_silo_http_endpoint(silo);
    CHECK(strncmp(endpoint, "127.0.0.1:", 10) == 0 && quark_client_http_endpoint(client) == NULL);
    CHECK(strncmp(get(endpoint, "/livez"), "HTTP/1.1 200", 12) == 0);
    CHECK(strstr(get(endpoint, "/metrics"), "rpc_server_call_duration_seconds_count") != NULL);
    CHECK(strncmp(get(endpoint, "/nothing"), "HTTP/1.1 404", 12) == 0);

    OK(quark_client_stop(client, 0, &error));
    quark_client_free(client);
    OK(quark_silo_stop(silo, 5000, &error));
    FAILS(quark_silo_metrics(silo, &text, &error), QUARK_NOT_RUNNING, "");
    quark_silo_free(silo);
    return 0;
}
