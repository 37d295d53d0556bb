"""kafka-python writes a record that takes several TLS records, and reads it.

usage: kafka_python_secured.py BOOTSTRAP TOPIC TIMEOUT_MS KEY=VALUE...

The settings have librdkafka's names. Prints how that ended, as a name of ClientOutcome in tests/src,
a colon and details.
"""

import base64
import json
import logging
import os
import sys
import time
from pathlib import Path

from kafka import KafkaConsumer, KafkaProducer, TopicPartition, errors
from kafka.net.sasl.oauth import AbstractTokenProvider
from kafka.net.transport import KafkaSSLTransport

NAMES = {
    "security.protocol": "security_protocol",
    "ssl.ca.location": "ssl_cafile",
    "ssl.certificate.location": "ssl_certfile",
    "ssl.key.location": "ssl_keyfile",
    "sasl.mechanism": "sasl_mechanism",
    "sasl.username": "sasl_plain_username",
    "sasl.password": "sasl_plain_password",
    "token.file": "token_file",
}
# Parts of the text of an exception.
REFUSALS = {
    "SaslAuthenticationFailed": "LoginRefused",
    "IllegalSaslState": "LoginRefused",
    "CERTIFICATE_VERIFY_FAILED": "HandshakeFailed",
    "_ALERT_": "HandshakeFailed",
}


def end(outcome, details):
    print(f"{outcome}: {details}", flush=True)
    # The client's thread would go on connecting.
    os._exit(0)


class EndAtRefusal(logging.Handler):
    """kafka-python only logs why a connection failed, and tries again."""

    def emit(self, record):
        for part, outcome in REFUSALS.items():
            if part in record.getMessage():
                end(outcome, record.getMessage())


def end_at_discarded_refusal(receive):
    """kafka-python discards a response that it reads together with the end of the connection.

    A broker closes the connection after it has refused a login, so whether the client logs that is a race.
    """

    def receive_and_check(transport):
        data, error = receive(transport)
        # The error code follows the size, the correlation id and, in flexible versions, one more byte.
        if error and errors.SaslAuthenticationFailedError.errno.to_bytes(2, "big") in data[8:11]:
            end("LoginRefused", f"discarded {data}")
        return data, error

    return receive_and_check


class UnsignedToken(AbstractTokenProvider):
    def __init__(self, user):
        self.user = user

    def token(self):
        now = int(time.time())
        parts = [{"alg": "none"}, {"sub": self.user, "iat": now - 60, "exp": now + 3600}]
        encoded = [base64.urlsafe_b64encode(json.dumps(part).encode()) for part in parts]
        return "".join(part.decode().rstrip("=") + "." for part in encoded)


class SignedToken(AbstractTokenProvider):
    def __init__(self, file):
        self.file = Path(file)

    def token(self):
        return self.file.read_text()


def main(bootstrap, topic, timeout_ms, *words):
    logging.getLogger("kafka").addHandler(EndAtRefusal())
    KafkaSSLTransport._sock_recv = end_at_discarded_refusal(KafkaSSLTransport._sock_recv)
    settings = {NAMES[key]: value for key, value in (word.split("=", 1) for word in words)}
    settings.update(bootstrap_servers=bootstrap, bootstrap_timeout_ms=int(timeout_ms))
    if "token_file" in settings:
        settings["sasl_oauth_token_provider"] = SignedToken(settings.pop("token_file"))
    elif settings.get("sasl_mechanism") == "OAUTHBEARER":
        settings["sasl_oauth_token_provider"] = UnsignedToken(settings["sasl_plain_username"])
    value = os.urandom(70_000)
    try:
        producer = KafkaProducer(max_block_ms=int(timeout_ms), **settings)
        offset = producer.send(topic, value, partition=0).get(int(timeout_ms) / 1000).offset
    except errors.TopicAuthorizationFailedError as error:
        end("NotAuthorized", error)
    except errors.KafkaTimeoutError as error:
        end("NotConnected", error)
    consumer = KafkaConsumer(consumer_timeout_ms=int(timeout_ms), **settings)
    consumer.assign([TopicPartition(topic, 0)])
    consumer.seek(TopicPartition(topic, 0), offset)
    assert next(consumer).value == value
    end("Accepted", f"offset {offset}")


main(*sys.argv[1:])
