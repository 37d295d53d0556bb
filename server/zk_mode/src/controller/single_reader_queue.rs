//! A queue between tasks of the controller's thread. Its users limit its length.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::rc::Rc;

use ring::event::LocalNotify;

/// A queue with one reader.
pub struct SingleReaderQueue<T> {
    items: RefCell<VecDeque<T>>,
    added: LocalNotify,
}

impl<T> SingleReaderQueue<T> {
    pub fn new() -> Rc<Self> {
        Rc::new(SingleReaderQueue {
            items: RefCell::default(),
            added: LocalNotify::new(),
        })
    }

    pub fn push(&self, item: T) {
        self.items.borrow_mut().push_back(item);
        self.added.notify();
    }

    /// Waits for the first item.
    pub async fn pop(&self) -> T {
        loop {
            if let Some(item) = self.items.borrow_mut().pop_front() {
                return item;
            }
            self.added.wait().await;
        }
    }

    /// Waits for an item, and takes all.
    pub async fn pop_all(&self) -> VecDeque<T> {
        while self.len() == 0 {
            self.added.wait().await;
        }
        self.items.take()
    }

    pub fn len(&self) -> usize {
        self.items.borrow().len()
    }
}
