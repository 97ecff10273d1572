import type { PullConsumer } from '../../../src/client/consuming/pull-consumer.ts';
import type { LedgerClient } from '../../../src/client/ledger-client.ts';
import type { ReceivedMessage } from '../../../src/client/messages/message.ts';
import type { MessageQueue } from '../../../src/client/messages/message-queue.ts';
import type { Producer } from '../../../src/client/producing/producer.ts';
import type { Io } from '../../../src/io/io.ts';
import { LedgerError } from '../../../src/protocol/errors.ts';
import type { Stage } from '../actors.ts';
import { Violation } from '../checkers/violation.ts';
import { decodeBody, encodeBody } from '../message-body.ts';
import { Prng } from '../prng.ts';
import { firstOffset } from '../shift.ts';
import { clientOf, ensureTopic, sleep, type Workload } from './workload.ts';

const TOPIC = 'delayed';
const QUEUES = 2;
/** Delays of levels 1 and 2. */
const LEVEL_MS = [1_000, 5_000] as const;
const MAX_DELAY_MS = 6_000;
/** Delay of a few messages. It is so long that retention moves the start of the log past them while they wait. */
const LONG_DELAY_MS = 15_000;

/**
 * Delayed delivery: no message is delivered early by the group's log time, twice, or after a confirmed cancellation,
 * and none is lost. Only a call of runJobNow() allows an early delivery.
 * Log time never goes back in the log. So a message is due no earlier than its delay after the log time of any entry of
 * its group that was read before the send. (A leader's clock gives no such bound: the next leader continues from the
 * log time of the last entry.)
 */
class DelayReferee {
  /** Acknowledged messages that were not read yet: their broker group, by body. */
  readonly waiting = new Map<string, string>();
  /** Place where each message was read, by body. */
  readonly seen = new Map<string, string>();
  /** Delay of each message, and the log times that were known before it was sent. */
  readonly sends = new Map<string, { readonly logTimes: ReadonlyMap<string, number>; readonly delayMs: number }>();
  /** Highest offset that the reader has reached, by queue. */
  readonly readTo = new Map<string, number>();
  /** Number of calls of skipped(). A message may be deleted before its sender gets the acknowledgement. */
  skips = 0;
  readonly cancelled = new Set<string>();
  /** Newest log time of an entry that was read, by group. */
  readonly logTimes = new Map<string, number>();

  read(message: ReceivedMessage): void {
    const { producer, n } = decodeBody(message.body);
    const body = `${producer}:${n}`;
    const { brokerName, queueId } = message.queue;
    const place = `${brokerName}/${queueId}@${message.offset}`;
    const before = this.seen.get(body);
    if (before !== undefined && before !== place)
      throw new Violation('delivered twice', `${body} at ${before} and at ${place}`);
    this.seen.set(body, place);
    this.waiting.delete(body);
    if (this.cancelled.has(body)) throw new Violation('delivered though cancelled', `${body} at ${place}`);
    const sent = this.sends.get(body);
    const earliestMs = (sent?.logTimes.get(brokerName) ?? 0) + (sent?.delayMs ?? 0);
    if (message.storeTimeMs < earliestMs)
      throw new Violation('early', `${body} at ${place}: at ${message.storeTimeMs}, not due before ${earliestMs}`);
    this.logTimes.set(brokerName, Math.max(message.storeTimeMs, this.logTimes.get(brokerName) ?? 0));
  }

  wasCancelled(body: string): void {
    const place = this.seen.get(body);
    if (place !== undefined) throw new Violation('delivered though cancelled', `${body} at ${place}`);
    this.cancelled.add(body);
    this.waiting.delete(body);
  }

  /** Retention has deleted unread messages of this broker group. Messages that are waiting there may be among them. */
  skipped(brokerName: string): void {
    this.skips++;
    for (const [body, group] of this.waiting) if (group === brokerName) this.waiting.delete(body);
  }

  unfinished(): string | null {
    for (const [body, brokerName] of this.waiting)
      return `${body} was stored at ${brokerName}, and is delivered nowhere`;
    return null;
  }
}

async function produce(io: Io, stage: Stage, referee: DelayReferee): Promise<void> {
  const prng = new Prng(io.random.u32());
  const client = clientOf(io, stage);
  await ensureTopic(io, client, TOPIC, QUEUES);
  const producer = client.producer();
  const life = stage.nextProducer();
  const meanMs = 30 + prng.exponential(200);
  for (let number = 0; stage.open;) {
    for (let burst = prng.pick([1, 1, 1, 20]); burst > 0; burst--)
      send({ io, stage, referee, prng, client, producer }, life, number++);
    await sleep(io, prng.exponential(meanMs));
  }
}

interface Sender {
  readonly io: Io;
  readonly stage: Stage;
  readonly referee: DelayReferee;
  readonly prng: Prng;
  readonly client: LedgerClient;
  readonly producer: Producer;
}

function send(sender: Sender, life: number, number: number): void {
  const { stage, referee, prng, client, producer } = sender;
  const body = `${life}:${number}`;
  stage.referee.fabricated.sent(life, number);
  const level = prng.pick([0, 0, 1, 2]);
  const delayMs =
    level > 0 ? (LEVEL_MS[level - 1] as number) : prng.between(1, prng.chance(0.1) ? LONG_DELAY_MS : MAX_DELAY_MS);
  const settled = stage.begin();
  const { skips } = referee;
  const cancels = prng.chance(0.1);
  referee.sends.set(body, { logTimes: new Map(referee.logTimes), delayMs });
  producer
    .send({
      topic: TOPIC,
      body: encodeBody(life, 0, number, prng.between(0, 300)),
      ...(level > 0 ? { delayTimeLevel: level } : { delayMs }),
    })
    .then(async ({ msgId, brokerName }) => {
      const owe = (): void => {
        if (!referee.seen.has(body) && referee.skips === skips) referee.waiting.set(body, brokerName);
      };
      if (!cancels) owe();
      const run = async (): Promise<void> => {
        // At once, to meet a cancellation; at any time, to meet a relocation; or just before it is due.
        await sleep(sender.io, prng.pick([0, prng.between(0, delayMs), Math.max(0, delayMs - prng.between(0, 30))]));
        if (await runEarly(sender, body, msgId)) owe();
      };
      await Promise.all([cancels && cancel(client, referee, body, msgId), prng.chance(cancels ? 0.5 : 0.1) && run()]);
    })
    .catch((error: unknown) => {
      if (!(error instanceof LedgerError)) throw error;
    })
    .finally(settled);
}

/** Cancels a message. Without a confirmation it may still be delivered. */
async function cancel(client: LedgerClient, referee: DelayReferee, body: string, msgId: string): Promise<void> {
  await client.admin().cancelDelayed(msgId, TOPIC);
  referee.wasCancelled(body);
}

async function runEarly({ stage, referee, client }: Sender, body: string, msgId: string): Promise<boolean> {
  if (!stage.open) return false;
  referee.sends.delete(body);
  return client.admin().runJobNow('any', TOPIC, msgId);
}

/** A pull must return every retained message before the offset at which the reader is to continue. */
async function expectNoHole(
  puller: PullConsumer,
  queue: MessageQueue,
  from: number,
  offsets: readonly number[],
  to: number,
): Promise<void> {
  const given = new Set(offsets);
  for (let offset = from; offset < to; offset++) {
    if (given.has(offset)) continue;
    // Retention may have deleted it since the pull.
    if ((await puller.range(queue)).minOffset > offset) return;
    throw new Violation('lost', `${queue.brokerName}/${queue.queueId}@${offset} is retained, and was passed over`);
  }
}

/** Reads all queues, sometimes again from their beginning: each message must still be at the same place. */
async function read(io: Io, stage: Stage, referee: DelayReferee): Promise<void> {
  const client = clientOf(io, stage);
  await ensureTopic(io, client, TOPIC, QUEUES);
  const puller = client.pullConsumer();
  const prng = new Prng(io.random.u32());
  const next = new Map<string, number>();
  const keyOf = ({ brokerName, queueId }: MessageQueue): string => `${brokerName}/${queueId}`;
  for (;;) {
    try {
      for (const queue of await puller.queues(TOPIC)) {
        const from = next.get(keyOf(queue)) ?? 0;
        const { minOffset } = await puller.range(queue);
        const readTo = referee.readTo.get(keyOf(queue)) ?? firstOffset();
        const {
          messages,
          nextOffset,
          minOffset: first,
        } = await puller.pull(queue, Math.max(from, minOffset), { maxMessages: 256 });
        if (first > readTo) referee.skipped(queue.brokerName);
        referee.readTo.set(keyOf(queue), Math.max(readTo, nextOffset));
        for (const message of messages) referee.read(message);
        const offsets = messages.map(({ offset }) => offset);
        await expectNoHole(puller, queue, Math.max(from, minOffset), offsets, nextOffset);
        next.set(keyOf(queue), messages.length === 0 && prng.chance(0.1) ? 0 : nextOffset);
      }
    } catch (error) {
      if (!(error instanceof LedgerError)) throw error;
    }
    await sleep(io, 100);
  }
}

export function makeDelay(prng: Prng): Workload {
  const referee = new DelayReferee();
  const producers = Array.from(
    { length: prng.between(1, 2) },
    () => (io: Io, stage: Stage) => produce(io, stage, referee),
  );
  return {
    actors: [(io, stage) => read(io, stage, referee), ...producers],
    unfinished: () => referee.unfinished(),
    judge: () => {
      const left = referee.unfinished();
      if (left !== null) throw new Violation('lost', left);
    },
  };
}
