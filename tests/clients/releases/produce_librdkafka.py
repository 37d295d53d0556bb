"""Writes batches with librdkafka. The arguments are the folder of confluent-kafka and those of releases.rs.

An old wheel's binding needs an old Python, so the library in the wheel is called directly.
"""

import sys
from ctypes import CDLL, c_int64, c_size_t, c_void_p, create_string_buffer
from pathlib import Path

PRODUCER = 0
# The tags of rd_kafka_producev's arguments.
END, TOPIC, VALUE, TIMESTAMP = 0, 1, 4, 8

folder, bootstrap, prefix, codecs, *batches = sys.argv[1:]
(path,) = Path(folder).rglob("librdkafka*.so*")
library = CDLL(str(path))
library.rd_kafka_conf_new.restype = library.rd_kafka_new.restype = c_void_p
error = create_string_buffer(512)
error_size = c_size_t(len(error))
value = b"value " * 3000


def create_producer(codec):
    settings = {
        "bootstrap.servers": bootstrap,
        "compression.codec": codec,
        # Only full batches are sent.
        "batch.num.messages": str(len(batches[0].split(","))),
        "linger.ms": "200000",
    }
    config = c_void_p(library.rd_kafka_conf_new())
    for key, setting in settings.items():
        code = library.rd_kafka_conf_set(config, key.encode(), setting.encode(), error, error_size)
        assert code == 0, error.value
    producer = c_void_p(library.rd_kafka_new(PRODUCER, config, error, error_size))
    assert producer, error.value
    return producer


producers = {prefix + codec: create_producer(codec) for codec in codecs.split(",")}
for topic, producer in producers.items():
    for ms in ",".join(batches).split(","):
        record = (VALUE, value, c_size_t(len(value)), TIMESTAMP, c_int64(int(ms)))
        code = library.rd_kafka_producev(producer, TOPIC, topic.encode(), *record, END)
        assert code == 0, code
for producer in producers.values():
    # rd_kafka_flush could send a batch before it is full.
    while library.rd_kafka_outq_len(producer) > 0:
        library.rd_kafka_poll(producer, 10)
    library.rd_kafka_destroy(producer)
