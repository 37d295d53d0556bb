//! When the records of a topic were written, from its high watermarks at earlier times.
//!
//! The timestamps of the records would need reads of the disk, and have the clocks of the producers.

use protocol::ids::Offset;

/// With this number, the gaps in a week of points are under half of their age.
const POINTS_MAX: usize = 32;
/// In place of a high watermark that was not known.
const UNKNOWN: i64 = -1;

/// The oldest first. Recent points are close together, and old ones far apart.
#[derive(Default)]
pub(super) struct WriteTimes(Vec<Point>);

struct Point {
    at_s: f64,
    /// By partition.
    ends: Box<[i64]>,
}

/// When a record was written.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct WriteTime {
    pub at_s: f64,
    /// It was written before the first point, which has that time.
    pub is_earlier: bool,
}

impl WriteTimes {
    pub fn add(&mut self, now_s: f64, ends: &[Option<Offset>]) {
        let ends = ends.iter().map(|it| it.map_or(UNKNOWN, |it| it.0));
        let (points, ends) = (&mut self.0, ends.collect::<Box<[i64]>>());
        // A time without writes needs only its first and its last point.
        if matches!(&points[..], [.., a, b] if a.ends == ends && b.ends == ends) {
            points.pop();
        }
        points.push(Point { at_s: now_s, ends });
        if points.len() > POINTS_MAX {
            let gap_by_age = |at: &usize| {
                let (before, after) = (points[at - 1].at_s, points[at + 1].at_s);
                (after - before) / (now_s - before)
            };
            let inner = 1..points.len() - 1;
            let least = inner.min_by(|a, b| gap_by_age(a).total_cmp(&gap_by_age(b)));
            points.remove(least.expect("there are inner points"));
        }
    }

    /// Between two points the records are taken to be evenly spread. `None` if the record is not written yet.
    pub fn of(&self, partition: usize, offset: Offset) -> Option<WriteTime> {
        let known = |it: &Point| Some((it.at_s, *it.ends.get(partition).filter(|it| **it >= 0)?));
        let mut newest_first = self.0.iter().rev().filter_map(known);
        let mut after = newest_first.next().filter(|it| it.1 > offset.0)?;
        for before in newest_first {
            if before.1 <= offset.0 {
                let share = (offset.0 + 1 - before.1) as f64 / (after.1 - before.1) as f64;
                let at_s = before.0 + share * (after.0 - before.0);
                return Some(WriteTime {
                    at_s,
                    is_earlier: false,
                });
            }
            after = before;
        }
        Some(WriteTime {
            at_s: after.0,
            is_earlier: true,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_after_a_long_pause_is_new() {
        let mut times = WriteTimes::default();
        (0..1000).for_each(|step| times.add(f64::from(step) * 5.0, &[Some(Offset(7))]));
        times.add(5000.0, &[Some(Offset(9))]);
        let of = |offset| {
            times
                .of(0, Offset(offset))
                .map(|it| (it.at_s, it.is_earlier))
        };
        assert_eq!(
            [6, 7, 9].map(of),
            [Some((0.0, true)), Some((4997.5, false)), None]
        );
        assert_eq!(times.of(1, Offset(0)), None);
    }

    #[test]
    fn a_week_of_points_stays_dense_near_the_present() {
        const WEEK_S: i32 = 7 * 24 * 3600;
        let mut times = WriteTimes::default();
        for now_s in (0..=WEEK_S).step_by(5) {
            times.add(now_s.into(), &[Some(Offset(now_s.into()))]);
        }
        assert_eq!(times.0.len(), POINTS_MAX);
        for pair in times.0.windows(2) {
            let (gap_s, age_s) = (
                pair[1].at_s - pair[0].at_s,
                f64::from(WEEK_S) - pair[0].at_s,
            );
            assert!(gap_s <= (age_s / 2.0).max(5.0), "{gap_s} s at {age_s} s");
        }
    }
}
