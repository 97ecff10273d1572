"""
Obeys the commands of ../commands.ts with RocketMQ's classic client for C++, through its package for Python.
That package has no transactions, SQL92, TLS or limit of retries, and does not tell a message's broker group.
"""

import collections
import json
import os
import sys
import threading
import time

from rocketmq.client import Message, MessageModel, Producer, PushConsumer, RecvMessage
from rocketmq.ffi import dll

# The default is 3 s. Tests run on busy machines.
SEND_MS = 20_000
HANDLERS = 20
CONSUME_SUCCESS, RECONSUME_LATER = 0, 1

clients = {}
printing = threading.Lock()
# The library prints to the standard output, too.
answers = os.fdopen(os.dup(1), "w")
os.dup2(2, 1)


def emit(line):
    with printing:
        print(json.dumps(line), file=answers, flush=True)


def start(client, set_instance_name, command):
    """With a name of its own, each client has its own connections, as in a process of its own."""
    set_instance_name(client._handle, f"{command['client']}-{command['id']}".encode())
    client.set_namesrv_addr(command["nameServer"])
    if "login" in command:
        client.set_session_credentials(command["login"]["user"], command["login"]["password"], "ALIYUN")
    client.start()
    clients[command["client"]] = client


def produce(command):
    start(Producer(command["client"], timeout=SEND_MS), dll.SetProducerInstanceName, command)


def message_of(outgoing):
    message = Message(outgoing["topic"])
    message.set_body(outgoing["body"])
    if "tag" in outgoing:
        message.set_tags(outgoing["tag"])
    if "keys" in outgoing:
        message.set_keys(" ".join(outgoing["keys"]))
    return message


def result_of(work):
    try:
        sent = work()
        return {} if sent is None else {"messageId": sent.msg_id}
    except Exception as error:
        return {"error": repr(error)}


def send(command):
    producer, messages = clients[command["client"]], command["messages"]
    if command["how"] == "batch":
        return [result_of(lambda: producer.send_batch([message_of(each) for each in messages]))]
    way = {
        "sync": lambda each: producer.send_sync(message_of(each)),
        "oneway": lambda each: producer.send_oneway(message_of(each)),
        "selector": lambda each: producer.send_orderly(message_of(each), each["selector"]),
    }[command["how"]]
    return [result_of(lambda: way(each)) for each in messages]


def consume(command):
    deliveries = collections.Counter()

    def handle(_consumer, pointer):
        message, start_ms = RecvMessage(pointer), time.time() * 1000
        time.sleep(command.get("handleMs", 0) / 1000)
        texts = {name: getattr(message, name).decode() for name in ("body", "keys")}
        place = {"messageId": message.id, "topic": message.topic, "queue": f"/{message.queue_id}", "retries": message.reconsume_times}
        times = {"startMs": start_ms, "endMs": time.time() * 1000}
        emit({"client": command["client"], "message": {**texts, **place, **times, "tag": message.tags.decode(), "properties": {}}})
        deliveries[message.body] += 1
        return CONSUME_SUCCESS if deliveries[message.body] > command.get("failures", 0) else RECONSUME_LATER

    model = MessageModel.BROADCASTING if command["kind"] == "broadcasting" else MessageModel.CLUSTERING
    consumer = PushConsumer(command["group"], orderly=command["kind"] == "orderly", message_model=model)
    consumer.set_thread_count(HANDLERS)
    # subscribe() lets the exception of a failed handler escape into C, which leaves the result undefined.
    dll.Subscribe(consumer._handle, command["topic"].encode(), command["filter"].encode())
    consumer._register_callback(handle)
    start(consumer, dll.SetPushConsumerInstanceName, command)


stopped = []


def stop(command):
    # The library's threads may still use a client after its shutdown, so it is never freed.
    stopped.append(clients.pop(command["client"]))
    stopped[-1].shutdown()


def obey(command):
    try:
        sent = {"produce": produce, "send": send, "consume": consume, "stop": stop}[command["do"]](command)
        emit({"id": command["id"], "sent": sent or []})
    except Exception as error:
        emit({"id": command["id"], "error": repr(error)})


for line in sys.stdin:
    threading.Thread(target=obey, args=(json.loads(line),), daemon=True).start()
os._exit(0)
