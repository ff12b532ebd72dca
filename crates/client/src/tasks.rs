//! Tasks and futures whose code is compiled once, and not for every caller.

use std::any::Any;
use std::marker::PhantomData;
use std::pin::Pin;

use tokio::task::{JoinError, JoinSet};

/// The result of a large function that is not on the produce or fetch path. An `async fn` is compiled again in every
/// crate that awaits it, with all that it awaits.
pub(crate) type Boxed<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

type Output = Box<dyn Any + Send>;

/// Concurrent tasks, such as one request for each broker. Dropping the set cancels them.
///
/// It works like Tokio's `JoinSet`, of which every use adds about 30 KiB to a program. Each task costs three small
/// allocations instead.
#[derive(Debug)]
pub struct TaskSet<T>(JoinSet<Output>, PhantomData<fn() -> T>);

impl<T> Default for TaskSet<T> {
    fn default() -> Self {
        TaskSet(JoinSet::new(), PhantomData)
    }
}

impl<T: Send + 'static> TaskSet<T> {
    /// Starts a task on the current Tokio runtime.
    pub fn spawn(&mut self, task: impl Future<Output = T> + Send + 'static) {
        self.spawn_boxed(Box::pin(task));
    }

    fn spawn_boxed(&mut self, task: Boxed<'static, T>) {
        spawn(&mut self.0, Box::pin(async { Box::new(task.await) as Output }));
    }

    /// Waits for the next task to end, and returns its result or its panic. Returns `None` if no task is left.
    pub async fn join_next(&mut self) -> Option<Result<T, JoinError>> {
        let done = self.0.join_next().await?;
        Some(done.map(|output| *output.downcast().expect("the output has the type of the set")))
    }

    /// Returns the results in the order in which the tasks end.
    ///
    /// # Panics
    /// If a task panics.
    pub async fn join_all(mut self) -> Vec<T> {
        let mut outputs = Vec::new();
        while let Some(done) = self.join_next().await {
            outputs.push(done.unwrap_or_else(|error| std::panic::resume_unwind(error.into_panic())));
        }
        outputs
    }
}

impl<T: Send + 'static, F: Future<Output = T> + Send + 'static> FromIterator<F> for TaskSet<T> {
    fn from_iter<I: IntoIterator<Item = F>>(tasks: I) -> Self {
        let mut set = TaskSet::default();
        tasks.into_iter().for_each(|task| set.spawn(task));
        set
    }
}

fn spawn(set: &mut JoinSet<Output>, task: Boxed<'static, Output>) {
    set.spawn(task);
}

#[cfg(test)]
mod tests {
    use tokio::sync::oneshot;

    use super::*;

    #[tokio::test]
    async fn results_arrive_as_tasks_end_and_dropping_cancels_the_rest() {
        let (held, released) = oneshot::channel::<()>();
        let mut set = TaskSet::default();
        set.spawn(async move {
            let _held = held;
            std::future::pending().await
        });
        set.spawn(async { 2 });
        assert_eq!(set.join_next().await.unwrap().unwrap(), 2);
        drop(set);
        assert!(released.await.is_err());
        let set: TaskSet<_> = (0..3).map(std::future::ready).collect();
        assert_eq!(set.join_all().await, [0, 1, 2]);
    }
}
