"""Writes batches with kafka-python. releases.rs describes the arguments."""

import sys

import six

# The copy of six in these releases cannot provide this module in Python 3.12 and later.
sys.modules["kafka.vendor.six.moves"] = six.moves

from kafka import KafkaProducer

bootstrap, prefix, codecs, *batches = sys.argv[1:]
for codec in codecs.split(","):
    producer = KafkaProducer(
        bootstrap_servers=bootstrap,
        api_version_auto_timeout_ms=60_000,
        acks="all",
        compression_type=None if codec == "none" else codec,
        # Only flush() ends a batch.
        batch_size=1_000_000,
        linger_ms=3_600_000,
    )
    for batch in batches:
        sent = [
            producer.send(prefix + codec, b"value " * 3000, timestamp_ms=int(ms))
            for ms in batch.split(",")
        ]
        producer.flush()
        for record in sent:
            record.get()
    producer.close()
