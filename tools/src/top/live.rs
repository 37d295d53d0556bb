//! Runs `top` in a terminal. Other threads ask the cluster, so keys work while a broker does not respond.

mod screen;

use std::io::{self, BufWriter, IsTerminal, Write};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::thread;
use std::time::Duration;

use client::interrupt;
use crossterm::event::{self, Event};
use crossterm::style::{Attribute, Print, SetAttribute};
use crossterm::terminal::{self, Clear, ClearType};
use crossterm::{cursor, execute, queue};
use status::traffic::ClusterReport;

use self::screen::{Action, Screen};
use super::keys::{self, Sample};
use super::{CLIENT_ID, TopOptions, query};
use crate::clock::now_millis;
use crate::cluster_traffic::Brokers;
use crate::tool_error::ToolResult;

/// What the other threads have found.
enum Update {
    /// With the topic to which its query was limited.
    Report(Option<String>, ClusterReport),
    Keys(client::ClientTopicPartition, Result<Sample, String>),
}

/// The terminal in raw mode with its second screen. Dropping it restores both.
struct FullScreen;

pub fn run(options: &TopOptions, brokers: Brokers) -> ToolResult {
    let ((found, updates), (choose_topic, topics)) = (mpsc::channel(), mpsc::channel());
    let (topic, reports) = (options.topic.clone(), found.clone());
    thread::Builder::new().spawn(move || ask_forever(brokers, topic, &topics, &reports))?;
    let (mut screen, _terminal) = (Screen::new(options), FullScreen::enter()?);
    let mut has_changed = true;
    while !interrupt::is_requested() {
        for update in updates.try_iter() {
            match update {
                Update::Report(topic, report) => screen.on_report(topic.as_deref(), report),
                Update::Keys(partition, sample) => screen.on_keys(&partition, sample),
            }
            has_changed = true;
        }
        if has_changed {
            draw(&screen)?;
        }
        has_changed = event::poll(interrupt::CHECK_INTERVAL)?;
        if has_changed && let Event::Key(key) = event::read()? {
            match screen.on_key(key) {
                None => {}
                Some(Action::Quit) => break,
                Some(Action::Ask(topic)) => _ = choose_topic.send(topic),
                Some(Action::Sample(partition)) => {
                    let (mut client, found) = (options.connect.client(CLIENT_ID)?, found.clone());
                    thread::Builder::new().spawn(move || {
                        let sample = keys::sample(&mut client, &partition);
                        _ = found
                            .send(Update::Keys(partition, sample.map_err(|it| it.to_string())));
                    })?;
                }
            }
        }
    }
    Ok(())
}

/// Asks after each interval, and when another topic is chosen.
fn ask_forever(
    mut brokers: Brokers,
    mut topic: Option<String>,
    topics: &Receiver<Option<String>>,
    found: &Sender<Update>,
) {
    loop {
        // After a hangup without SIGHUP, the library's wait for a key never returns.
        if !io::stdin().is_terminal() {
            std::process::exit(1);
        }
        let query = query(topic.clone());
        _ = found.send(Update::Report(topic.clone(), brokers.ask(&query)));
        let left_ms = (query.next_due_ms() - now_millis()).clamp(0, status::traffic::INTERVAL_MS);
        match topics.recv_timeout(Duration::from_millis(left_ms as u64 + 1)) {
            Ok(chosen) => topic = chosen,
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => return,
        }
    }
}

fn draw(screen: &Screen) -> io::Result<()> {
    let (width, height) = terminal::size()?;
    let mut out = BufWriter::with_capacity(1 << 16, io::stdout().lock());
    for (row, (style, text)) in (0..).zip(screen.lines(width.into(), height.into())) {
        let erase = Clear(ClearType::CurrentLine);
        queue!(
            out,
            cursor::MoveTo(0, row),
            erase,
            SetAttribute(style),
            Print(text)
        )?;
        queue!(out, SetAttribute(Attribute::Reset))?;
    }
    out.flush()
}

impl FullScreen {
    fn enter() -> io::Result<FullScreen> {
        terminal::enable_raw_mode()?;
        let entered = FullScreen;
        // The terminal may find a line wider than it was measured.
        execute!(
            io::stdout(),
            terminal::EnterAlternateScreen,
            terminal::DisableLineWrap,
            cursor::Hide
        )?;
        Ok(entered)
    }
}

impl Drop for FullScreen {
    fn drop(&mut self) {
        // These fail only if the terminal is gone.
        _ = execute!(
            io::stdout(),
            cursor::Show,
            terminal::EnableLineWrap,
            terminal::LeaveAlternateScreen
        );
        _ = terminal::disable_raw_mode();
    }
}
