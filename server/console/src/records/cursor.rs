//! Where the next page of records begins, as a text that the browser sends back: `f_0.15_2.7` continues
//! forwards at offset 15 of partition 0 and at offset 7 of partition 2. The node keeps nothing between calls.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;

use crate::error::{WebConsoleApiResult, bad_request};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WebConsoleRecordScanDirection {
    /// From the position to newer records.
    Forward,
    /// From below the position to older records.
    Backward,
    /// The newest records from the position on.
    Tail,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WebConsoleRecordCursor {
    pub direction: WebConsoleRecordScanDirection,
    /// By partition; `None` for one that was not available.
    pub positions: BTreeMap<i32, Option<i64>>,
}

impl WebConsoleRecordCursor {
    pub fn parse(text: &str) -> WebConsoleApiResult<WebConsoleRecordCursor> {
        let position = |part: &str| {
            let (index, offset) = part.split_once('.')?;
            let offset = match offset {
                "" => None,
                offset => Some(offset.parse().ok().filter(|offset: &i64| *offset >= 0)?),
            };
            Some((index.parse().ok()?, offset))
        };
        let mut parts = text.split('_');
        let direction = match parts.next() {
            Some("f") => Some(WebConsoleRecordScanDirection::Forward),
            Some("b") => Some(WebConsoleRecordScanDirection::Backward),
            Some("t") => Some(WebConsoleRecordScanDirection::Tail),
            _ => None,
        };
        match (direction, parts.map(position).collect()) {
            (Some(direction), Some(positions)) => Ok(WebConsoleRecordCursor {
                direction,
                positions,
            }),
            _ => Err(bad_request(
                "The cursor is not one that the console has returned.",
            )),
        }
    }

    /// The part of a partition's `readable` offsets that lies ahead.
    pub fn unread(&self, index: i32, readable: &Range<i64>) -> Option<Range<i64>> {
        let position = match (self.positions.get(&index), self.direction) {
            (Some(position), _) => (*position)?,
            // The partition was added while the tail ran.
            (None, WebConsoleRecordScanDirection::Tail) => readable.start,
            (None, _) => return None,
        };
        Some(match self.direction {
            WebConsoleRecordScanDirection::Backward => readable.start..position.min(readable.end),
            _ => position.max(readable.start)..readable.end,
        })
    }
}

impl fmt::Display for WebConsoleRecordCursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self.direction {
            WebConsoleRecordScanDirection::Forward => "f",
            WebConsoleRecordScanDirection::Backward => "b",
            WebConsoleRecordScanDirection::Tail => "t",
        })?;
        self.positions.iter().try_for_each(|entry| match entry {
            (index, Some(offset)) => write!(f, "_{index}.{offset}"),
            (index, None) => write!(f, "_{index}."),
        })
    }
}
