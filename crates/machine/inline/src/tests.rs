//! Where a task is polled, and that no wake-up is lost.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, Wake, Waker, ready};
use std::thread;
use std::time::{Duration, Instant};

use tokio::sync::mpsc;
use tokio::task::JoinHandle;

use super::*;
use crate::scope::WOKEN_MAX;

const PATIENCE: Duration = Duration::from_secs(30);

/// A waiting task that ends at the first message, with what `then` makes of `is_inline`.
async fn waiting<T: Send + 'static>(
    mut then: impl FnMut(bool) -> T + Send + 'static,
) -> (mpsc::UnboundedSender<()>, JoinHandle<T>) {
    let (sender, mut messages) = mpsc::unbounded_channel();
    let task = tokio::spawn(Task::new(move |wakers| {
        ready!(messages.poll_recv(&mut Context::from_waker(wakers.inline)));
        Poll::Ready(then(wakers.is_inline))
    }));
    tokio::task::yield_now().await;
    (sender, task)
}

async fn ended<T>(task: JoinHandle<T>) -> T {
    tokio::time::timeout(PATIENCE, task).await.expect("the task was woken").unwrap()
}

#[tokio::test]
async fn the_waking_thread_polls_after_its_locks_are_released() {
    let lock = Arc::new(parking_lot::Mutex::new(()));
    let seen = Arc::clone(&lock);
    let (sender, task) = waiting(move |_| {
        drop(tokio::time::sleep(PATIENCE));
        (thread::current().id(), seen.is_locked())
    })
    .await;
    let waking = thread::spawn(move || {
        scope(|| {
            let _held = lock.lock();
            sender.send(()).unwrap();
        });
    });
    assert_eq!(ended(task).await, (waking.thread().id(), false));
}

#[test]
fn a_postponed_wake_comes_once_when_its_scope_ends_in_any_way() {
    struct Count(AtomicUsize);
    impl Wake for Count {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }
    let counts = [(); 2].map(|()| Arc::new(Count(AtomicUsize::new(0))));
    let [one, other] = counts.clone().map(Waker::from);
    let counted = || counts.each_ref().map(|count| count.0.load(Ordering::Relaxed));
    wake_at_end(one.clone());
    scope(|| {
        (0..3).for_each(|_| wake_at_end(one.clone()));
        assert_eq!(counted(), [1, 0]);
    });
    assert_eq!(counted(), [2, 0]);
    let panicking = || {
        wake_at_end(one.clone());
        wake_at_end(other.clone());
        panic!("planned");
    };
    assert!(catch_unwind(AssertUnwindSafe(|| scope(panicking))).is_err());
    assert_eq!(counted(), [3, 1]);
}

#[tokio::test]
async fn outside_a_scope_the_task_is_polled_at_home() {
    let (sender, task) = waiting(|is_inline| is_inline).await;
    scope(|| ());
    sender.send(()).unwrap();
    assert!(!ended(task).await);
}

#[tokio::test]
async fn tasks_beyond_the_limit_go_home() {
    let mut tasks = Vec::new();
    for _ in 0..=WOKEN_MAX {
        tasks.push(waiting(|is_inline| is_inline).await);
    }
    scope(|| tasks.iter().for_each(|(sender, _)| sender.send(()).unwrap()));
    for (number, (_sender, task)) in tasks.into_iter().enumerate() {
        assert_eq!(ended(task).await, number < WOKEN_MAX);
    }
}

#[tokio::test]
async fn a_panic_of_the_task_spares_the_waking_thread() {
    let (sender, task) = waiting(|is_inline| assert!(!is_inline)).await;
    scope(|| sender.send(()).unwrap());
    assert!(task.await.unwrap_err().is_panic());
}

#[tokio::test]
async fn a_panic_in_the_scope_sends_the_task_home() {
    let (sender, task) = waiting(|is_inline| is_inline).await;
    catch_unwind(AssertUnwindSafe(|| scope(|| sender.send(()).unwrap_err()))).unwrap_err();
    assert!(!ended(task).await);
}

#[tokio::test]
async fn a_dropped_task_releases_what_holds_its_waker() {
    let (sender, task) = waiting(|_| ()).await;
    task.abort();
    task.await.unwrap_err();
    assert!(sender.is_closed());
}

/// Each thread waits until its message is taken. The last thread works for the home, whose messages inline polls leave alone.
#[tokio::test]
async fn no_wake_up_is_lost_while_another_thread_polls() {
    const MESSAGES: usize = 2_000;
    let (to_any, mut for_any) = mpsc::unbounded_channel::<Arc<AtomicUsize>>();
    let (to_home, mut for_home) = mpsc::unbounded_channel();
    let threads = [to_any.clone(), to_any, to_home].map(|sender| {
        thread::spawn(move || {
            let taken = Arc::default();
            for number in 1..=MESSAGES {
                scope(|| sender.send(Arc::clone(&taken)).unwrap());
                let sent_at = Instant::now();
                while taken.load(Ordering::Acquire) < number {
                    assert!(sent_at.elapsed() < PATIENCE, "message {number} was not taken");
                    thread::sleep(Duration::from_micros(10));
                }
            }
        })
    });
    let mut left = threads.len() * MESSAGES;
    Task::new(move |wakers| {
        let queues = [(&mut for_any, wakers.inline), (&mut for_home, wakers.home)];
        for (queue, waker) in queues.into_iter().take(if wakers.is_inline { 1 } else { 2 }) {
            while let Poll::Ready(Some(taken)) = queue.poll_recv(&mut Context::from_waker(waker)) {
                taken.fetch_add(1, Ordering::Release);
                left -= 1;
            }
        }
        // Makes polls overlap.
        thread::sleep(Duration::from_micros(10));
        if left == 0 || for_home.is_closed() && for_any.is_closed() {
            Poll::Ready(())
        } else {
            Poll::Pending
        }
    })
    .await;
    threads.into_iter().for_each(|thread| thread.join().unwrap());
}
