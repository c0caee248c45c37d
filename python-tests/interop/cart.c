/* The cart that README.md in this folder describes, in C. It reads JSON only in the form in which the other carts write it. */
#define _POSIX_C_SOURCE 200809L
#include <quark.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

enum { MOST = 16 };

typedef struct cart {
    struct {
        char name[64];
        long quantity;
    } items[MOST];
} cart_t;

static quark_silo_t *silo;

/* Returns a pointer to an item's quantity, and adds the item if it is new. NULL if the cart is full. */
static long *find(cart_t *cart, const char *item) {
    for (int i = 0; i < MOST; ++i) {
        if (cart->items[i].name[0] == '\0') snprintf(cart->items[i].name, sizeof cart->items[i].name, "%s", item);
        if (strcmp(cart->items[i].name, item) == 0) return &cart->items[i].quantity;
    }
    return NULL;
}

static char *text_of(quark_bytes_view_t bytes) {
    char *text = calloc(1, bytes.len + 1);
    memcpy(text, bytes.data, bytes.len);
    return text;
}

static void activate(void *user_data, quark_turn_t *turn) {
    (void)user_data;
    cart_t *cart = calloc(1, sizeof *cart);
    quark_bytes_view_t state;
    if (quark_turn_state(turn, &state, NULL)) {
        char *text = text_of(state), name[64];
        long quantity;
        int length;
        for (const char *at = strstr(text, ":{") + 2; sscanf(at, "\"%63[^\"]\":%ld%n", name, &quantity, &length) == 2; at += length + 1) {
            *find(cart, name) = quantity;
            if (at[length] != ',') break;
        }
        free(text);
    }
    quark_turn_activated(turn, cart);
}

static void reply(quark_turn_t *turn, long number) {
    char text[24];
    quark_bytes_view_t bytes = {(const uint8_t *)text, (size_t)snprintf(text, sizeof text, "%ld", number)};
    quark_turn_reply(turn, bytes);
}

static void store(const cart_t *cart, quark_turn_t *turn) {
    char text[MOST * 90 + 16];
    size_t length = (size_t)snprintf(text, sizeof text, "{\"items\":{");
    for (int i = 0; i < MOST && cart->items[i].name[0] != '\0'; ++i) {
        length += (size_t)snprintf(text + length, sizeof text - length, "%s\"%s\":%ld", i ? "," : "", cart->items[i].name, cart->items[i].quantity);
    }
    length += (size_t)snprintf(text + length, sizeof text - length, "}}");
    quark_bytes_view_t state = {(const uint8_t *)text, length};
    quark_turn_set_state(turn, state, NULL);
}

static void on_added(void *turn, quark_bytes_t *total, quark_error_t *error) {
    if (error == NULL) {
        quark_turn_reply(turn, quark_bytes_view(total));
    } else {
        quark_turn_fail(turn, quark_error_message(error));
    }
    quark_bytes_free(total);
    quark_error_free(error);
}

static void on_request(void *actor, quark_turn_t *turn) {
    const char *method = quark_turn_method_name(turn);
    char *arguments = text_of(quark_turn_arguments(turn)), item[64] = "", to[64] = "";
    long quantity = 0;
    if (strcmp(method, "where") == 0) {
        char text[80];
        quark_bytes_view_t bytes = {(const uint8_t *)text, (size_t)snprintf(text, sizeof text, "\"%s\"", quark_silo_id(silo))};
        quark_turn_reply(turn, bytes);
    } else if (strcmp(method, "add") == 0 && sscanf(arguments, "[\"%63[^\"]\" ,%ld]", item, &quantity) == 2) {
        const long before = *find(actor, item);
        const struct timespec nap = {0, 1000000};
        nanosleep(&nap, NULL);
        *find(actor, item) = before + quantity;
        store(actor, turn);
        reply(turn, before + quantity);
    } else if ((strcmp(method, "take") == 0 && sscanf(arguments, "[\"%63[^\"]\"]", item) == 1) ||
               (strcmp(method, "give") == 0 && sscanf(arguments, "[\"%63[^\"]\" , \"%63[^\"]\"]", to, item) == 2)) {
        long *left = find(actor, item);
        if (*left == 0) {
            char text[96];
            snprintf(text, sizeof text, "no %s left", item);
            quark_turn_refuse(turn, text, QUARK_BYTES(""));
        } else {
            *left -= 1;
            store(actor, turn);
            if (to[0] == '\0') {
                reply(turn, *left);
            } else {
                char text[80];
                quark_bytes_view_t bytes = {(const uint8_t *)text, (size_t)snprintf(text, sizeof text, "[\"%s\",1]", item)};
                quark_silo_call_async(silo, "Cart", to, "add", bytes, 0, on_added, turn, NULL);
            }
        }
    } else {
        quark_turn_reject(turn, "Cart: no such method, or other arguments");
    }
    free(arguments);
}

int main(int argc, char **argv) {
    if (argc != 5) return 2;
    const quark_actor_functions_t functions = {activate, on_request, NULL, free};
    quark_error_t *error = NULL;
    quark_config_t *config = quark_config_new(argv[1]);
    quark_config_set_membership(config, argv[2]);
    quark_config_set_cluster(config, argv[3]);
    quark_config_set_storage(config, argv[4]);
    quark_config_set_actor(config, "Cart", &functions, NULL, NULL);
    quark_config_set_actor_encoding(config, "Cart", "json", 1);
    if (quark_silo_start(config, &silo, &error) != QUARK_OK) {
        fprintf(stderr, "%s\n", quark_error_message(error));
        return 1;
    }
    quark_config_free(config);
    puts("ready");
    fflush(stdout);
    while (getchar() != EOF) {
    }
    quark_silo_stop(silo, 10000, NULL);
    quark_silo_free(silo);
    return 0;
}
