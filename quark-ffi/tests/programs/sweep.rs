//! Generates the calls of sweep.c: every function of the header, with each argument in turn being invalid.

use std::fmt::Write as _;

use super::header::{Function, Parameter};

/// Arguments that may be NULL.
const OPTIONAL: &[(&str, &str)] = &[
    ("quark_config_new", "silo_id"),
    ("quark_config_set_listen", "endpoint"),
    ("quark_config_set_zone", "zone"),
    ("quark_config_set_loop", "event_loop"),
    ("quark_config_set_label", "value"),
    ("quark_config_set_batch_handler", "actor_type"),
    ("quark_config_set_ownership_callback", "actor_type"),
    ("quark_set_log_callback", "callback"),
    ("quark_ring_add", "added"),
    ("quark_ring_remove", "removed"),
    ("quark_ring_set_virtual_nodes", "found"),
    ("quark_silo_call_async", "call"),
    ("quark_client_call_async", "call"),
    ("quark_silo_call_with_key_async", "call"),
    ("quark_client_call_with_key_async", "call"),
    ("quark_config_set_actor_parameter", "name"),
    ("quark_config_set_actor_parameter", "default_value"),
    ("quark_silo_health", "since_ms"),
    ("quark_silo_health", "reason"),
    ("quark_client_health", "since_ms"),
    ("quark_client_health", "reason"),
    ("quark_config_set_actor_supervisor", "supervisor_id"),
    ("quark_turn_activated", "actor"),
    ("quark_turn_reminder", "due_ms"),
    ("quark_turn_reminder", "missed"),
    ("quark_turn_state", "state"),
    ("quark_turn_state", "schema"),
    ("quark_turn_remind", "name"),
    ("quark_turn_remind_at", "name"),
    ("quark_turn_remind_cron", "name"),
    ("quark_turn_remind_cron", "zone"),
    ("quark_turn_log_append", "position"),
    ("quark_turn_log_positions", "start"),
    ("quark_turn_log_positions", "end"),
    ("quark_turn_step", "result"),
    ("quark_step_set_limit", "key"),
    ("quark_step_add_limit", "key"),
    ("quark_turn_all_steps", "results"),
    ("quark_turn_all_steps_with_width", "results"),
    ("quark_turn_first_step", "winner"),
    ("quark_turn_first_step", "result"),
    ("quark_turn_race", "winner"),
    ("quark_turn_race", "result"),
    ("quark_jobs_list", "status"),
    ("quark_jobs_start_with_options", "options"),
    ("quark_jobs_start_async", "options"),
    ("quark_turn_start_with_options", "options"),
    ("quark_pages_begin", "position"),
    ("quark_error_log_begins", "position"),
    ("quark_context_with_trace", "context"),
    ("quark_context_with_metadata", "context"),
];

/// Types of objects that can be stopped.
const CAN_STOP: [&str; 4] = ["silo", "client", "membership", "transport"];

/// Functions that still succeed on a stopped object.
const AS_BEFORE: [&str; 5] = [
    "quark_membership_silos",
    "quark_membership_owner",
    "quark_membership_ring",
    "quark_silo_owns",
    "quark_transport_disconnect",
];

/// A value for one argument, and the expected result of the call.
struct Variant {
    name: &'static str,
    value: String,
    wanted: &'static str,
}

/// Generates `sweep_cases.h`. Fails with the names of parameters without a known valid value.
pub(crate) fn cases(functions: &[Function]) -> String {
    let unknown: Vec<String> = functions
        .iter()
        .flat_map(|function| function.parameters.iter().map(move |parameter| (function, parameter)))
        .filter(|(function, parameter)| valid(function, parameter).is_none())
        .map(|(function, parameter)| format!("{}: {} {}", function.name, parameter.kind, parameter.name))
        .collect();
    assert!(unknown.is_empty(), "the sweep has no valid argument for: {unknown:#?}");

    let mut text = String::new();
    for function in functions {
        writeln!(text, "static void sweep_{}(void) {{", function.name).expect("a string");
        text += &call(function, functions, "nothing", ("FINE", "valid"), |_| None);
        for (place, parameter) in function.parameters.iter().enumerate() {
            for variant in variants(function, parameter) {
                let what = (variant.wanted, variant.name);
                text += &call(function, functions, &parameter.name, what, |at| {
                    (at == place).then(|| variant.value.clone())
                });
            }
        }
        if function
            .parameters
            .iter()
            .any(|parameter| is_pointer(parameter) && !may_be_null(function, parameter))
        {
            text += &call(function, functions, "everything", ("REFUSED", "NULL"), |at| {
                is_pointer(&function.parameters[at]).then(|| "NULL".to_owned())
            });
        }
        text += "}\n\n";
    }
    for sweep in ["sweep", "forked"] {
        if sweep == "forked" {
            functions.iter().for_each(|function| text += &forked(function));
        }
        writeln!(text, "static void {sweep}(void) {{").expect("a string");
        for function in functions {
            writeln!(text, "    {sweep}_{}();", function.name).expect("a string");
        }
        text += "}\n\n";
    }
    text
}

/// Generates a call with valid arguments that are created before a fork and used in the child.
fn forked(function: &Function) -> String {
    let mut text = format!("static void forked_{}(void) {{\n", function.name);
    writeln!(text, "    begin(\"{}\", \"nothing\", \"in a forked child\");", function.name)
        .expect("a string");
    let (mut arguments, mut after) = (Vec::new(), String::new());
    for parameter in &function.parameters {
        let (kind, name) = (parameter.kind.as_str(), parameter.name.as_str());
        let value = valid(function, parameter).expect("known");
        if value.starts_with("&out_") {
            text += &output(kind, name);
        }
        let space = if kind.ends_with('*') { "" } else { " " };
        let is_made = value.starts_with("make_");
        // An object made for this call is freed afterwards, so its pointer must not be const.
        let kind = kind.strip_prefix("const ").filter(|_| is_made).unwrap_or(kind);
        writeln!(text, "    {kind}{space}a_{name} = {value};").expect("a string");
        if is_made {
            let object = if kind == "char *" { "string" } else { object(kind) };
            writeln!(after, "    quark_{object}_free(a_{name});").expect("a string");
        }
        arguments.push(format!("a_{name}"));
    }
    let call = format!("{}({})", function.name, arguments.join(", "));
    let child = match in_child(function) {
        Some(wanted) => format!("{call} == {wanted}"),
        None if function.returns == "void" => format!("({call}, true)"),
        None => format!("((void){call}, true)"),
    };
    writeln!(text, "    if (begin_child()) end_child({child});\n    wait_for_child();").expect("a string");
    text + &after + "}\n\n"
}

/// The expected result in a forked child; `None` if any will do. Objects that are never started, such as rings,
/// work there.
fn in_child(function: &Function) -> Option<&'static str> {
    let of = |objects: &[&str]| {
        function
            .parameters
            .iter()
            .any(|parameter| is_object(parameter) && objects.contains(&object(&parameter.kind)))
    };
    if function.name == "quark_test_network_advance" {
        return Some("QUARK_NOT_RUNNING");
    }
    let makes = ["silo", "client", "membership", "transport"]
        .iter()
        .any(|made| [format!("quark_{made}_start"), format!("quark_{made}_new")].contains(&function.name));
    match function.returns.as_str() {
        "quark_status_t" if function.name == "quark_error_code" => None,
        "quark_status_t"
            if of(&CAN_STOP)
                || of(&["request", "turn", "parts", "pages", "jobs"])
                || makes
                || function.name.contains("_log_") =>
        {
            Some("QUARK_NOT_RUNNING")
        }
        "quark_status_t" => Some("QUARK_OK"),
        "int32_t" if function.name == "quark_run_worker" => Some("1"),
        "bool" if of(&["silo", "client", "call"]) => Some("false"),
        "uint64_t" if of(&CAN_STOP) => Some("0"),
        "size_t" if of(&["loop"]) => Some("0"),
        _ => None,
    }
}

fn is_pointer(parameter: &Parameter) -> bool {
    parameter.kind.ends_with('*') || parameter.kind.ends_with("_fn")
}

fn is_object(parameter: &Parameter) -> bool {
    parameter.kind.ends_with("_t *") && parameter.kind.contains("quark_")
}

fn may_be_null(function: &Function, parameter: &Parameter) -> bool {
    OPTIONAL.contains(&(function.name.as_str(), parameter.name.as_str()))
        || ["error", "user_data", "finalizer"].contains(&parameter.name.as_str()) && !is_object(parameter)
        || ["idempotency_key", "on_error", "terms"].contains(&parameter.name.as_str())
        || function.name.ends_with("_free")
}

fn is_async(function: &Function) -> bool {
    [
        "_call_async",
        "_call_many",
        "_with_key_async",
        "_enqueue_async",
        "_step_async",
        "_result_async",
        "_start_async",
        "_notify_async",
        "_send_async",
    ]
    .iter()
    .any(|end| function.name.ends_with(end))
        || function.parameters.iter().any(|parameter| parameter.kind == "quark_items_fn")
}

/// The invalid and extreme values of a parameter, with their expected results.
fn variants(function: &Function, parameter: &Parameter) -> Vec<Variant> {
    let variant = |name, value: &str, wanted| Variant { name, value: value.to_owned(), wanted };
    // Asynchronous calls report an invalid message through the callback.
    let of_message = [
        "actor_type",
        "actor_id",
        "method_name",
        "payload",
        "idempotency_key",
        "letter",
        "name",
        "key",
        "range",
    ]
    .contains(&parameter.name.as_str());
    let refused = if is_async(function) && of_message { "ENDS" } else { "REFUSED" };
    let any = if is_async(function) && parameter.name != "job_id" { "FINE" } else { "ANY" };
    let mut variants = Vec::new();
    let used_after_stop = !function.name.ends_with("_free");
    if is_object(parameter) && CAN_STOP.contains(&object(&parameter.kind)) && used_after_stop {
        // Stopping twice has no effect. Other functions fail, or work as before.
        let is_fine = function.name.ends_with("_stop") || AS_BEFORE.contains(&function.name.as_str());
        let wanted = if is_fine { "FINE" } else { "STOPPED" };
        let value = format!("stopped_{}()", object(&parameter.kind));
        variants.push(Variant { name: "stopped", value, wanted });
    }
    if is_pointer(parameter) {
        variants.push(variant(
            "NULL",
            "NULL",
            if may_be_null(function, parameter) { "FINE" } else { refused },
        ));
    }
    match parameter.kind.as_str() {
        "const char *" => {
            variants.push(variant("invalid UTF-8", "\"a\\xff\"", refused));
            // Ids have a maximum length. Other long strings may be accepted or rejected.
            let id = of_message || parameter.name == "silo_id";
            let is_checked = function.name.contains("_call") && !function.name.ends_with("_callback")
                || function.name.contains("_notify")
                || ["quark_ring_add", "quark_transport_connect", "quark_config_new"]
                    .contains(&&*function.name);
            variants.push(variant("1 MiB", "long_text", if id && is_checked { refused } else { any }));
        }
        "quark_bytes_view_t" => {
            variants.push(variant("{NULL, 3}", "no_bytes", refused));
            variants.push(variant("{data, SIZE_MAX}", "endless", refused));
        }
        "quark_key_t" => {
            variants.push(variant("no parts", "(quark_key_t){&key_part, 0}", refused));
            variants.push(variant("{NULL, 1}", "(quark_key_t){NULL, 1}", refused));
            variants.push(variant("{parts, SIZE_MAX}", "(quark_key_t){&key_part, SIZE_MAX}", refused));
            variants.push(variant("NULL text", "QUARK_TEXT_KEY(NULL)", refused));
            variants.push(variant("invalid UTF-8", "QUARK_TEXT_KEY(\"a\\xff\")", refused));
            variants.push(variant("1 MiB", "QUARK_TEXT_KEY(long_text)", refused));
        }
        "quark_key_range_t" => {
            variants.push(variant("start={NULL, 1}", "(quark_key_range_t){.start = {NULL, 1}}", refused));
            variants.push(variant(
                "stop=NULL text",
                "(quark_key_range_t){.stop = QUARK_TEXT_KEY(NULL)}",
                refused,
            ));
        }
        "int32_t"
        | "uint32_t"
        | "uint64_t"
        | "int64_t"
        | "size_t"
        | "quark_status_t"
        | "quark_handler_code_t" => {
            // The arrays have one element. A count of 0 is valid, and with INT32_MAX the function would read beyond
            // the end.
            let of_array = parameter.name == "count";
            for (name, value) in [
                ("0", "0"),
                ("-1", "-1"),
                ("INT32_MIN", "INT32_MIN"),
                ("INT32_MAX", "INT32_MAX"),
                ("UINT64_MAX", "UINT64_MAX"),
            ] {
                if of_array && ["0", "INT32_MAX"].contains(&name) {
                    continue;
                }
                let value = format!("({}){value}", parameter.kind);
                variants.push(Variant { name, value, wanted: number(function, parameter, name) });
            }
        }
        _ => {}
    }
    variants
}

/// The expected result for extreme numbers.
fn number(function: &Function, parameter: &Parameter, value: &str) -> &'static str {
    match (function.name.as_str(), parameter.name.as_str()) {
        (_, "field" | "max_level" | "count" | "threads" | "max_jobs" | "kind" | "handler_code") => "REFUSED",
        (_, "on_failure") if value != "0" => "REFUSED",
        (_, "every_us" | "width") if value == "0" => "REFUSED",
        ("quark_config_set_virtual_nodes", _) => "ANY",
        (_, "virtual_nodes") if value != "0" => "REFUSED",
        _ if is_async(function) => "FINE",
        _ => "ANY",
    }
}

/// Returns whether the function consumes or permanently changes its argument, which then must not be shared.
fn wants_new(function: &Function) -> bool {
    let ends = [
        "_free",
        "_stop",
        "_reply",
        "_fail",
        "_fail_with",
        "_cancel",
        "_refuse",
        "_refuse_explicitly",
        "_reject",
        "_pass_on",
        "_fail_unchanged",
        "_retry_later",
        "_give_up_on_failure",
        "_ask",
        "_ask_async",
        "_activated",
        "_save_async",
        "_next_async",
        "_send_part_async",
        "_turn_delete",
        "_turn_forget",
    ];
    ends.iter().any(|end| function.name.ends_with(end))
        || [
            "quark_config_set_",
            "quark_envelope_set_",
            "quark_step_set_",
            "quark_step_add_",
            "quark_start_options_",
        ]
        .iter()
        .any(|set| function.name.starts_with(set))
        || ["quark_config_from_env", "quark_run_worker", "quark_membership_start", "quark_transport_start"]
            .contains(&function.name.as_str())
}

/// Extracts `silo_list` from `const quark_silo_list_t *`.
fn object(kind: &str) -> &str {
    let kind = kind.strip_prefix("const ").unwrap_or(kind);
    kind.trim_end_matches(" *").trim_end_matches(" **").trim_start_matches("quark_").trim_end_matches("_t")
}

/// A valid value for a parameter; `None` if unknown.
fn valid(function: &Function, parameter: &Parameter) -> Option<String> {
    let setter = function.name.strip_prefix("quark_config_set_").unwrap_or_default();
    let value = match (parameter.kind.as_str(), parameter.name.as_str()) {
        (kind, name) if kind.ends_with(" **") || ["bool *", "int32_t *", "int64_t *"].contains(&kind) => {
            return Some(format!("&out_{name}"));
        }
        ("quark_bytes_view_t *", _) => "&view",
        ("uint32_t *" | "uint64_t *", name) | ("size_t *", name @ "winner") => {
            return Some(format!("&out_{name}"));
        }
        ("const quark_actor_functions_t *", _) => "&actors",
        ("quark_config_t *", _) if setter.starts_with("actor_") && !setter.starts_with("actor_job_") => {
            "make_actors_config()"
        }
        ("const quark_request_t *", _) if function.name.starts_with("quark_request_send_part") => {
            "make_request_for_parts()"
        }
        ("quark_turn_t *", _) if function.name == "quark_turn_activated" => "make_start()",
        ("quark_turn_t *", _) if function.name.starts_with("quark_turn_ask") => "make_interleaved()",
        ("quark_turn_t *", _) if function.name == "quark_turn_finish_job" => "make_turn_of_job()",
        ("quark_turn_t *", _) if function.name.starts_with("quark_turn_step") => "lend_job()",
        ("quark_turn_t *", _) if function.name.contains("_all_steps") || function.name.ends_with("_step") => {
            "lend_job()"
        }
        ("const quark_turn_t *", _) if function.name == "quark_turn_report" => "lend_job()",
        ("quark_bytes_view_t", "given" | "stored" | "known") => r#"QUARK_BYTES("[]")"#,
        ("const char *", "parameters") => r#""[]""#,
        ("quark_bytes_view_t", "json") => "QUARK_BYTES(\"1\")",
        (_, "steps") => "lend_steps()",
        ("uint32_t", "cost") | ("size_t", "width") => "2",
        ("quark_turn_t *", _) if ["quark_turn_hold", "quark_turn_race"].contains(&&*function.name) => {
            "lend_job()"
        }
        ("int32_t", "choice") => "QUARK_IF_PAST_SKIP",
        // The thread of the sweep counts as a branch of its job, in which a choice would hold that.
        ("int32_t", "if_past") => "0",
        ("quark_step_t *", _) if function.name == "quark_step_set_signal" => "make_wait_for_signal()",
        ("quark_step_t *", _) if function.name == "quark_step_set_child_options" => "make_child()",
        ("quark_step_t *", _) if function.name == "quark_step_set_undo_options" => "make_step_with_undo()",
        ("quark_step_t *", _) => "make_step()",
        ("const char *", "option") => match function.name.rsplit('_').next()? {
            "text" => "\"queue\"",
            "number" => "\"priority\"",
            _ => "\"delay\"",
        },
        ("int32_t", "number") => "1",
        ("const quark_letter_t *", _)
            if function.name.starts_with("quark_jobs_start")
                || function.name.starts_with("quark_turn_start") =>
        {
            "&job_letter"
        }
        ("const quark_terms_t *", _) => "&terms",
        ("const char *", "job_id") if function.name.starts_with("quark_jobs_signal") => {
            "lend_delayed_job_id()"
        }
        ("quark_bytes_view_t", "value") if function.name.starts_with("quark_jobs_signal") => {
            "QUARK_BYTES(\"true\")"
        }
        ("const char *", "job_id") => "lend_job_id()",
        ("const char *", "status") => "\"done\"",
        ("quark_config_t *", _) if setter.starts_with("actor_job_") => "make_jobs_config()",
        ("quark_config_t *", _) if setter.starts_with("task_") => "make_tasks_config()",
        ("quark_job_fn", _) => "on_listed_job",
        ("quark_fits_fn", _) => "fits_always",
        ("quark_undo_fn", _) => "write_undo",
        ("uint32_t", "at_once" | "rate") | ("uint64_t", "per_ms") => "5",
        ("int32_t", "kind") => "QUARK_STEP_FUNCTION",
        ("const quark_letter_t *", _) => "&letter",
        ("quark_key_t", _) => "(quark_key_t){&key_part, 1}",
        ("quark_key_range_t", _) => "(quark_key_range_t){.limit = 10}",
        // Keys, messages and collections need actors with a store.
        (_, name @ ("silo" | "client"))
            if ["_with_key", "_enqueue", "_settle", "_follow", "_states", "_jobs"]
                .iter()
                .any(|part| function.name.contains(part)) =>
        {
            return Some(format!("lend_{name}_with_store()"));
        }
        // Nothing runs the callbacks of an event loop here; event_loop.c tests those.
        ("const quark_loop_t *", "event_loop") if setter == "loop" => "NULL",
        ("const quark_message_t *", _) => {
            "(quark_message_t[]){{\"T\", \"1\", \"echo\", QUARK_BYTES(\"x\"), &token}}"
        }
        (kind, _) if is_object(parameter) => {
            let object = object(kind);
            let known = [
                "config",
                "silo",
                "client",
                "membership",
                "transport",
                "ring",
                "loop",
                "envelope",
                "request",
                "call",
                "bytes",
                "error",
                "silo_list",
                "silo_info",
                "hash_ranges",
                "ring_moves",
                "explanation",
                "turn",
                "context",
                "test_network",
                "parts",
                "pages",
                "items",
                "replies",
                "jobs",
                "start_options",
            ];
            let is_changed = wants_new(function) && function.parameters[0].name == parameter.name;
            let how = if is_changed { "make" } else { "lend" };
            return known.contains(&object).then(|| format!("{how}_{object}()"));
        }
        ("char *", "string") => "make_string()",
        ("const char *const *", "keys") => "(const char *const[]){\"T:1\"}",
        // The silo started with this config has no handler, and thus no actor type.
        ("const char *", "actor_type") if setter == "ownership_callback" => "NULL",
        ("const char *", name) => match name {
            "actor_type" => "\"T\"",
            "actor_id" => "\"1\"",
            "name" if setter.starts_with("task_") => "\"task\"",
            "on_failure" => "\"other\"",
            "name" if function.name.contains("_map_") => "\"map\"",
            // The silo's `echo` must stay a method that takes calls.
            "method_name" if setter.starts_with("actor_job") => "\"work\"",
            "method_name" => "\"echo\"",
            // The shared transport must stay linked.
            "silo_id" if function.name.ends_with("_disconnect") => "\"another\"",
            "silo_id" | "target" => "quark_silo_id(lend_silo())",
            "endpoint" if setter.is_empty() => "quark_silo_endpoint(lend_silo())",
            "endpoint" => "\"127.0.0.1:0\"",
            "place" => "\"/0/tags\"",
            "url" => "\"memory://sweep\"",
            "traceparent" => "\"00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01\"",
            "tracestate" => "\"vendor=value\"",
            "cron" => "\"0 3 * * *\"",
            "zone" if setter.is_empty() => "\"Europe/Berlin\"",
            "placement" => "\"random\"",
            "transport" => "\"http2\"",
            "authority" | "certificate" => "\"certificate.pem\"",
            "name" | "file" | "zone" | "key" | "value" | "text" | "message" | "signature" | "encoding"
            | "supervisor_type" | "supervisor_id" | "default_value" | "idempotency_key" | "signal"
            | "reason" | "queue" | "queues" => "\"x\"",
            _ => return None,
        },
        ("quark_bytes_view_t", "bytes") => "quark_bytes_view(lend_bytes())",
        ("quark_bytes_view_t", "payload" | "value" | "state" | "arguments" | "data") => "QUARK_BYTES(\"x\")",
        ("int32_t", "field") => match function.name.rsplit('_').next()? {
            "text" => "QUARK_ENVELOPE_ACTOR_ID",
            "number" => "QUARK_ENVELOPE_TIMESTAMP",
            "bytes" => "QUARK_ENVELOPE_PAYLOAD",
            _ => return None,
        },
        ("quark_handler_code_t", _) => "QUARK_CODE_NOT_FOUND",
        ("int32_t", "max_level") => "QUARK_LOG_INFO",
        ("quark_status_t", "status") => "QUARK_TIMEOUT",
        ("size_t", "index") | ("uint64_t", "start" | "before") => "0",
        ("size_t", "count") => "1",
        ("size_t", "at_most" | "most" | "limit") => "10",
        ("int64_t", "value" | "due_ms" | "at_ms") | ("uint32_t", "line") => "1",
        ("uint32_t", "virtual_nodes" | "min_silos") => "10",
        ("uint32_t", "threads" | "max_jobs" | "attempts") => "2",
        ("uint32_t", "position") => "1",
        ("uint32_t", "requests") | ("size_t", "requests" | "calls") => "100",
        ("uint32_t", "streams") | ("size_t", "links" | "connections") => "10",
        ("uint32_t", "bytes") => "1048576",
        ("size_t", "bytes") => "100000",
        ("uint64_t", "ttl_ms") => "20000",
        ("uint64_t", "heartbeat_ms") => "5000",
        ("uint64_t", "timeout_ms") => "30000",
        (
            "uint64_t",
            "idle_ms" | "interval_ms" | "patience_ms" | "time_ms" | "after_ms" | "every_ms" | "every_us",
        ) => "60000",
        ("uint64_t", "give_up_after_ms" | "first_pause_ms" | "longest_pause_ms") => "60000",
        ("uint64_t", "delay_ms" | "jitter_ms") => "0",
        ("int32_t", "on_failure") => "QUARK_ON_FAILURE_STOP",
        ("uint32_t", "schema") => "2",
        ("uint64_t", "drain_ms") => "100",
        ("bool", _) => "true",
        ("void *", "user_data") => "&token",
        ("void *", "actor") => "NULL",
        ("quark_turn_fn", _) => "on_turn",
        ("quark_work_fn", _) => "let_go_on",
        ("quark_reply_fn", _) if !is_async(function) => "on_saved",
        ("quark_finalizer_fn", _) => "let_go",
        ("quark_request_fn", _) => "keep_or_echo",
        ("quark_request_batch_fn", _) => "keep_or_echo_all",
        ("quark_reply_fn", _) => "on_reply",
        ("quark_items_fn", _) => "on_items",
        ("quark_response_fn", _) => "on_response",
        ("quark_ending_batch_fn", _) => "on_endings",
        ("quark_membership_fn", _) => "on_event",
        ("quark_ownership_fn", _) => "on_ownership",
        ("quark_log_fn", _) => "on_log",
        ("quark_credentials_fn", _) => "give_credentials",
        ("quark_placement_fn", _) => "choose_the_first",
        _ => return None,
    };
    Some(value.to_owned())
}

/// The status codes documented in a function's comment, or in that of the function to which the comment refers.
fn codes(function: &Function, functions: &[Function]) -> String {
    let comment = &function.comment;
    let referred = comment.split_once("As `").and_then(|(_, after)| after.split_once('`'));
    if let Some((name, _)) = referred
        && let Some(other) = functions.iter().find(|function| function.name == name)
    {
        return codes(other, functions);
    }
    if function.name.ends_with("_with_key")
        || function.name.starts_with("quark_jobs_")
        || function.name.ends_with("_enqueue") && !function.name.contains("_turn_")
    {
        return codes_of_calls(functions);
    }
    let named = comment.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
    named.filter_map(|word| word.strip_prefix("QUARK_")).collect::<Vec<_>>().join(" ")
}

/// Generates one call and its checks.
fn call(
    function: &Function,
    functions: &[Function],
    argument: &str,
    (wanted, variant): (&str, &str),
    instead: impl Fn(usize) -> Option<String>,
) -> String {
    // It would run until a signal. test_lone_workers.py starts it.
    if function.name == "quark_run_worker" {
        let check =
            "    if (quark_run_worker(NULL, 0) != 1) complain(\"a worker without a config\", \"\");\n";
        return if argument == "config" { check.to_owned() } else { String::new() };
    }
    // A job that is held would run again among the later cases. The table of hosts holds one.
    if function.name == "quark_turn_hold" && wanted != "REFUSED" {
        return String::new();
    }
    let mut text = format!("    {{\n        begin(\"{}\", \"{argument}\", \"{variant}\");\n", function.name);
    let (mut after, mut arguments) = (String::new(), Vec::new());
    let mut message = "NULL";
    for (place, parameter) in function.parameters.iter().enumerate() {
        let (kind, name) = (parameter.kind.as_str(), parameter.name.as_str());
        let value = instead(place).unwrap_or_else(|| valid(function, parameter).expect("known"));
        let is_null = value == "NULL";
        if value.starts_with("&out_") {
            text += &output(kind, name);
            after += &check_output(kind, name);
            if name == "error" {
                message = "got == QUARK_OK ? NULL : quark_error_message(out_error)";
            }
        }
        if value == "lend_job()" {
            after += "        end_lent_job();\n";
        }
        if name == "finalizer" && !is_null {
            text += "        ++taken;\n";
        }
        let given = if value.starts_with("make_") && !function.name.ends_with("_free") {
            let object = object(kind);
            writeln!(text, "        quark_{object}_t *made = {value};").expect("a string");
            let consumes = [
                "_reply",
                "_fail",
                "_fail_with",
                "_refuse",
                "_refuse_explicitly",
                "_reject",
                "_pass_on",
                "_fail_unchanged",
                "_retry_later",
                "_activated",
                "_step",
                "_step_async",
            ];
            let is_consumed = consumes.iter().any(|end| function.name.ends_with(end));
            if let Some(setting) = function.name.strip_prefix("quark_config_set_") {
                let setting = setting.trim_end_matches("_ms");
                // The start may fail with `tls` and credentials, because the sweep has neither
                // certificates nor servers. The programs in python-tests/interop test certificates.
                let is_any = argument != "nothing"
                    || ["tls", "redis_credentials", "postgres_credentials"].contains(&setting);
                if setting.starts_with("actor_job")
                    || setting.starts_with("task")
                    || ["actor_log", "actor_map"].contains(&setting)
                {
                    after += "        quark_config_set_storage(made, \"memory://sweep\");\n";
                }
                let wanted = if wanted == "FINE" && is_any && name != "listen" { "ANY" } else { wanted };
                writeln!(after, "        start_with(made, {wanted}, \"{setting}\");").expect("a string");
            }
            if !is_consumed {
                writeln!(after, "        quark_{object}_free(made);").expect("a string");
            }
            "made".to_owned()
        } else {
            value
        };
        arguments.push(given);
    }
    // An invalid id is reported by the start.
    if function.name == "quark_config_new" {
        let wanted = if variant == "NULL" { "ANY" } else { wanted };
        writeln!(after, "        quark_config_set_membership(got, \"memory://sweep-new\");")
            .expect("a string");
        writeln!(after, "        start_with(got, {wanted}, \"silo_id\");").expect("a string");
    }
    if function.returns.ends_with("_t *") && function.returns.starts_with("quark_") {
        writeln!(after, "        quark_{}_free(got);", object(&function.returns)).expect("a string");
    }
    let arguments = arguments.join(", ");
    let called = format!("{}({arguments})", function.name);
    if function.returns == "void" {
        writeln!(text, "        {called};").expect("a string");
    } else {
        writeln!(text, "        {} got = {called};", function.returns).expect("a string");
        text += &check_returned(function, functions, argument, wanted, variant, message);
    }
    text + &after + "    }\n"
}

/// Declares the variable for an output.
fn output(kind: &str, name: &str) -> String {
    let pointed = kind.strip_suffix('*').expect("a pointer").trim_end();
    let before = if pointed.ends_with('*') { format!("POISON({pointed})") } else { "0".to_owned() };
    let space = if pointed.ends_with('*') { "" } else { " " };
    format!("        {pointed}{space}out_{name} = {before};\n")
}

/// Generates code that frees an output, and checks that it is written only on success (`error`: on failure).
fn check_output(kind: &str, name: &str) -> String {
    let pointed = kind.strip_suffix('*').expect("a pointer").trim_end();
    if !pointed.ends_with('*') {
        return String::new();
    }
    let (status, free) = match (name, pointed) {
        ("error", _) => ("!=", "quark_error_free(out_error);".to_owned()),
        (_, "char *") => ("==", format!("quark_string_free(out_{name});")),
        (_, "const char *") => ("==", String::new()),
        _ => ("==", format!("quark_{}_free(out_{name});", object(pointed))),
    };
    format!(
        "        if ((got {status} QUARK_OK) != (out_{name} != POISON({pointed}))) complain(\"{name} is \", \
         got {status} QUARK_OK ? \"not written\" : \"written\");\n        \
         if (out_{name} != POISON({pointed})) {{ {free} }}\n"
    )
}

/// Generates the check of the returned value.
fn check_returned(
    function: &Function,
    functions: &[Function],
    argument: &str,
    wanted: &str,
    variant: &str,
    message: &str,
) -> String {
    if function.returns == "quark_status_t" && function.name != "quark_error_code" {
        let codes = codes(function, functions);
        let at_once = if is_async(function) && wanted == "STOPPED" { "FINE" } else { wanted };
        let mut text = format!("        check_status(got, {message}, {at_once}, NULL, \"{codes}\");\n");
        if is_async(function) {
            let codes = codes_of_calls(functions);
            writeln!(text, "        if (got == QUARK_OK) wait_for_ending({wanted}, \"{codes}\");")
                .expect("a string");
        }
        return text;
    }
    // 0 is a valid index and a valid status.
    let is_valid = argument == "nothing" || variant == "0" && ["index", "status"].contains(&argument);
    // Any string has a hash, and any position on the ring may be in the ranges.
    let hashes = ["quark_config_new", "quark_hash", "quark_hash_actor", "quark_hash_ranges_contain_actor"];
    let is_other = hashes.contains(&function.name.as_str()) && variant == "1 MiB" || argument == "position";
    let is_as_before = variant == "stopped" && !function.name.ends_with("_is_running");
    let is_served = function.name.ends_with("_serves") && variant == "1 MiB";
    let is_checked = !(is_valid || is_other || is_served || is_as_before);
    let neutral = match (function.returns.as_str(), function.name.as_str()) {
        (_, "quark_error_message") => "strcmp(got, \"\") == 0",
        (_, "quark_config_new") | ("quark_step_t *", _) => "got != NULL",
        (_, "quark_silo_info_status" | "quark_loop_descriptor") => "got == -1",
        ("quark_bytes_view_t", _) => "got.len == 0",
        ("bool", _) => "!got",
        (returns, _) if returns.ends_with('*') => "got == NULL",
        _ => "got == 0",
    };
    if is_checked {
        format!("        if (!({neutral})) complain(\"not the neutral value\", \"\");\n")
    } else {
        "        (void)got;\n".to_owned()
    }
}

/// The status codes with which an asynchronous call of the sweep may fail.
fn codes_of_calls(functions: &[Function]) -> String {
    let call = functions.iter().find(|function| function.name == "quark_silo_call").expect("a call");
    assert!(call.comment.contains("Errors: any status code"), "{}", call.comment);
    "TIMEOUT NO_SILO UNREACHABLE PAYLOAD_TOO_LARGE HANDLER_FAILED OVERLOADED".to_owned()
}
