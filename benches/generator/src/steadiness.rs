//! Decides whether the figures of a warm-up's rounds have stopped changing.
//!
//! Three rounds in a row must agree within 10%. On a noisy machine single rounds may never do that although
//! nothing changes any more, so the medians of three groups of rounds may agree instead: a median removes noise, but
//! not a trend. Values that agree and still move in one direction are not steady.

use crate::median::median;

/// The number of rounds, or of groups of rounds, that must agree.
pub const AGREEING_GROUPS: usize = 3;
/// The sizes of groups that are tried. They are odd, so that a median is a measured value.
const GROUP_SIZES: [usize; 3] = [1, 3, 5];
/// The limit on the highest value divided by the lowest.
const RATIO_MAX: f64 = 1.1;
/// The same for values that fall, or rise, with each step.
const DRIFTING_RATIO_MAX: f64 = 1.05;

/// The smallest number of rounds in a group with which the last `values` are steady; `None` if they are not.
pub fn steady_group_size(values: &[f64]) -> Option<usize> {
    GROUP_SIZES.into_iter().find(|&size| {
        let Some(first) = values.len().checked_sub(AGREEING_GROUPS * size) else {
            return false;
        };
        let last = &values[first..];
        let medians: Vec<f64> = last.chunks(size).map(median).collect();
        last.iter().all(|value| value.is_finite()) && agree(&medians)
    })
}

fn agree(values: &[f64]) -> bool {
    let lowest = values.iter().copied().fold(f64::INFINITY, f64::min);
    let highest = values.iter().copied().fold(0.0, f64::max);
    let drifts = values.is_sorted_by(|a, b| a < b) || values.is_sorted_by(|a, b| a > b);
    match drifts {
        true => highest <= lowest * DRIFTING_RATIO_MAX,
        false => highest <= lowest * RATIO_MAX,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_three_rounds_must_agree() {
        assert_eq!(steady_group_size(&[9.0, 2.15, 2.0, 2.1]), Some(1));
        assert_eq!(steady_group_size(&[2.0, 2.0]), None);
        assert_eq!(steady_group_size(&[2.0, 2.0, 2.0, 2.3]), None);
        assert_eq!(steady_group_size(&[2.0, f64::NAN, 2.0]), None);
    }

    #[test]
    fn rounds_that_agree_and_still_fall_are_not_steady() {
        assert_eq!(steady_group_size(&[2.18, 2.1, 2.0]), None);
        assert_eq!(steady_group_size(&[2.04, 2.02, 2.0]), Some(1));
    }

    #[test]
    fn noise_without_a_trend_is_steady_in_groups() {
        let noisy = [33.0, 17.0, 10.0, 13.0, 9.0, 8.5, 10.4, 12.0, 14.0, 9.9, 8.8];
        assert_eq!(steady_group_size(&noisy), Some(3));
        assert_eq!(steady_group_size(&noisy[..8]), None);
    }

    #[test]
    fn noise_does_not_hide_a_trend() {
        let noise = [1.15, 0.87, 1.0, 0.9, 1.2];
        let falling = |round: usize| 0.96_f64.powi(round as i32) * noise[round % noise.len()];
        let values: Vec<f64> = (0..40).map(falling).collect();
        for rounds in 0..=values.len() {
            assert_eq!(steady_group_size(&values[..rounds]), None, "{rounds}");
        }
    }
}
