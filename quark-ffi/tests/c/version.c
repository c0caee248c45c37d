/* The macros of the version agree with each other and with the library, and work in the preprocessor. */
#include <quark.h>
#include <stdio.h>
#include <string.h>

#if !QUARK_VERSION_AT_LEAST(0, 4, 99) || !QUARK_VERSION_AT_LEAST(QUARK_VERSION_MAJOR, QUARK_VERSION_MINOR, QUARK_VERSION_PATCH) || \
    QUARK_VERSION_AT_LEAST(QUARK_VERSION_MAJOR, QUARK_VERSION_MINOR, QUARK_VERSION_PATCH + 1)
#error "QUARK_VERSION_AT_LEAST is wrong"
#endif

int main(void) {
    char numbers[40];
    snprintf(numbers, sizeof numbers, "%d.%d.%d", QUARK_VERSION_MAJOR, QUARK_VERSION_MINOR, QUARK_VERSION_PATCH);
    return strcmp(QUARK_VERSION, quark_version()) != 0 || strncmp(QUARK_VERSION, numbers, strlen(numbers)) != 0;
}
