//! SIGTERM, SIGINT and SIGHUP as futures. Runs without the test harness, since the signals must be
//! blocked before a second thread exists.

use ring::signal::{TerminationSignal, block, reap_children, terminated};
use ring::{Runtime, RuntimeOptions};

fn an_ignored_hang_up_stays_ignored() {
    // SAFETY: to ignore a signal needs no handler.
    unsafe { libc::signal(libc::SIGHUP, libc::SIG_IGN) };
    let mut runtime = Runtime::new(RuntimeOptions::default()).unwrap();
    let got = runtime.block_on(async {
        ring::spawn(async {
            for signal in [libc::SIGHUP, libc::SIGTERM] {
                // SAFETY: kill takes no pointers; the signal is for this process.
                assert_eq!(unsafe { libc::kill(libc::getpid(), signal) }, 0);
            }
        });
        terminated().await.unwrap()
    });
    assert_eq!(got, TerminationSignal::Terminate);
}

fn ended_children_are_reaped() {
    reap_children();
    let mut child = std::process::Command::new("true").spawn().unwrap();
    let waited = child.wait().expect_err("the exit status is lost");
    assert_eq!(waited.raw_os_error(), Some(libc::ECHILD));
}

fn main() {
    // The tests may run under `nohup`.
    // SAFETY: the default action needs no handler.
    unsafe { libc::signal(libc::SIGHUP, libc::SIG_DFL) };
    block().unwrap();
    std::thread::spawn(|| {
        let mut runtime = Runtime::new(RuntimeOptions::default()).unwrap();
        for (number, signal) in [
            (libc::SIGTERM, TerminationSignal::Terminate),
            (libc::SIGINT, TerminationSignal::Interrupt),
            (libc::SIGHUP, TerminationSignal::HangUp),
        ] {
            let got = runtime.block_on(async {
                ring::spawn(async move {
                    // SAFETY: kill takes no pointers; the signal is for this process.
                    assert_eq!(unsafe { libc::kill(libc::getpid(), number) }, 0);
                });
                terminated().await.unwrap()
            });
            assert_eq!(got, signal);
        }
    })
    .join()
    .unwrap();
    an_ignored_hang_up_stays_ignored();
    ended_children_are_reaped();
    println!("signals: ok");
}
