//! The real data set: all flights that left New York in 2013, as JSON with the carrier as key.

use std::fs::{self, File};
use std::io::{BufRead, BufReader};
use std::path::PathBuf;

use crate::paths::target_directory;

/// The number of flights.
const COUNT: usize = 336_776;

/// Flights, in the order of the data set.
#[derive(Debug)]
pub struct Flights {
    text: String,
    count: usize,
}

impl Flights {
    /// Reads the file that `cargo xtask data` creates.
    pub fn read() -> Flights {
        let path = path();
        let text = fs::read_to_string(&path)
            .unwrap_or_else(|e| panic!("{}: {e}: cargo xtask data", path.display()));
        let flights = Flights { text, count: COUNT };
        assert_eq!(flights.iter().count(), COUNT, "the data set is complete");
        flights
    }

    /// All flights in a full check, otherwise the first tenth.
    pub fn of_this_check() -> Flights {
        if crate::is_full_check() {
            return Flights::read();
        }
        let (path, count) = (path(), COUNT / 10);
        let file = File::open(&path)
            .unwrap_or_else(|e| panic!("{}: {e}: cargo xtask data", path.display()));
        let lines = BufReader::new(file).lines().take(count);
        let text = lines.map(|line| line.expect("it is text") + "\n").collect();
        Flights { text, count }
    }

    /// The number of flights.
    pub fn count(&self) -> usize {
        self.count
    }

    /// All flights as (carrier, JSON).
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.text
            .lines()
            .map(|line| line.split_once('\t').expect("a line is key, tab, value"))
    }
}

fn path() -> PathBuf {
    target_directory().join("data/flights.tsv")
}
