//! Tasks, turns, wakes, timers, events, offloaded calls.

use ring::event::{First, LocalNotify, first_of, oneshot};
use ring::timer::{self, Elapsed};
use ring::{Runtime, RuntimeOptions, spawn, yield_now, yield_to_end_of_turn};
use std::cell::{Cell, RefCell};
use std::future::{Future, poll_fn};
use std::rc::Rc;
use std::sync::mpsc;
use std::task::{Poll, Waker};
use std::time::Duration;

fn run<F: Future>(future: F) -> F::Output {
    Runtime::new(RuntimeOptions::default())
        .unwrap()
        .block_on(future)
}

/// Runs `tasks` in the order in which they are spawned, and returns the values that they wrote.
fn written_by(tasks: impl FnOnce(&Rc<RefCell<Vec<u32>>>)) -> Vec<u32> {
    let log = Rc::new(RefCell::new(Vec::new()));
    run(async {
        tasks(&log);
        // Two turns are enough for all tests; the third one checks that nothing follows.
        for _ in 0..3 {
            yield_to_end_of_turn().await;
        }
    });
    log.take()
}

#[test]
fn tasks_run_first_in_first_out() {
    let order = written_by(|log| {
        for i in 0..5 {
            let log = log.clone();
            spawn(async move {
                log.borrow_mut().push(i);
                yield_now().await;
                log.borrow_mut().push(10 + i);
            });
        }
    });
    assert_eq!(order, [0, 1, 2, 3, 4, 10, 11, 12, 13, 14]);
}

#[test]
fn the_end_of_turn_follows_all_ready_tasks() {
    let order = written_by(|log| {
        let gatherer = log.clone();
        spawn(async move {
            yield_to_end_of_turn().await;
            gatherer.borrow_mut().push(99);
        });
        for i in 0..3 {
            let log = log.clone();
            spawn(async move {
                yield_now().await;
                yield_now().await;
                log.borrow_mut().push(i);
            });
        }
    });
    assert_eq!(order, [0, 1, 2, 99]);
}

#[test]
fn a_busy_task_does_not_block_timers_or_others() {
    run(async {
        let stop = Rc::new(Cell::new(false));
        let spinning = stop.clone();
        spawn(async move {
            while !spinning.get() {
                yield_now().await;
            }
        });
        timer::sleep(Duration::from_millis(2)).await;
        ring::offload(|| ()).await;
        stop.set(true);
    });
}

#[test]
fn wakers_work_on_any_thread_and_outlive_their_runtime() {
    let (sender, wakers) = mpsc::channel::<Waker>();
    let waking = std::thread::spawn(move || {
        let mut all = Vec::new();
        for waker in wakers {
            waker.wake_by_ref();
            all.push(waker);
        }
        all
    });
    for _ in 0..3 {
        let sender = sender.clone();
        run(async move {
            for _ in 0..200 {
                let (finished, receiver) = oneshot();
                let sender = sender.clone();
                spawn(async move {
                    let mut sent = false;
                    poll_fn(|cx| {
                        if std::mem::replace(&mut sent, true) {
                            return Poll::Ready(());
                        }
                        sender.send(cx.waker().clone()).unwrap();
                        Poll::Pending
                    })
                    .await;
                    finished.send(7);
                });
                assert_eq!(receiver.await, Some(7));
            }
        });
    }
    drop(sender);
    for waker in waking.join().unwrap() {
        waker.wake();
    }
    run(async { timer::sleep(Duration::from_micros(100)).await });
}

#[test]
fn tasks_continue_with_the_next_block_on() {
    let alive = Rc::new(());
    let event = Rc::new(LocalNotify::new());
    let mut runtime = Runtime::new(RuntimeOptions::default()).unwrap();
    let progress = Rc::new(Cell::new(0));
    runtime.block_on(async {
        let (alive, event, progress) = (alive.clone(), event.clone(), progress.clone());
        spawn(async move {
            let _alive = alive;
            loop {
                event.wait().await;
                progress.set(progress.get() + 1);
            }
        });
        yield_to_end_of_turn().await;
    });
    event.notify();
    runtime.block_on(yield_to_end_of_turn());
    assert_eq!(progress.get(), 1);
    assert_eq!(Rc::strong_count(&alive), 2);
    drop(runtime);
    assert_eq!(Rc::strong_count(&alive), 1);
}

#[test]
#[should_panic(expected = "a runtime is already running on this thread")]
fn one_runtime_at_a_time() {
    run(async { run(async {}) });
}

#[test]
fn sleeps_end_in_deadline_order() {
    let order = Rc::new(RefCell::new(Vec::new()));
    run(async {
        let done = Rc::new(LocalNotify::new());
        let start = timer::now();
        for i in [3, 1, 2, 0] {
            let (order, done) = (order.clone(), done.clone());
            spawn(async move {
                timer::sleep_until(start + Duration::from_micros(300 * i)).await;
                order.borrow_mut().push(i);
                if i == 3 {
                    done.notify();
                }
            });
        }
        done.wait().await;
        assert!(start.elapsed() >= Duration::from_micros(900));
    });
    assert_eq!(order.take(), [0, 1, 2, 3]);
}

#[test]
fn a_timeout_drops_its_future() {
    run(async {
        let forever = std::future::pending::<()>();
        let start = timer::now();
        assert_eq!(
            timer::timeout(Duration::from_millis(3), forever).await,
            Err(Elapsed)
        );
        assert!(start.elapsed() >= Duration::from_millis(3));
        assert_eq!(
            timer::timeout(Duration::from_secs(60), async { 5 }).await,
            Ok(5)
        );
        // Cancelled timers are removed: otherwise this would take a minute.
        for _ in 0..10_000 {
            let far = timer::timeout(Duration::from_secs(60), yield_now());
            assert_eq!(far.await, Ok(()));
        }
    });
}

#[test]
fn an_event_ends_all_waits_or_the_next_one() {
    run(async {
        let event = Rc::new(LocalNotify::new());
        event.notify();
        event.notify();
        event.wait().await;
        let ended = Rc::new(Cell::new(0));
        for _ in 0..3 {
            let (event, ended) = (event.clone(), ended.clone());
            spawn(async move {
                event.wait().await;
                ended.set(ended.get() + 1);
            });
        }
        yield_to_end_of_turn().await;
        assert_eq!(ended.get(), 0, "two notifications without a wait are one");
        // A wait that is dropped is removed.
        assert_eq!(
            timer::timeout(Duration::ZERO, event.wait()).await,
            Err(Elapsed)
        );
        event.notify();
        yield_to_end_of_turn().await;
        assert_eq!(ended.get(), 3);
    });
}

#[test]
fn a_oneshot_returns_its_value_or_none() {
    run(async {
        let (sender, receiver) = oneshot();
        spawn(async move { sender.send("value") });
        assert_eq!(receiver.await, Some("value"));
        let (sender, receiver) = oneshot::<u8>();
        spawn(async move { drop(sender) });
        assert_eq!(receiver.await, None);
        let (sender, receiver) = oneshot::<u8>();
        drop(receiver);
        assert!(sender.is_closed());
    });
}

#[test]
fn the_first_of_two_wins() {
    run(async {
        let never = std::future::pending::<u8>();
        assert_eq!(first_of(never, async { 'b' }).await, First::B('b'));
        assert_eq!(first_of(async { 'a' }, async { 'b' }).await, First::A('a'));
    });
}

#[test]
fn offloaded_calls_run_in_order_on_another_thread() {
    run(async {
        let here = std::thread::current().id();
        let (sender, calls) = mpsc::channel();
        let (first, second) = (sender.clone(), sender);
        let first = ring::offload(move || first.send(1).unwrap());
        let second = ring::offload(move || second.send(2).unwrap());
        second.await;
        first.await;
        assert_eq!(calls.iter().collect::<Vec<_>>(), [1, 2]);
        assert_ne!(ring::offload(|| std::thread::current().id()).await, here);
    });
}

#[test]
fn urgent_calls_do_not_wait_for_low_priority_ones() {
    run(async {
        let (release, held) = mpsc::channel::<()>();
        let disk = ring::MountedFileSystem::holding(".".as_ref());
        let flushed = disk.offload(ring::DiskCallKind::Removal, move || held.recv());
        disk.offload(ring::DiskCallKind::Slow, || ()).await;
        ring::offload(|| ()).await;
        release.send(()).expect("the call waits");
        flushed.await.expect("the call was released");
    });
}

#[test]
#[should_panic(expected = "from the helper thread")]
fn a_panic_in_an_offloaded_call_reaches_the_caller() {
    run(ring::offload(|| panic!("from the helper thread")));
}

#[test]
fn computations_block_neither_the_thread_nor_other_calls() {
    run(async {
        let (release, held) = mpsc::channel::<()>();
        let here = std::thread::current().id();
        let computed = ring::compute(move || {
            held.recv().expect("the test releases it");
            std::thread::current().id()
        });
        ring::offload(|| ()).await;
        release.send(()).expect("the computation waits");
        assert_ne!(computed.await, here);
        drop(ring::compute(|| panic!("a panic in a dropped computation")));
        assert_eq!(ring::compute(|| 7).await, 7, "a panic ends no thread");
    });
}
