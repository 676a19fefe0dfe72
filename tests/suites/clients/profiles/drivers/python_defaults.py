"""Prints the effective settings of the clients for Python. Each function imports its own library."""

import ctypes
import inspect
import json
import math
import os
import sys
from pathlib import Path


def show(version, producer, idempotent, consumer):
    print(json.dumps({"version": version, "producer": producer, "idempotent": idempotent, "consumer": consumer}), flush=True)
    # Nothing was sent, so the clients need not be closed.
    os._exit(0)


def plain(value):
    """The value as JSON can hold it. A class or an object becomes the name of the class."""
    if value == math.inf:
        return "inf"
    if value is None or isinstance(value, int | float | str):
        return value
    if isinstance(value, list | tuple | set):
        return ",".join(str(plain(item)) for item in value)
    return getattr(value, "__name__", type(value).__name__)


def of_kafka_python(brokers):
    import kafka

    def values(kind, **settings):
        client = kind(bootstrap_servers=brokers, **settings)
        return {name: plain(value) for name, value in client.config.items()}

    idempotence = {"enable_idempotence": True} if "enable_idempotence" in kafka.KafkaProducer.DEFAULT_CONFIG else {}
    producers = values(kafka.KafkaProducer), values(kafka.KafkaProducer, **idempotence)
    show(kafka.__version__, *producers, values(kafka.KafkaConsumer, group_id="billing"))


def of_aiokafka(brokers):
    import aiokafka

    def values(kind, **settings):
        """A client has no table of its settings. So this takes its arguments, as they are when its constructor returns."""
        frames = []

        def observe(frame, event, _):
            if event == "return" and frame.f_code is kind.__init__.__code__:
                frames.append(dict(frame.f_locals))

        sys.setprofile(observe)
        client = kind(bootstrap_servers=brokers, **settings)
        sys.setprofile(None)
        alive.append(client)
        return {name: plain(frames[0][name]) for name in inspect.signature(kind).parameters}

    alive = []
    producers = values(aiokafka.AIOKafkaProducer), values(aiokafka.AIOKafkaProducer, enable_idempotence=True)
    show(aiokafka.__version__, *producers, values(aiokafka.AIOKafkaConsumer, group_id="billing"))


# A dump has only the first name of each property.
ALIASES = ["max.in.flight", "retries", "linger.ms", "compression.type", "max.partition.fetch.bytes", "acks", "delivery.timeout.ms"]


def of_librdkafka():
    """confluent-kafka does not reveal its settings, so this calls the librdkafka that it contains."""
    import confluent_kafka

    (path,) = Path(confluent_kafka.__file__).parents[1].glob("confluent_kafka.libs/librdkafka*")
    library = ctypes.CDLL(path)

    def call(name, *arguments, returns=ctypes.c_void_p):
        function = getattr(library, f"rd_kafka_{name}")
        function.restype = returns
        result = function(*arguments)
        return ctypes.c_void_p(result) if returns is ctypes.c_void_p else result

    def dump(name, conf):
        count = ctypes.c_size_t()
        words = call(name, conf, ctypes.byref(count), returns=ctypes.POINTER(ctypes.c_char_p))[: count.value]
        return {key.decode(): value.decode() for key, value in zip(words[::2], words[1::2], strict=True)}

    def values(kind, settings):
        text = ctypes.create_string_buffer(512)
        size = ctypes.c_size_t(len(text))
        conf = call("conf_new")
        call("conf_set_default_topic_conf", conf, call("topic_conf_new"))
        for key, value in settings.items():
            assert call("conf_set", conf, key.encode(), value.encode(), text, size, returns=ctypes.c_int) == 0, text.value
        client = call("new", kind, conf, text, size)
        assert client, text.value

        conf = call("conf", client)
        found = dump("topic_conf_dump", call("conf_get_default_topic_conf", conf)) | dump("conf_dump", conf)
        for alias in ALIASES:
            assert call("conf_get", conf, alias.encode(), text, ctypes.byref(ctypes.c_size_t(len(text))), returns=ctypes.c_int) == 0
            found[alias] = text.value.decode()
        return {name: typed(value) for name, value in found.items() if not value.startswith("0x")}

    producer, consumer = 0, 1
    producers = values(producer, {}), values(producer, {"enable.idempotence": "true"})
    show(confluent_kafka.libversion()[0], *producers, values(consumer, {"group.id": "billing"}))


def typed(text):
    try:
        return json.loads(text)
    except ValueError:
        return text
