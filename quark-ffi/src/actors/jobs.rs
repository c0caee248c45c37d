//! Jobs, seen from outside: start one, wait for its result, look at it, or cancel it.

use std::ffi::{c_char, c_void};
use std::sync::Arc;

use bytes::Bytes;
use quark_actors::jobs::{self, JobError, JobHandle, JobStatus, Jobs, Signal};
use quark_actors::messages::Letter;
use quark_core::{Caller, Error, ErrorKind, Result, host};

use crate::actors::messages::{quark_letter_t, quark_terms_t, read};
use crate::actors::start_options::quark_start_options_t;
use crate::base::byte_buffers::{quark_bytes_t, quark_bytes_view_t};
use crate::base::pointer::Out;
use crate::base::status::{quark_error_t, quark_status_t};
use crate::base::{boundary, pointer};
use crate::callbacks::callback_types::quark_reply_fn;
use crate::callbacks::callbacks_and_finalizers::CallbackHost;
use crate::calls::calls_and_queries::{CallOperations, poll_then_block, poll_then_spawn, timeout};
use crate::calls::client::quark_client_t;
use crate::calls::silo::quark_silo_t;

/// The jobs of a cluster. Its functions block unless their names end in `_async`, and any thread may call them. With a store in
/// the config of its silo or client, they need no running worker. A job is named by its id, a text that any process can use. See docs/reference/jobs.md.
pub struct quark_jobs_t(Caller, Arc<CallbackHost>);

/// Gets a job as JSON, which is valid until it returns. Returns false to end the list.
pub type quark_job_fn = Option<unsafe extern "C" fn(user_data: *mut c_void, job: quark_bytes_view_t) -> bool>;

impl quark_jobs_t {
    /// # Safety
    /// As quark.h requires of the arguments.
    unsafe fn give(calls: Result<&CallOperations>, jobs: *mut *mut Self) -> quark_status_t {
        boundary::status(|| {
            // SAFETY: required of the caller.
            let (calls, jobs) = (calls?, unsafe { Out::new(jobs, "jobs") }?);
            calls.check_running()?;
            jobs.give(Self(calls.caller.clone(), calls.host.clone()));
            Ok(())
        })
    }

    /// # Safety
    /// `jobs` is NULL or live.
    unsafe fn caller<'a>(jobs: *const Self) -> Result<&'a Caller> {
        host::check_fork()?;
        // SAFETY: required of the caller.
        let Self(caller, _) = unsafe { pointer::borrow(jobs, "jobs") }?;
        let stopped = || Error::new(ErrorKind::NotRunning, "the silo or client of these jobs is not running");
        Some(caller).filter(|caller| caller.is_running()).ok_or_else(stopped)
    }

    /// Asks a question about one job, and gives its answer.
    ///
    /// # Safety
    /// As quark.h requires of the arguments.
    unsafe fn ask<F: Future<Output = Result<Bytes>> + Send + 'static>(
        jobs: *const Self,
        job_id: *const c_char,
        (name, answer): (&str, *mut *mut quark_bytes_t),
        error: *mut *mut quark_error_t,
        question: impl FnOnce(JobHandle) -> F,
    ) -> quark_status_t {
        // SAFETY: required of the caller.
        unsafe {
            boundary::status_and_error(error, || {
                let (job, answer) = (Self::job(jobs, job_id)?, Out::new(answer, name)?);
                answer.give(quark_bytes_t(poll_then_block(question(job))?));
                Ok(())
            })
        }
    }

    /// # Safety
    /// `jobs` is NULL or live, and `job_id` NULL or a string.
    unsafe fn job(jobs: *const Self, job_id: *const c_char) -> Result<JobHandle> {
        // SAFETY: required of the caller.
        let (caller, id) = unsafe { (Self::caller(jobs)?, pointer::text(job_id, "job_id")?) };
        let id = id.parse().map_err(|_| Error::invalid("job_id", id, "is no id of a job"))?;
        Ok(Jobs::of(caller).job(id))
    }
}

/// Returns the jobs of the silo's cluster, which you own.
///
/// Errors: `QUARK_INVALID_ARGUMENT`, `QUARK_NOT_RUNNING`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_silo_jobs(
    silo: *const quark_silo_t,
    jobs: *mut *mut quark_jobs_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or valid pointers.
    unsafe { quark_jobs_t::give(CallOperations::of_silo(silo), jobs) }
}

/// As `quark_silo_jobs`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_client_jobs(
    client: *const quark_client_t,
    jobs: *mut *mut quark_jobs_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or valid pointers.
    unsafe { quark_jobs_t::give(CallOperations::of_client(client), jobs) }
}

/// Starts the job of a letter from outside of turns, and returns its id once it is stored, within `timeout_ms` (0: the
/// default timeout). `idempotency_key` may be NULL. If the job has had that key, the id is that of the first one.
///
/// Errors: any status code. `QUARK_INVALID_ARGUMENT` within a turn, and for a method that is no job.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_jobs_start(
    jobs: *const quark_jobs_t,
    letter: *const quark_letter_t,
    idempotency_key: *const c_char,
    timeout_ms: u64,
    job_id: *mut *mut quark_bytes_t,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or valid pointers.
    unsafe {
        quark_jobs_start_with(jobs, letter, std::ptr::null(), idempotency_key, timeout_ms, job_id, error)
    }
}

/// The same with terms, which may be NULL. With `skip` and `replace`, the id is that of the job which runs.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_jobs_start_with(
    jobs: *const quark_jobs_t,
    letter: *const quark_letter_t,
    terms: *const quark_terms_t,
    idempotency_key: *const c_char,
    timeout_ms: u64,
    job_id: *mut *mut quark_bytes_t,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or valid pointers.
    unsafe {
        let letter = || quark_terms_t::apply(terms, read(letter, std::ptr::null(), None)?);
        start(jobs, letter, idempotency_key, timeout_ms, job_id, error)
    }
}

/// The same with any options, which may be NULL. Free the id with `quark_bytes_free`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_jobs_start_with_options(
    jobs: *const quark_jobs_t,
    letter: *const quark_letter_t,
    options: *const quark_start_options_t,
    idempotency_key: *const c_char,
    timeout_ms: u64,
    job_id: *mut *mut quark_bytes_t,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or valid pointers.
    unsafe {
        let letter = || quark_start_options_t::apply(options, read(letter, std::ptr::null(), None)?);
        start(jobs, letter, idempotency_key, timeout_ms, job_id, error)
    }
}

/// The same as `quark_jobs_start_with_options`, without waiting. `callback` is called exactly once, with the id of the job as its
/// reply, or with the error. It may outlive `jobs`. Starts that are under way together may be stored in any order.
/// `quark_silo_call_async` describes `callback`, and the errors of this function.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_jobs_start_async(
    jobs: *const quark_jobs_t,
    letter: *const quark_letter_t,
    options: *const quark_start_options_t,
    idempotency_key: *const c_char,
    timeout_ms: u64,
    callback: quark_reply_fn,
    user_data: *mut c_void,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or valid pointers, and a function that may be called with this data.
    boundary::status(|| unsafe {
        host::check_fork()?;
        let completion = pointer::borrow(jobs, "jobs")?.1.completion(callback, user_data)?;
        let starting = quark_jobs_t::caller(jobs).and_then(|caller| {
            let letter = quark_start_options_t::apply(options, read(letter, std::ptr::null(), None)?)?;
            starting(caller, letter, idempotency_key, timeout_ms)
        });
        poll_then_spawn(async move { starting?.await }, |id| completion.complete(id));
        Ok(())
    })
}

/// Returns the start of a job, which ends with its id.
///
/// # Safety
/// `idempotency_key` is NULL or a string.
unsafe fn starting(
    caller: &Caller,
    letter: Letter,
    idempotency_key: *const c_char,
    timeout_ms: u64,
) -> Result<impl Future<Output = Result<Bytes>> + Send + use<>> {
    // SAFETY: required of the caller.
    let key = unsafe { pointer::optional_text(idempotency_key, "idempotency_key") }?;
    let starting = key.into_iter().fold(jobs::start(caller, letter), jobs::Starting::idempotency_key);
    let starting = timeout(timeout_ms).into_iter().fold(starting, jobs::Starting::timeout).into_future();
    Ok(async move { Ok(starting.await?.id().to_string().into()) })
}

/// # Safety
/// As quark.h requires of the arguments.
unsafe fn start(
    jobs: *const quark_jobs_t,
    letter: impl FnOnce() -> Result<Letter>,
    idempotency_key: *const c_char,
    timeout_ms: u64,
    job_id: *mut *mut quark_bytes_t,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: required of the caller.
    unsafe {
        boundary::status_and_error(error, || {
            let (caller, job_id) = (quark_jobs_t::caller(jobs)?, Out::new(job_id, "job_id")?);
            job_id.give(quark_bytes_t(poll_then_block(starting(
                caller,
                letter()?,
                idempotency_key,
                timeout_ms,
            )?)?));
            Ok(())
        })
    }
}

/// Waits until a job has ended, for at most `timeout_ms` (0: without a limit), and returns its reply.
///
/// Errors: any status code. `QUARK_HANDLER_FAILED` with its refusal, or if it has failed or was cancelled (see
/// `quark_error_job_status`); `QUARK_TIMEOUT`, after which it goes on; `QUARK_INVALID_ARGUMENT` if it is not known, or
/// has not ended while the caller is a task, or a method that a task has called.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_jobs_result(
    jobs: *const quark_jobs_t,
    job_id: *const c_char,
    timeout_ms: u64,
    result: *mut *mut quark_bytes_t,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    let question = move |job: JobHandle| async move { Ok(job.encoded_result(timeout(timeout_ms)).await?.1) };
    // SAFETY: quark.h requires NULL or valid pointers.
    unsafe { quark_jobs_t::ask(jobs, job_id, ("result", result), error, question) }
}

/// The same as `quark_jobs_result`, without waiting. `callback` gets `user_data`, and the reply or the error, where the
/// callbacks of calls run. It may outlive `jobs`. A `timeout_ms` of 0 waits without a limit.
///
/// Errors: `QUARK_INVALID_ARGUMENT`, `QUARK_NOT_RUNNING`. `callback` is then not called.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_jobs_result_async(
    jobs: *const quark_jobs_t,
    job_id: *const c_char,
    timeout_ms: u64,
    callback: quark_reply_fn,
    user_data: *mut c_void,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or valid pointers, and a function that may be called with this data.
    unsafe {
        boundary::status_and_error(error, || {
            let (job, runtime) = (quark_jobs_t::job(jobs, job_id)?, host::handle()?);
            let completion = pointer::borrow(jobs, "jobs")?.1.completion(callback, user_data)?;
            runtime.spawn(host::inheriting(async move {
                completion.complete(job.encoded_result(timeout(timeout_ms)).await.map(|(_, reply)| reply));
            }));
            Ok(())
        })
    }
}

/// Returns the status of a job: `queued`, `running` or `waiting`; after its end `done`, `refused`, `failed` or `cancelled`.
///
/// Errors: any status code. `QUARK_INVALID_ARGUMENT` if it is not known.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_jobs_status(
    jobs: *const quark_jobs_t,
    job_id: *const c_char,
    status: *mut *mut quark_bytes_t,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    let question = |job: JobHandle| async move { Ok(job.status().await?.as_str().into()) };
    // SAFETY: quark.h requires NULL or valid pointers.
    unsafe { quark_jobs_t::ask(jobs, job_id, ("status", status), error, question) }
}

/// Returns a job as a JSON object with its `id`, `method`, `status`, times, `attempts`, `error` and `steps`.
///
/// Errors: any status code. `QUARK_INVALID_ARGUMENT` if it is not known.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_jobs_describe(
    jobs: *const quark_jobs_t,
    job_id: *const c_char,
    json: *mut *mut quark_bytes_t,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    let question = |job: JobHandle| async move { Ok(job.described().await?.into()) };
    // SAFETY: quark.h requires NULL or valid pointers.
    unsafe { quark_jobs_t::ask(jobs, job_id, ("json", json), error, question) }
}

/// Cancels a job, unless it has ended. From the return on, no step with an undo and no child begins.
///
/// Errors: any status code. `QUARK_INVALID_ARGUMENT` if it is not known.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_jobs_cancel(
    jobs: *const quark_jobs_t,
    job_id: *const c_char,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or valid pointers.
    unsafe {
        boundary::status_and_error(error, || {
            let job = quark_jobs_t::job(jobs, job_id)?;
            poll_then_block(async move { job.cancel().await })
        })
    }
}

/// Stores a value in JSON with a job. Its wait for the signal of this name gets that, now or later; see `quark_step_new_signal`.
///
/// Errors: any status code. `QUARK_INVALID_ARGUMENT` if the job has ended, or is not known.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_jobs_signal(
    jobs: *const quark_jobs_t,
    job_id: *const c_char,
    name: *const c_char,
    value: quark_bytes_view_t,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: it has the same requirements.
    unsafe { quark_jobs_signal_with_key(jobs, job_id, name, value, std::ptr::null(), error) }
}

/// The same with a key, which may be NULL. The job takes one signal of this name for each key.
///
/// Errors: those of `quark_jobs_signal`. `QUARK_INVALID_ARGUMENT` if the key has had another value.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_jobs_signal_with_key(
    jobs: *const quark_jobs_t,
    job_id: *const c_char,
    name: *const c_char,
    value: quark_bytes_view_t,
    idempotency_key: *const c_char,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or valid pointers.
    unsafe {
        boundary::status_and_error(error, || {
            let (job, signal) = (quark_jobs_t::job(jobs, job_id)?, signal(name, value, idempotency_key)?);
            poll_then_block(async move { job.send(signal).await })
        })
    }
}

/// Same as `quark_jobs_signal` for the oldest job that has not ended of a task and an id, named as in a letter. `has_job` tells whether
/// there was one.
///
/// Errors: any status code.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_jobs_signal_task(
    jobs: *const quark_jobs_t,
    actor_type: *const c_char,
    actor_id: *const c_char,
    name: *const c_char,
    value: quark_bytes_view_t,
    has_job: *mut bool,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: it has the same requirements.
    unsafe {
        quark_jobs_signal_task_with_key(
            jobs,
            actor_type,
            actor_id,
            name,
            value,
            std::ptr::null(),
            has_job,
            error,
        )
    }
}

/// The same with a key, which may be NULL; see `quark_jobs_signal_with_key`.
///
/// Errors: any status code.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_jobs_signal_task_with_key(
    jobs: *const quark_jobs_t,
    actor_type: *const c_char,
    actor_id: *const c_char,
    name: *const c_char,
    value: quark_bytes_view_t,
    idempotency_key: *const c_char,
    has_job: *mut bool,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or valid pointers.
    unsafe {
        boundary::status_and_error(error, || {
            let (all, has_job) =
                (Jobs::of(quark_jobs_t::caller(jobs)?), pointer::borrow_mut(has_job, "has_job")?);
            let task = pointer::text(actor_type, "actor_type")?.to_owned();
            let id = pointer::text(actor_id, "actor_id")?.to_owned();
            let signal = signal(name, value, idempotency_key)?;
            *has_job = poll_then_block(async move { all.send_to_task(&task, &id, signal).await })?;
            Ok(())
        })
    }
}

/// # Safety
/// The pointers are NULL or valid.
unsafe fn signal(name: *const c_char, value: quark_bytes_view_t, key: *const c_char) -> Result<Signal> {
    // SAFETY: the caller vouches for them.
    unsafe {
        let signal = Signal::encoded(pointer::text(name, "name")?, value.copy("value")?);
        Ok(if key.is_null() {
            signal
        } else {
            signal.idempotency_key(pointer::text(key, "idempotency_key")?)
        })
    }
}

/// Returns the id of the newest job of a method that its actor has or remembers. It is empty if there is none.
///
/// Errors: any status code.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_jobs_last(
    jobs: *const quark_jobs_t,
    actor_type: *const c_char,
    actor_id: *const c_char,
    method_name: *const c_char,
    job_id: *mut *mut quark_bytes_t,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or valid pointers.
    unsafe {
        boundary::status_and_error(error, || {
            let (all, job_id) = (Jobs::of(quark_jobs_t::caller(jobs)?), Out::new(job_id, "job_id")?);
            let actor = (
                pointer::text(actor_type, "actor_type")?.to_owned(),
                pointer::text(actor_id, "actor_id")?.to_owned(),
            );
            let method = pointer::text(method_name, "method_name")?.to_owned();
            let last = poll_then_block(async move { all.last(actor, &method).await })?;
            job_id.give(quark_bytes_t(last.map(|job| job.id().to_string()).unwrap_or_default().into()));
            Ok(())
        })
    }
}

/// Calls `each` on this thread for the jobs of a type that have not ended or are remembered, in no order. They have the
/// form of `quark_jobs_describe`, without steps. `status` may be NULL for all.
///
/// Errors: any status code.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_jobs_list(
    jobs: *const quark_jobs_t,
    actor_type: *const c_char,
    status: *const c_char,
    each: quark_job_fn,
    user_data: *mut c_void,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or valid pointers, and a function that may be called with this data.
    unsafe {
        boundary::status_and_error(error, || {
            let (all, each) =
                (Jobs::of(quark_jobs_t::caller(jobs)?), each.ok_or_else(|| pointer::null_error("each"))?);
            let status =
                pointer::optional_text(status, "status")?.map(str::parse::<JobStatus>).transpose()?;
            let mut listing = all.list(pointer::text(actor_type, "actor_type")?, status);
            loop {
                let page;
                (page, listing) = poll_then_block(async move { Ok((listing.next().await?, listing)) })?;
                if page.is_empty()
                    || !page
                        .iter()
                        .all(|job| each(user_data, quark_bytes_view_t::of(job.to_json().as_bytes())))
                {
                    return Ok(());
                }
            }
        })
    }
}

/// Frees the handle, and changes no job. NULL is allowed.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_jobs_free(jobs: *mut quark_jobs_t) {
    // SAFETY: quark.h requires NULL or a handle that is not used again.
    boundary::value_or((), || drop(unsafe { pointer::take(jobs) }));
}

/// Returns `failed` or `cancelled` for the error of a job that has ended so. NULL for a refusal, for any other error and for
/// NULL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_error_job_status(error: *const quark_error_t) -> *const c_char {
    boundary::value_or(std::ptr::null(), || {
        // SAFETY: quark.h requires NULL or a live error.
        match unsafe { error.as_ref() }.and_then(|error| JobError::of(error.error())) {
            Some(JobError::Cancelled) => c"cancelled".as_ptr(),
            Some(_) => c"failed".as_ptr(),
            None => std::ptr::null(),
        }
    })
}
