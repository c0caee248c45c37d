/**
 * @file
 * Quark: actors for C, C++, Python and Rust.
 *
 * An actor is an object with an id and a state that takes one call at a time, such as an account, a chat or a device.
 * Messages and jobs between actors take effect once, even if a process is killed in the middle of them. Actors run in
 * your own processes, each of which embeds a silo, and call each other across languages. Their states, logs and maps
 * are in your database: a SQLite file at first, PostgreSQL or Redis for a cluster. There is no other server.
 *
 *     const quark_actor_functions_t functions = {activate, on_request, NULL, free};
 *     quark_config_t *config = quark_config_new("bank-1");
 *     quark_config_set_membership(config, "postgresql://quark@localhost/bank");
 *     quark_config_set_storage(config, "postgresql://quark@localhost/bank");
 *     quark_config_set_actor(config, "Account", &functions, NULL, NULL);
 *     quark_error_t *error = NULL;
 *     quark_silo_t *silo = NULL;
 *     if (quark_silo_start(config, &silo, &error) != QUARK_OK) { ... quark_error_message(error) ... }
 *     quark_bytes_t *reply = NULL;
 *     quark_silo_call(silo, "Account", "ann", "deposit", QUARK_BYTES("20"), 0, &reply, &error);
 *
 * docs/languages/c.md has a whole program. After the rules below, this header has these sections:
 *
 * @sections
 *
 * ## Ownership
 *
 * Each function that gives you an object to own names the function that frees it, which is the `_free` function of
 * its type; `_free(NULL)` is allowed. A returned `const char *` belongs to the object passed to the
 * function and is valid as long as that object. A `quark_bytes_view_t` is borrowed: its bytes must stay valid until
 * the function returns. Never free an object twice or use it after freeing it.
 *
 * ## Errors
 *
 * Functions that can fail return a `quark_status_t`: QUARK_OK or another QUARK_... constant. The last argument of
 * most is a `quark_error_t **`. It may be NULL; else it receives an error object, which you own, on failure and is
 * not changed on success. Outputs are written only on success. A NULL pointer where none is allowed gives
 * QUARK_INVALID_ARGUMENT. Strings are UTF-8. Unusable settings are reported by their setters or, at the latest, at
 * the start.
 *
 * ## Times
 *
 * Times named `_ms` are in milliseconds. A timeout or a setting of 0 gets its default. A delay of 0 is no delay. These
 * are the exceptions, and each function repeats its own:
 *
 * - No limit: quark_jobs_result, quark_jobs_result_async and quark_pages_next.
 * - No waiting: quark_silo_stop, quark_client_stop, quark_transport_stop, quark_config_set_task_grace_ms, and
 *   quark_step_set_timeout_ms for a condition or a signal.
 * - Refused: quark_config_set_task_timeout_ms, quark_config_set_task_attempt_timeout_ms,
 *   quark_config_set_task_keep_jobs_ms, quark_config_set_actor_job_timeout_ms, quark_turn_set_timer, the period of a
 *   rate in quark_step_set_limit and quark_step_add_limit, and quark_step_set_timeout_ms for other steps.
 *
 * ## Threads
 *
 * All functions are thread-safe unless documented otherwise, except that an object must not be used while it is
 * being freed. In a child process that was forked while Quark ran, every call fails with QUARK_NOT_RUNNING, and a
 * callback that returns there on a thread of Quark ends the process with exit code 0. A child that was forked before
 * the first start, or after everything was stopped, may use Quark normally.
 *
 * ## Callbacks
 *
 * Callbacks run on threads of Quark, except quark_placement_fn, which runs on the thread that makes the call. By
 * default each handler has one thread, and replies and events share another (quark_config_set_callback_threads), so
 * a handler that never returns does not block others. Requests of one handler start in order of arrival.
 *
 * A callback may call every function. During a blocking call another thread takes over its work; a stop begins after
 * the callback has returned. A callback must not throw or longjmp. The first argument is its `user_data`. The
 * finalizer of `user_data` may be NULL. It runs exactly once: after the last callback has returned, or when the
 * function to which it was passed fails.
 *
 * These threads also send and receive messages between callbacks; another thread does so if a callback runs for more
 * than a millisecond or two. Their stack size is that of the program's threads. They block all signals, except that
 * during a callback, and in programs started by it, the signal mask is that of the program's main thread, which they
 * read from /proc/self on Linux. A change of that mask applies within 0.1 s, so `signalfd` or `sigwait` may be set up
 * after the start. Where a sandbox hides /proc, they have the mask of the thread that started the silo.
 *
 * ## Batches
 *
 * To reduce the cost per callback, quark_config_set_batch_handler and quark_config_set_ending_batch_callback pass all
 * available requests or outcomes to one callback. They can be combined with single callbacks.
 *
 * ## Event loops
 *
 * A program with its own event loop can run all callbacks and finalizers there: after quark_config_set_loop they wait
 * until the program calls quark_loop_run, which it should do when quark_loop_descriptor is readable.
 *
 * ## Memory checks
 *
 * The sanitizers for addresses, undefined behaviour and leaks need no settings. Give valgrind
 * `--errors-for-leak-kinds=definite,indirect`, because Quark's threads still exist at exit, and
 * `--undef-value-errors=no`, because of a false positive in the optimized library. The thread sanitizer cannot see the
 * library's synchronization, so it needs the suppression `called_from_lib:libquark.so.0`. It still reports data that
 * only a call orders, such as a variable that a handler writes and its caller reads.
 *
 * ## Compatibility
 *
 * Incompatible changes increase QUARK_ABI_VERSION and the SONAME. The numbers of constants never change; new ones are
 * appended. The library aborts only if a thread is cancelled (pthread_cancel) within one of its functions. It
 * exits only in a forked child (see Threads) and in quark_run_worker. Apart from one line of that function, it prints
 * only the log of a silo with a store, unless the program has called quark_set_log_callback.
 */

/** The release that this header belongs to. `quark_version` returns that of the loaded library. */
#define QUARK_VERSION "@version@"
/** The first number of QUARK_VERSION. */
#define QUARK_VERSION_MAJOR @major@
/** The second number of QUARK_VERSION. */
#define QUARK_VERSION_MINOR @minor@
/** The third number of QUARK_VERSION. */
#define QUARK_VERSION_PATCH @patch@
/** True if the header is of this release or a later one: `#if QUARK_VERSION_AT_LEAST(0, 5, 0)`. */
#define QUARK_VERSION_AT_LEAST(major, minor, patch) \
    (QUARK_VERSION_MAJOR * 1000000L + QUARK_VERSION_MINOR * 1000L + QUARK_VERSION_PATCH >= (major) * 1000000L + (minor) * 1000L + (patch))

/**
 * The `method_name` of a letter that starts a task by its name: `{"welcome", NULL, QUARK_TASK, QUARK_BYTES("[\"Ann\"]")}`. Such a
 * letter goes wherever that of a job does. Its arguments are JSON. See docs/languages/tasks.md.
 */
#define QUARK_TASK "quark.task"

/** A view of the bytes of a string literal, without its NUL. */
#ifdef __cplusplus
#define QUARK_BYTES(literal) \
    (quark_bytes_view_t { reinterpret_cast<const uint8_t *>("" literal ""), sizeof(literal) - 1 })
#else
#define QUARK_BYTES(literal) ((quark_bytes_view_t){(const uint8_t *)("" literal ""), sizeof(literal) - 1})
#endif

#ifndef __cplusplus
/** The key of a map that is one string, or one integer. Valid until the end of the block. */
#define QUARK_TEXT_KEY(string) ((quark_key_t){&(const quark_key_part_t){.text = (string)}, 1})
/** See QUARK_TEXT_KEY. */
#define QUARK_INTEGER_KEY(number) ((quark_key_t){&(const quark_key_part_t){.is_integer = true, .integer = (number)}, 1})
#endif

