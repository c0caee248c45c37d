/* Answers in parts: sent and read by blocking and by asynchronous functions. */
#include "check.h"

static int cut_off, ended;

/* Sends as many parts as the payload says, then replies. */
static void on_request(void *user_data, quark_request_t *request) {
    (void)user_data;
    quark_error_t *error = NULL;
    char text[32];
    quark_bytes_view_t payload = quark_request_payload(request);
    snprintf(text, sizeof text, "%.*s", (int)payload.len, (const char *)payload.data);
    const long count = strtol(text, NULL, 10);
    for (long i = 0; i < count; ++i) {
        quark_bytes_view_t part = {(const uint8_t *)text, (size_t)snprintf(text, sizeof text, "%ld", i) + 1};
        if (quark_request_send_part(request, part, &error) != QUARK_OK) {
            CHECK(quark_error_code(error) == QUARK_CANCELLED || strstr(quark_error_message(error), "answers in parts") != NULL);
            quark_request_fail(request, quark_error_message(error));
            quark_error_free(error);
            count_up(&cut_off);
            return;
        }
    }
    /* The caller gets it as the last part. */
    quark_request_reply(request, (quark_bytes_view_t){(const uint8_t *)text, (size_t)snprintf(text, sizeof text, "%ld", count) + 1});
}

static quark_parts_t *reading;
static long next_part;

static void on_part(void *user_data, quark_bytes_t *part, quark_error_t *error) {
    CHECK(user_data == &next_part && error == NULL);
    if (part == NULL) {
        count(&ended);
        return;
    }
    CHECK(strtol((const char *)quark_bytes_data(part), NULL, 10) == next_part++);
    quark_bytes_free(part);
    CHECK(quark_parts_next_async(reading, on_part, &next_part) == QUARK_OK);
}

int main(void) {
    quark_error_t *error = NULL;
    quark_silo_t *silo = NULL;
    quark_config_t *config = config_of("a", "memory://parts-in-c");
    CHECK(quark_config_set_handler(config, on_request, NULL, NULL) == QUARK_OK);
    OK(quark_silo_start(config, &silo, &error));
    quark_config_free(config);

    quark_parts_t *parts = NULL;
    OK(quark_silo_call_parts(silo, "Log", "1", "read", QUARK_BYTES("3000"), 0, &parts, &error));
    quark_bytes_t *part = NULL;
    for (long i = 0;; ++i) {
        OK(quark_parts_next(parts, &part, &error));
        if (part == NULL) {
            CHECK(i == 3001);
            break;
        }
        CHECK(strtol((const char *)quark_bytes_data(part), NULL, 10) == i);
        quark_bytes_free(part);
    }
    quark_parts_free(parts);

    OK(quark_silo_call_parts(silo, "Log", "1", "read", QUARK_BYTES("2000"), 0, &reading, &error));
    CHECK(quark_parts_next_async(reading, on_part, &next_part) == QUARK_OK);
    wait_for(&ended, 1);
    CHECK(next_part == 2001);
    quark_parts_free(reading);

    /* If the caller stops reading, quark_request_send_part fails in the handler. */
    OK(quark_silo_call_parts(silo, "Log", "1", "read", QUARK_BYTES("1000000000"), 0, &parts, &error));
    OK(quark_parts_next(parts, &part, &error));
    quark_bytes_free(part);
    quark_parts_free(parts);
    wait_for(&cut_off, 1);

    /* An ordinary call, which expects a single reply, fails. */
    FAILS(quark_silo_call(silo, "Log", "1", "read", QUARK_BYTES("1"), 0, &part, &error), QUARK_HANDLER_FAILED, "answers in parts");
    OK(quark_silo_stop(silo, 5000, &error));
    quark_silo_free(silo);
    return 0;
}
