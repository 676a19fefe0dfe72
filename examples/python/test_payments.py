"""What becomes of payments when their leader crashes."""
import time

import pytest
from confluent_kafka import Consumer, Producer


def pay_during_a_crash(kafka, history, acks):
    producer = Producer({"bootstrap.servers": kafka.addresses, "acks": acks})

    def delivered(error, record):
        assert not error
        history.acknowledged(record.topic(), record.partition(), record.offset(), record.value())

    def pay(numbers):
        for number in numbers:
            producer.produce("payments", f"payment {number}", on_delivery=delivered)
        assert producer.flush(30) == 0

    pay(range(10))
    leader = kafka.leader("payments", 0)
    # The followers lag behind when their leader crashes.
    kafka.fault({"do": "delay", "from": f"broker({leader})", "to": "brokers", "by": "1s"})
    pay(range(10, 20))
    kafka.crash(leader)
    pay(range(20, 50))
    kafka.start(leader)
    book(kafka, history.of_group("ledger"), last=b"payment 49")


def book(kafka, history, last):
    consumer = Consumer({"bootstrap.servers": kafka.addresses, "group.id": "ledger", "auto.offset.reset": "earliest"})
    consumer.subscribe(["payments"])
    deadline, value = time.monotonic() + 30, None
    while value != last and time.monotonic() < deadline:
        if (payment := consumer.poll(1)) is not None and not payment.error():
            value = payment.value()
            history.processed(payment.topic(), payment.partition(), payment.offset(), value)
    consumer.close()


def test_acks_1_loses_payments(kafka, history):
    pay_during_a_crash(kafka, history, acks=1)
    with pytest.raises(AssertionError, match=r"Kafka lost \d+ acknowledged"):
        history.assert_no_loss()


def test_acks_all_loses_none(kafka, history):
    pay_during_a_crash(kafka, history, acks="all")
    history.assert_no_loss()


def test_an_aborted_payment_is_neither_lost_nor_booked(kafka, history):
    producer = Producer({"bootstrap.servers": kafka.addresses, "transactional.id": "till"})
    producer.init_transactions()

    def pay(*payments):
        producer.begin_transaction()
        history.transaction_began()
        for payment in payments:
            producer.produce("payments", payment, on_delivery=lambda _, record: history.acknowledged(
                record.topic(), record.partition(), record.offset(), record.value()))
        producer.flush()

    pay("cancelled", "tried again")
    producer.abort_transaction()
    history.transaction_aborted()
    pay("tried again")
    producer.commit_transaction()
    history.transaction_committed()
    book(kafka, history.of_group("ledger"), last=b"tried again")
    history.expect("lost=0,duplicated=0,reprocessed=0")
    history.of_group("careless").processed("payments", 0, 0, "cancelled")
    with pytest.raises(AssertionError, match="aborted-read"):
        history.expect("lost=0")


def test_a_fault_that_never_fires_fails_the_test(kafka):
    kafka.fault({"when": "acked(payment) >= 10", "do": "crash", "target": "broker(1)"})
    with pytest.raises(AssertionError, match="never fired"):
        kafka.close()
