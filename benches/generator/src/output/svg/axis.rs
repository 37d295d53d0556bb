//! Chooses the range and the ticks of an axis, and places values on it.

use crate::output::numbers::{compact, percentile};

/// Values of another size have no place, so that all arithmetic stays finite.
const MAGNITUDES: std::ops::RangeInclusive<f64> = 1e-9..=1e18;
const LINEAR_STEPS_MAX: f64 = 6.0;
const LOGARITHMIC_TICKS_MAX: usize = 8;

/// How values are spread along an axis. A value that has no place on it interrupts its line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SvgPlotScale {
    /// Evenly, with 0.
    Linear,
    /// Each power of ten gets the same length.
    Logarithmic,
    /// For quantiles from 0 to below 1: 90%, 99% and 99.9% are equally far apart.
    Percentile,
}

impl SvgPlotScale {
    fn position(self, value: f64) -> Option<f64> {
        match self {
            Self::Linear => (value.abs() <= *MAGNITUDES.end()).then_some(value),
            Self::Logarithmic => MAGNITUDES.contains(&value).then(|| value.log10()),
            Self::Percentile => (0.0..1.0).contains(&value).then(|| -(1.0 - value).log10()),
        }
    }
}

pub(super) struct SvgPlotAxis {
    scale: SvgPlotScale,
    /// The positions of its ends.
    range: (f64, f64),
    ticks: Vec<f64>,
}

impl SvgPlotAxis {
    /// An axis that holds all `values`, and ends at ticks.
    pub fn around(scale: SvgPlotScale, values: impl Iterator<Item = f64>) -> Self {
        let (low, high) = extremes(scale, values);
        let ticks = match scale {
            SvgPlotScale::Linear => linear_ticks(low, high),
            SvgPlotScale::Logarithmic => logarithmic_ticks(low, high),
            SvgPlotScale::Percentile => percentile_ticks(high),
        };
        let range = extremes(scale, ticks.iter().copied());
        Self {
            scale,
            range,
            ticks,
        }
    }

    /// An axis that ends with the `values`, as one of time does.
    pub fn exactly(scale: SvgPlotScale, values: impl Iterator<Item = f64> + Clone) -> Self {
        let mut axis = Self::around(scale, values.clone());
        if scale == SvgPlotScale::Linear {
            axis.range = extremes(scale, values);
        }
        axis
    }

    /// Where a value is, from 0 at the start to 1 at the end.
    pub fn share(&self, value: f64) -> Option<f64> {
        let (low, high) = self.range;
        Some((self.scale.position(value)? - low) / (high - low))
    }

    /// The share and the label of each tick.
    pub fn ticks(&self) -> impl Iterator<Item = (f64, String)> {
        self.ticks.iter().filter_map(|tick| {
            let share = self
                .share(*tick)
                .filter(|it| (-0.001..1.001).contains(it))?;
            Some(match self.scale {
                SvgPlotScale::Percentile => (share, percentile(*tick)),
                SvgPlotScale::Linear | SvgPlotScale::Logarithmic => (share, compact(*tick)),
            })
        })
    }
}

/// The lowest and the highest position, which differ.
fn extremes(scale: SvgPlotScale, values: impl Iterator<Item = f64>) -> (f64, f64) {
    let origin = (scale != SvgPlotScale::Logarithmic).then_some(0.0);
    let positions = values.filter_map(|it| scale.position(it)).chain(origin);
    let pairs = positions.map(|it| (it, it));
    let extremes = pairs.reduce(|a, b| (a.0.min(b.0), a.1.max(b.1)));
    let (low, high) = extremes.unwrap_or_default();
    match high - low < *MAGNITUDES.start() {
        true => (low, low + 1.0),
        false => (low, high),
    }
}

/// Multiples of 1, 2 or 5 times a power of ten.
fn linear_ticks(low: f64, high: f64) -> Vec<f64> {
    let step_min = (high - low) / LINEAR_STEPS_MAX;
    let power = 10f64.powf(step_min.log10().floor());
    let mut steps = [1.0, 2.0, 5.0].into_iter().map(|it| it * power);
    let step = steps.find(|it| *it >= step_min).unwrap_or(10.0 * power);
    let multiples = (low / step).floor() as i32..=(high / step).ceil() as i32;
    multiples.map(|it| f64::from(it) * step).collect()
}

/// Powers of ten, and over a short range their doubles and halves too.
fn logarithmic_ticks(low: f64, high: f64) -> Vec<f64> {
    let with_factors = |factors: &[f64]| {
        let powers = (low.floor() as i32..=high.ceil() as i32).map(|it| 10f64.powi(it));
        let all = Vec::from_iter(powers.flat_map(|power| factors.iter().map(move |it| it * power)));
        let first = all.iter().rposition(|it| it.log10() <= low).unwrap_or(0);
        let last = all.iter().position(|it| it.log10() >= high);
        all[first..=last.unwrap_or(all.len() - 1)].to_vec()
    };
    match with_factors(&[1.0, 2.0, 5.0]) {
        ticks if ticks.len() <= LOGARITHMIC_TICKS_MAX => ticks,
        _ => with_factors(&[1.0]),
    }
}

fn percentile_ticks(nines: f64) -> Vec<f64> {
    // 99.9% has a little more than three nines as a binary number.
    let nines = 1..=((nines - 1e-6).ceil() as i32).max(1);
    let quantiles = nines.map(|it| 1.0 - 10f64.powi(-it));
    [0.5].into_iter().chain(quantiles).collect()
}

#[cfg(test)]
mod tests {
    use super::SvgPlotScale::*;
    use super::*;

    fn labels(scale: SvgPlotScale, values: &[f64]) -> String {
        let axis = SvgPlotAxis::around(scale, values.iter().copied());
        Vec::from_iter(axis.ticks().map(|it| it.1)).join(" ")
    }

    #[test]
    fn ticks_are_round_and_hold_all_values() {
        assert_eq!(labels(Linear, &[48e3, 51e3]), "0 10k 20k 30k 40k 50k 60k");
        assert_eq!(labels(Logarithmic, &[0.3, 7.0]), "0.2 0.5 1 2 5 10");
        assert_eq!(labels(Logarithmic, &[0.3, 900.0]), "0.1 1 10 100 1k");
        assert_eq!(labels(Percentile, &[0.0, 0.999]), "50% 90% 99% 99.9%");
    }

    #[test]
    fn every_value_is_on_the_axis_or_has_no_place() {
        let values = [
            0.0,
            1.0,
            -1.0,
            5e-324,
            1e-9,
            0.9999,
            1e18,
            f64::MAX,
            f64::NAN,
        ];
        for scale in [Linear, Logarithmic, Percentile] {
            for pair in values.iter().flat_map(|a| values.map(|b| [*a, b])) {
                let axis = SvgPlotAxis::around(scale, pair.into_iter());
                let mut shares = pair.into_iter().filter_map(|it| axis.share(it));
                let is_inside = shares.all(|it| (-0.001..1.001).contains(&it));
                assert!(is_inside && axis.ticks().count() < 40, "{scale:?} {pair:?}");
            }
        }
    }
}
