"""librdkafka writes a record that takes several TLS records, and reads it.

usage: confluent_kafka_secured.py BOOTSTRAP TOPIC TIMEOUT_MS KEY=VALUE...

Prints how that ended, as a name of ClientOutcome in tests/src, a colon and details.
"""

import os
import sys
import time
from pathlib import Path

from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition

OUTCOMES = {
    KafkaError._AUTHENTICATION: "LoginRefused",
    KafkaError._SSL: "HandshakeFailed",
    KafkaError.TOPIC_AUTHORIZATION_FAILED: "NotAuthorized",
}


def outcome_of(error):
    """With TLS 1.3 the broker's alert arrives after the client's handshake, as an error of the transport."""
    return "HandshakeFailed" if "SSL alert number" in error.str() else OUTCOMES.get(error.code())


def settings_of(bootstrap, words):
    settings = dict(word.split("=", 1) for word in words)
    settings.update({"bootstrap.servers": bootstrap, "log_level": 0})
    if "token.file" in settings:
        token = Path(settings.pop("token.file")).read_text()
        # librdkafka does not read the token, so only the broker sees that one has expired.
        settings["oauth_cb"] = lambda _: (token, time.time() + 3600)
    elif settings.get("sasl.mechanism") == "OAUTHBEARER":
        settings["enable.sasl.oauthbearer.unsecure.jwt"] = True
        settings["sasl.oauthbearer.config"] = "principal=" + settings["sasl.username"]
    return settings


def write(settings, topic, value, seconds):
    """Returns the record's offset, or the errors. librdkafka itself never stops reconnecting."""
    errors, offsets = [], []
    producer = Producer(settings, error_cb=errors.append)

    def delivered(error, message):
        if error:
            errors.append(error)
        else:
            offsets.append(message.offset())

    producer.produce(topic, value, partition=0, on_delivery=delivered)
    deadline = time.monotonic() + seconds
    while not offsets and time.monotonic() < deadline:
        producer.poll(0.05)
        if any(map(outcome_of, errors)):
            break
    producer.purge()
    return (offsets[0] if offsets else None), errors


def read(settings, topic, offset, seconds):
    consumer = Consumer({**settings, "group.id": "unused", "enable.auto.commit": False})
    consumer.assign([TopicPartition(topic, 0, offset)])
    message = consumer.poll(seconds)
    assert message is not None and not message.error(), message and message.error()
    consumer.close()
    return message.value()


def main(bootstrap, topic, timeout_ms, *words):
    settings, seconds = settings_of(bootstrap, words), int(timeout_ms) / 1000
    value = os.urandom(70_000)
    offset, errors = write(settings, topic, value, seconds)
    if offset is not None:
        assert read(settings, topic, offset, seconds) == value
        return f"Accepted: offset {offset}"
    for error in errors:
        if outcome_of(error):
            return f"{outcome_of(error)}: {error.str()}"
    return f"NotConnected: {errors[:1]}"


print(main(*sys.argv[1:]))
