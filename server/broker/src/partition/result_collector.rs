//! Collects the results of a request's partitions on one shard: slots are filled in any order, and passed on
//! together once all are filled.
//!
//! Invariant: a slot is filled exactly once.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

type CollectorCallback<T> = Box<dyn FnOnce(Vec<T>)>;

/// The slots, and the function that gets their values.
pub struct ResultCollector<T> {
    slots: RefCell<Vec<Option<T>>>,
    missing: Cell<usize>,
    complete: Cell<Option<CollectorCallback<T>>>,
}

impl<T> ResultCollector<T> {
    /// Creates `n` empty slots. `complete` gets all values in the order of the slots, as soon as the
    /// last one is filled.
    pub fn new(n: usize, complete: impl FnOnce(Vec<T>) + 'static) -> Rc<ResultCollector<T>> {
        assert!(n > 0, "a gather of nothing would never complete");
        Rc::new(ResultCollector {
            slots: RefCell::new((0..n).map(|_| None).collect()),
            missing: Cell::new(n),
            complete: Cell::new(Some(Box::new(complete))),
        })
    }

    /// Fills slot `index`.
    ///
    /// # Panics
    /// If it is filled already.
    pub fn put(&self, index: usize, value: T) {
        let before = self.slots.borrow_mut()[index].replace(value);
        assert!(before.is_none(), "slot {index} filled twice");
        self.missing.update(|it| it - 1);
        if self.missing.get() == 0 {
            let slots = self.slots.take().into_iter();
            let values = slots.map(|slot| slot.expect("every slot is filled"));
            let complete = self.complete.take().expect("it completes once");
            complete(values.collect());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_passed_on_in_slot_order_once_all_are_filled() {
        let given = Rc::new(RefCell::new(Vec::new()));
        let gather = ResultCollector::new(2, {
            let given = given.clone();
            move |values| given.borrow_mut().extend(values)
        });
        gather.put(1, "b");
        assert!(given.borrow().is_empty());
        gather.put(0, "a");
        assert_eq!(*given.borrow(), ["a", "b"]);
    }

    #[test]
    fn a_slot_is_filled_only_once() {
        let twice = std::panic::catch_unwind(|| {
            let gather = ResultCollector::new(2, |_| {});
            gather.put(0, 1);
            gather.put(0, 2);
        });
        assert!(twice.is_err());
    }
}
