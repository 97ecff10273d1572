"""Obeys the commands of ../driver.ts with RocketMQ's client for Python."""

import asyncio
import json
import math
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from rocketmq import (ClientConfiguration, ConsumeResult, Credentials, FilterExpression, Message, MessageListener, Producer,
                      PushConsumer, SimpleConsumer, TransactionChecker, TransactionResolution)
from rocketmq.grpc_protocol import FilterType
from rocketmq.v5.client.connection.rpc_client import RpcClient

INVISIBLE_S = 10
AWAIT_S = 5
# The default is 3 s. Tests run on busy machines.
REQUEST_S = 20
# After an error, for example when the broker is down.
PAUSE_S = 0.5

clients = {}
printing = threading.Lock()


def emit(line):
    with printing:
        print(json.dumps(line), flush=True)


def configuration(command):
    return ClientConfiguration(command["endpoints"], Credentials(), request_timeout=REQUEST_S)


def start(client):
    # If its route arrives very early, version 5.1.2 opens its telemetry stream in this thread, which fails without its event loop.
    asyncio.set_event_loop(RpcClient.get_channel_io_loop())
    client.startup()


class Checker(TransactionChecker):
    def __init__(self, client):
        self.client = client

    def check(self, message):
        emit({"client": self.client, "checked": message.message_id})
        is_commit = message.properties.get("outcome") == "commit"
        return TransactionResolution.COMMIT if is_commit else TransactionResolution.ROLLBACK


def produce(command):
    client = command["client"]
    producer = Producer(configuration(command), command["topics"], checker=Checker(client))
    start(producer)
    clients[client] = producer


def message_of(outgoing):
    message = Message()
    message.topic = outgoing["topic"]
    message.body = outgoing["body"].encode()
    if "tag" in outgoing:
        message.tag = outgoing["tag"]
    for key in outgoing.get("keys", []):
        message.keys = key
    for name, value in outgoing.get("properties", {}).items():
        message.add_property(name, value)
    if "group" in outgoing:
        message.message_group = outgoing["group"]
    if "delayMs" in outgoing:
        # This client takes whole seconds.
        message.delivery_timestamp = math.ceil(time.time() + outgoing["delayMs"] / 1000)
    return message


def send_one(producer, outgoing):
    try:
        message = message_of(outgoing)
        if "transaction" not in outgoing:
            receipt = producer.send(message)
            return {"messageId": receipt.message_id, "recallHandle": receipt.recall_handle}
        transaction = producer.begin_transaction()
        receipt = producer.send(message, transaction)
        if outgoing["transaction"] == "commit":
            transaction.commit()
        if outgoing["transaction"] == "rollback":
            transaction.rollback()
        return {"messageId": receipt.message_id}
    except Exception as error:
        return {"error": repr(error)}


def send(command):
    producer = clients[command["client"]]
    with ThreadPoolExecutor(command["concurrency"]) as senders:
        return {"sent": list(senders.map(lambda outgoing: send_one(producer, outgoing), command["messages"]))}


def recall(command):
    clients[command["client"]].recall_message(command["topic"], command["handle"])


def received(command, message):
    """Prints the message. Returns whether it is to be acknowledged."""
    fields = {
        "messageId": message.message_id,
        "body": message.body.decode(),
        "keys": sorted(message.keys),
        "properties": message.properties,
        "attempt": message.delivery_attempt,
    }
    if message.tag is not None:
        fields["tag"] = message.tag
    if message.message_group is not None:
        fields["group"] = message.message_group
    emit({"client": command["client"], "message": fields})
    return message.delivery_attempt > command["failures"]


class Listener(MessageListener):
    def __init__(self, command):
        self.command = command

    def consume(self, message):
        return ConsumeResult.SUCCESS if received(self.command, message) else ConsumeResult.FAILURE


class Loop:
    """Asks a simple consumer for messages until it is shut down."""

    def __init__(self, consumer, command):
        self.consumer = consumer
        self.command = command
        self.is_open = True
        self.thread = threading.Thread(target=self.run)
        self.thread.start()

    def run(self):
        while self.is_open:
            try:
                self.receive()
            except Exception as error:
                print(repr(error), file=sys.stderr)
                time.sleep(PAUSE_S)

    def receive(self):
        for message in self.consumer.receive(16, INVISIBLE_S):
            if received(self.command, message):
                self.consumer.ack(message)
            else:
                self.consumer.change_invisible_duration(message, 0)

    def shutdown(self):
        self.is_open = False
        self.thread.join()
        self.consumer.shutdown()


def consume(command):
    expression = FilterExpression(command["filter"], FilterType.SQL if command["sql"] else FilterType.TAG)
    subscription = {command["topic"]: expression}
    if command["kind"] == "push":
        consumer = PushConsumer(configuration(command), command["group"], Listener(command), subscription)
        start(consumer)
        clients[command["client"]] = consumer
    else:
        consumer = SimpleConsumer(configuration(command), command["group"], subscription, AWAIT_S)
        start(consumer)
        clients[command["client"]] = Loop(consumer, command)


def stop(command):
    clients.pop(command["client"]).shutdown()


ACTIONS = {"produce": produce, "send": send, "recall": recall, "consume": consume, "stop": stop}


def obey(command):
    try:
        emit({"id": command["id"], **(ACTIONS[command["do"]](command) or {})})
    except Exception as error:
        emit({"id": command["id"], "error": repr(error)})


for line in sys.stdin:
    threading.Thread(target=obey, args=[json.loads(line)], daemon=True).start()
