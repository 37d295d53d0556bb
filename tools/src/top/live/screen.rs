//! What the terminal shows, and what each key changes. It does no input or output.

use clap::ValueEnum;
use client::{ClientTopicPartition, terminal};
use crossterm::event::{KeyCode, KeyEvent, KeyModifiers};
use crossterm::style::Attribute;
use status::traffic::{ClusterReport, Row};

use crate::top::TopOptions;
use crate::top::keys::Sample;
use crate::top::layout::{Table, within};
use crate::top::views::{self, Order, View};

/// The tables of the overview. A low terminal has room only for the first.
const OVERVIEW: [View; 5] = [
    View::Clients,
    View::Partitions,
    View::Groups,
    View::Brokers,
    View::Topics,
];
/// A table with its heading, one row and the empty line before it.
const TABLE_HEIGHT_MIN: usize = 3;
const PAGE_ROWS: usize = 10;
const HELP: &str = "q quit  0-7 or Tab table  s sort  Enter open  Esc back";

type Line = (Attribute, String);

pub struct Screen {
    /// `None` is the overview.
    view: Option<View>,
    order: Order,
    topic: Option<String>,
    selected: usize,
    /// `None` until the brokers have responded.
    cluster: Option<ClusterReport>,
    /// The partition whose keys are shown in place of the view, and its sample once that is read.
    keys: Option<(ClientTopicPartition, Option<Result<Sample, String>>)>,
}

/// What a key asks of the caller.
pub enum Action {
    Quit,
    /// For a report about this topic, or about all.
    Ask(Option<String>),
    Sample(ClientTopicPartition),
}

impl Screen {
    pub fn new(options: &TopOptions) -> Screen {
        Screen {
            view: options.by,
            order: options.sort,
            topic: options.topic.clone(),
            selected: 0,
            cluster: None,
            keys: None,
        }
    }

    /// The selection stays on its topic or partition, wherever that is now.
    pub fn on_report(&mut self, topic: Option<&str>, mut cluster: ClusterReport) {
        if topic != self.topic.as_deref() {
            return;
        }
        views::sort(&mut cluster.sum, self.order);
        let place = |row: &Row| (row.topic.clone(), row.partition);
        let selected = self
            .rows()
            .get(self.selected)
            .map(place)
            .filter(|it| it.0.is_some());
        self.cluster = Some(cluster);
        let moved = self
            .rows()
            .iter()
            .position(|it| Some(place(it)) == selected);
        self.select(moved.filter(|_| self.selected > 0).unwrap_or(self.selected));
    }

    pub fn on_keys(&mut self, partition: &ClientTopicPartition, sample: Result<Sample, String>) {
        if let Some((_, slot)) = self.keys.as_mut().filter(|it| it.0 == *partition) {
            *slot = Some(sample);
        }
    }

    pub fn on_key(&mut self, key: KeyEvent) -> Option<Action> {
        let number = View::ALL.iter().position(|it| Some(*it) == self.view);
        let (number, count) = (number.map_or(0, |it| it + 1), View::ALL.len() + 1);
        match key.code {
            KeyCode::Char('c') if key.modifiers == KeyModifiers::CONTROL => {
                return Some(Action::Quit);
            }
            KeyCode::Char('q') => return Some(Action::Quit),
            KeyCode::Char(digit @ '0'..='7') => self.show(digit as usize - '0' as usize),
            KeyCode::Tab | KeyCode::Right => self.show((number + 1) % count),
            KeyCode::BackTab | KeyCode::Left => self.show((number + count - 1) % count),
            KeyCode::Down | KeyCode::Char('j') => self.select(self.selected + 1),
            KeyCode::Up | KeyCode::Char('k') => self.select(self.selected.saturating_sub(1)),
            KeyCode::PageDown => self.select(self.selected + PAGE_ROWS),
            KeyCode::PageUp => self.select(self.selected.saturating_sub(PAGE_ROWS)),
            KeyCode::Char('s') => self.sort_by_next(),
            KeyCode::Enter if self.keys.is_none() => return self.open(),
            KeyCode::Esc if self.keys.is_some() => self.keys = None,
            KeyCode::Esc if self.topic.is_some() => return Some(self.limit_to(None, View::Topics)),
            KeyCode::Esc => self.show(0),
            _ => {}
        }
        None
    }

    fn show(&mut self, number: usize) {
        self.view = number.checked_sub(1).map(|at| View::ALL[at]);
        (self.selected, self.keys) = (0, None);
    }

    fn select(&mut self, row: usize) {
        let rows = match (self.view, &self.cluster) {
            (Some(View::Groups), Some(cluster)) => cluster.sum.groups.len(),
            _ => self.rows().len(),
        };
        self.selected = row.min(rows.saturating_sub(1));
    }

    fn sort_by_next(&mut self) {
        let orders = Order::value_variants().iter().cycle();
        let mut later = orders.skip_while(|it| **it != self.order);
        (self.order, self.selected) = (*later.nth(1).expect("it has no end"), 0);
        (self.cluster.iter_mut()).for_each(|it| views::sort(&mut it.sum, self.order));
    }

    /// A topic leads to its partitions, and a partition to its keys.
    fn open(&mut self) -> Option<Action> {
        let row = self.rows().get(self.selected)?;
        let (topic, index) = (row.topic.clone()?, row.partition);
        let Some(index) = index else {
            return Some(self.limit_to(Some(topic), View::Partitions));
        };
        let partition = ClientTopicPartition::new(topic, index);
        self.keys = Some((partition.clone(), None));
        Some(Action::Sample(partition))
    }

    fn limit_to(&mut self, topic: Option<String>, view: View) -> Action {
        (self.topic, self.view, self.selected, self.cluster) = (topic.clone(), Some(view), 0, None);
        Action::Ask(topic)
    }

    fn rows(&self) -> &[Row] {
        let shown = self.view.zip(self.cluster.as_ref());
        shown
            .and_then(|(view, it)| view.rows(&it.sum))
            .unwrap_or_default()
    }

    /// Exactly `height` lines, without control characters.
    pub fn lines(&self, width: usize, height: usize) -> Vec<Line> {
        let plain = |text: &str| (Attribute::Reset, terminal::single_line(text).into_owned());
        let mut lines = vec![(Attribute::Reverse, format!("{:width$}", self.title()))];
        let (headings, tables) = self.content();
        // Many missing brokers must leave room for the tables.
        let shown = headings.len().min((height / 4).max(2));
        lines.extend(headings[..shown].iter().map(|it| plain(it)));
        if shown < headings.len() {
            lines.push(plain(&format!(
                "{} more notes: see --once",
                headings.len() - shown
            )));
        }
        let room = height.saturating_sub(lines.len() + 1);
        let tables = &tables[..tables.len().min((room / TABLE_HEIGHT_MIN).max(1))];
        let selected = self
            .view
            .filter(|_| self.keys.is_none())
            .map(|_| self.selected);
        for (table, rows) in tables.iter().zip(rows_of_each(tables, room)) {
            let first = (selected.unwrap_or(0) + 1).saturating_sub(rows.max(1));
            lines.push(plain(""));
            let texts = table.lines(first..first + rows, width).into_iter();
            lines.extend(texts.enumerate().map(|(at, text)| match at {
                0 => (Attribute::Bold, text),
                at if Some(first + at - 1) == selected => (Attribute::Reverse, text),
                _ => (Attribute::Reset, text),
            }));
        }
        lines.resize(height.saturating_sub(1), plain(""));
        lines.push((Attribute::Dim, HELP.to_owned()));
        let fitted = |(style, text): Line| (style, within(text.chars(), width).collect());
        lines.into_iter().map(fitted).collect()
    }

    fn title(&self) -> String {
        let view = self.view.map_or("overview".to_owned(), View::name);
        let topic = self.topic.as_ref().map(|it| format!(", topic {it}"));
        let title = match (&self.keys, self.view) {
            (Some(_), _) => "keys".to_owned(),
            (None, Some(View::Groups)) => format!("{view} by lag time"),
            (None, _) => format!("{view} by {}", views::name_of(&self.order)),
        };
        terminal::single_line(&format!(
            "chiplog top: {title}{}",
            topic.unwrap_or_default()
        ))
        .into_owned()
    }

    fn content(&self) -> (Vec<String>, Vec<Table>) {
        match (&self.keys, &self.cluster) {
            (Some((_, Some(Ok(sample)))), _) => (vec![sample.heading()], sample.tables()),
            (Some((_, Some(Err(error)))), _) => (vec![error.clone()], Vec::new()),
            (Some((partition, None)), _) => (vec![format!("Reading {partition}")], Vec::new()),
            (None, None) => (vec!["Asking the brokers".to_owned()], Vec::new()),
            (None, Some(cluster)) => {
                let shown = self.view.map_or(OVERVIEW.to_vec(), |it| vec![it]);
                let tables = shown.iter().map(|it| it.table(&cluster.sum, self.order));
                (views::headings(cluster), tables.collect())
            }
        }
    }
}

/// Shares `room` lines among the tables, each of which needs two beside its rows.
fn rows_of_each(tables: &[Table], room: usize) -> impl Iterator<Item = usize> {
    let needed = |rows_max: usize| {
        tables
            .iter()
            .map(|it| 2 + it.len().min(rows_max))
            .sum::<usize>()
    };
    let rows_max = (0..=room).rev().find(|it| needed(*it) <= room).unwrap_or(0);
    tables.iter().map(move |it| it.len().min(rows_max))
}
