//! Lets an async function with typed parameters be the function of a task.

use bytes::Bytes;
use quark_core::BoxFuture;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::interleaved_methods::Beside;
use super::method_arguments::arguments;
use super::method_errors::{IntoMethodError, MethodError};
use crate::base::codec::encode;

/// A run that ends with the job's reply.
pub(super) type Running = BoxFuture<'static, Result<Bytes, MethodError>>;

/// An async function or a closure that takes a `Beside<()>` and up to eight arguments, and returns a `Result`.
#[diagnostic::on_unimplemented(
    message = "`{Self}` cannot be a task",
    note = "a task is an async function that takes a `Beside<()>` and up to eight serde values, and returns a `Result`"
)]
pub trait TaskFunction<Arguments>: Send + Sync + 'static {
    /// Decodes the arguments, and begins a run of the task with this name.
    #[doc(hidden)]
    fn __begin(&self, name: &str, job: Beside<()>, payload: &[u8]) -> Result<Running, MethodError>;
}

macro_rules! task_function {
    ($($kind:ident $position:tt)*) => {
        impl<F, Run, T, E, $($kind),*> TaskFunction<($($kind,)*)> for F
        where
            F: Fn(Beside<()>, $($kind),*) -> Run + Send + Sync + 'static,
            Run: Future<Output = Result<T, E>> + Send + 'static,
            T: Serialize,
            E: IntoMethodError,
            $($kind: DeserializeOwned,)*
        {
            fn __begin(&self, name: &str, job: Beside<()>, payload: &[u8]) -> Result<Running, MethodError> {
                // The names of a function's parameters are not known.
                let parameters = &[""; 8][..<[u8]>::len(&[$($position),*])];
                let _given: ($($kind,)*) = arguments(name, parameters, payload)?;
                let result = job.__job_result();
                let run = self(job, $(_given.$position),*);
                Ok(Box::pin(async move {
                    let value = run.await.map_err(IntoMethodError::into_method_error)?;
                    result.inspect(|result| result.keep(|| encode("the result", &value)));
                    Ok(Bytes::new())
                }))
            }
        }
    };
}

task_function!();
task_function!(A1 0);
task_function!(A1 0 A2 1);
task_function!(A1 0 A2 1 A3 2);
task_function!(A1 0 A2 1 A3 2 A4 3);
task_function!(A1 0 A2 1 A3 2 A4 3 A5 4);
task_function!(A1 0 A2 1 A3 2 A4 3 A5 4 A6 5);
task_function!(A1 0 A2 1 A3 2 A4 3 A5 4 A6 5 A7 6);
task_function!(A1 0 A2 1 A3 2 A4 3 A5 4 A6 5 A7 6 A8 7);
