//! Collects the tasks that a thread wakes, and polls them once it holds no locks.

use std::cell::RefCell;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::Waker;

/// Tasks that one scope polls. The rest go home, where they share a wake-up and do not hold up this thread.
pub(crate) const WOKEN_MAX: usize = 4;

thread_local! {
    /// `None` outside a scope, and during inline polls: what those wake goes home.
    static WOKEN: RefCell<Option<Woken>> = const { RefCell::new(None) };
}

/// A task, without its type.
pub(crate) trait Pollable {
    fn poll_inline(self: Arc<Self>);
    fn wake_home(&self);
}

#[derive(Default)]
struct Woken {
    tasks: [Option<Arc<dyn Pollable>>; WOKEN_MAX],
    /// See [`wake_at_end`].
    postponed: Option<Waker>,
}

/// Restores the enclosing scope, also after a panic.
struct Entered(Option<Woken>);

/// Does `work`, and then polls the tasks that it has woken.
///
/// The caller must hold no lock that a task takes. `work` should not block after a wake-up, because the task waits for its end.
pub fn scope<T>(work: impl FnOnce() -> T) -> T {
    let _entered = Entered(WOKEN.replace(Some(Woken::default())));
    let result = work();
    poll_woken();
    result
}

/// Makes each poll of `work` a [`scope`].
pub async fn scoped<T>(work: impl Future<Output = T>) -> T {
    let mut work = pin!(work);
    poll_fn(|context| scope(|| work.as_mut().poll(context))).await
}

/// Wakes `waker` when the scope ends, so that a thread finds all of the scope's work and not only its beginning. Outside a scope it wakes
/// at once.
pub fn wake_at_end(waker: Waker) {
    let now = WOKEN.with_borrow_mut(|woken| match woken {
        Some(woken) if woken.postponed.as_ref().is_some_and(|it| it.will_wake(&waker)) => None,
        Some(woken) => woken.postponed.replace(waker),
        None => Some(waker),
    });
    now.into_iter().for_each(Waker::wake);
}

/// Polls the tasks woken so far in a long [`scope`]. The same rule about locks applies.
pub fn poll_woken() {
    let Some(mut woken) = WOKEN.take() else { return };
    woken.postponed.take().into_iter().for_each(Waker::wake);
    woken.tasks.iter_mut().filter_map(Option::take).for_each(Pollable::poll_inline);
    WOKEN.set(Some(woken));
}

/// Says whether this thread will poll the task.
pub(crate) fn adopt(task: &Arc<impl Pollable + 'static>) -> bool {
    let is_same =
        |other: &Arc<dyn Pollable>| std::ptr::addr_eq(Arc::as_ptr(other), Arc::as_ptr(task));
    let adopted = WOKEN.try_with(|woken| {
        let mut woken = woken.borrow_mut();
        let slot =
            woken.as_mut()?.tasks.iter_mut().find(|slot| slot.as_ref().is_none_or(is_same))?;
        slot.get_or_insert_with(|| Arc::clone(task) as _);
        Some(())
    });
    matches!(adopted, Ok(Some(())))
}

impl Drop for Entered {
    fn drop(&mut self) {
        if let Some(unpolled) = WOKEN.replace(self.0.take()) {
            unpolled.postponed.into_iter().for_each(Waker::wake);
            unpolled.tasks.iter().flatten().for_each(|task| task.wake_home());
        }
    }
}
