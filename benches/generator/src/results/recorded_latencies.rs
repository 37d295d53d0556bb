//! A latency histogram that is complete: small enough to keep one for each interval of a run.

use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

use crate::clock::Nanos;
use crate::latency::{LatencyHistogram, LatencyPercentiles};
use crate::results::histogram_encoding::{self, HistogramBucketIndex};

/// Latencies with three significant digits. Percentiles are the upper ends of their buckets, as in
/// HdrHistogram.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RecordedLatencies {
    /// HdrHistogram's encoding of the counts, about a byte for each bucket that is used.
    encoded_counts: Box<[u8]>,
    count: u64,
}

impl From<&LatencyHistogram> for RecordedLatencies {
    fn from(histogram: &LatencyHistogram) -> Self {
        let buckets = histogram.recorded();
        Self::from_buckets(buckets.map(|(latency, count)| (latency.into(), count)))
    }
}

impl RecordedLatencies {
    /// The histogram of these latencies.
    pub fn of(latencies: &[Nanos]) -> Self {
        let mut histogram = LatencyHistogram::default();
        latencies.iter().for_each(|it| histogram.record(*it));
        Self::from(&histogram)
    }

    /// The latencies of all `parts` together.
    pub fn merged<'a>(parts: impl IntoIterator<Item = &'a Self>) -> Self {
        let buckets = parts.into_iter().flat_map(Self::buckets);
        Self::from_buckets(histogram_encoding::summed(buckets))
    }

    fn from_buckets(buckets: impl Iterator<Item = (HistogramBucketIndex, u64)>) -> Self {
        Self::from_encoded_counts(histogram_encoding::encode_counts(buckets))
    }

    fn from_encoded_counts(encoded_counts: Vec<u8>) -> Self {
        let counts = histogram_encoding::buckets(&encoded_counts).map(|(_, count)| count);
        Self {
            count: counts.fold(0, u64::saturating_add),
            encoded_counts: encoded_counts.into(),
        }
    }

    /// The number of latencies.
    pub fn count(&self) -> u64 {
        self.count
    }

    /// Whether no latency was recorded. All percentiles are 0 then.
    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// The latency that this share of all, from 0 to 1, does not exceed.
    pub fn at_quantile(&self, quantile: f64) -> Nanos {
        let rank = ((quantile * self.count as f64).ceil() as u64).max(1);
        let (mut seen, mut latency) = (0u64, Nanos(0));
        for (bucket, count) in self.buckets() {
            (seen, latency) = (seen.saturating_add(count), bucket.highest());
            if seen >= rank {
                break;
            }
        }
        latency
    }

    /// The largest latency.
    pub fn max(&self) -> Nanos {
        let last = self.buckets().last();
        last.map_or(Nanos(0), |(bucket, _)| bucket.highest())
    }

    /// The arithmetic mean.
    pub fn mean(&self) -> Nanos {
        let products = self.buckets();
        let products = products.map(|(bucket, count)| bucket.middle().0 as f64 * count as f64);
        Nanos((products.sum::<f64>() / self.count.max(1) as f64).round() as u64)
    }

    /// The usual percentiles.
    pub fn percentiles(&self) -> LatencyPercentiles {
        let first = self.buckets().next();
        LatencyPercentiles {
            count: self.count,
            mean_ns: self.mean().0,
            min_ns: first.map_or(Nanos(0), |(bucket, _)| bucket.lowest()),
            p50_ns: self.at_quantile(0.5),
            p90_ns: self.at_quantile(0.9),
            p95_ns: self.at_quantile(0.95),
            p99_ns: self.at_quantile(0.99),
            p99_9_ns: self.at_quantile(0.999),
            p99_99_ns: self.at_quantile(0.9999),
            max_ns: self.max(),
        }
    }

    /// The histogram as HdrHistogram's logs have it: compressed, in Base64.
    pub fn to_base64(&self) -> String {
        histogram_encoding::to_base64(&self.encoded_counts)
    }

    fn buckets(&self) -> impl Iterator<Item = (HistogramBucketIndex, u64)> {
        histogram_encoding::buckets(&self.encoded_counts)
    }
}

/// Scripts read the percentiles. chiplog reads only the histogram.
impl Serialize for RecordedLatencies {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        #[derive(Serialize)]
        struct LatencyPercentilesAndHistogram {
            #[serde(flatten)]
            percentiles: LatencyPercentiles,
            histogram: String,
        }
        let fields = (!self.is_empty()).then(|| LatencyPercentilesAndHistogram {
            percentiles: self.percentiles(),
            histogram: self.to_base64(),
        });
        fields.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for RecordedLatencies {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        #[derive(Deserialize)]
        struct Base64LatencyHistogram {
            histogram: String,
        }
        let Some(fields) = Option::<Base64LatencyHistogram>::deserialize(deserializer)? else {
            return Ok(Self::default());
        };
        let encoded_counts = histogram_encoding::from_base64(&fields.histogram)
            .map_err(|cause| de::Error::custom(format!("a histogram {cause}")))?;
        Ok(Self::from_encoded_counts(encoded_counts))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn spread_over_all_magnitudes() -> LatencyHistogram {
        let mut histogram = LatencyHistogram::default();
        for step in 0..5000 {
            histogram.record_many(Nanos(1.0056f64.powi(step) as u64), step as u64 % 300 + 1);
        }
        histogram
    }

    #[test]
    fn percentiles_are_those_of_hdr_histogram() {
        let histogram = spread_over_all_magnitudes();
        let (expected, found) = (histogram.summary(), RecordedLatencies::from(&histogram));
        let json = |it| serde_json::to_string(&it).unwrap();
        assert_eq!(json(found.percentiles()), json(expected));
    }

    #[test]
    fn json_gives_the_same_histogram() {
        let full = RecordedLatencies::from(&spread_over_all_magnitudes());
        for latencies in [full, RecordedLatencies::default()] {
            let json = serde_json::to_string(&latencies).unwrap();
            let read: RecordedLatencies = serde_json::from_str(&json).unwrap();
            assert_eq!(read, latencies);
        }
    }

    #[test]
    fn merging_adds_counts() {
        let all = [0, 5, 5, 70_000, 70_001, 9_000_000_000].map(Nanos);
        let parts = [&all[..2], &all[2..4], &[], &all[4..]].map(RecordedLatencies::of);
        let merged = RecordedLatencies::merged(&parts);
        assert_eq!((merged.count(), merged), (6, RecordedLatencies::of(&all)));
    }
}
