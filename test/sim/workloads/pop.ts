import type { GroupDetails } from '../../../src/client/admin/partial-lists.ts';
import type { PoppedMessage } from '../../../src/client/pop/popped-message.ts';
import type { SendResult } from '../../../src/client/types.ts';
import type { Io } from '../../../src/io/io.ts';
import { LedgerError } from '../../../src/protocol/errors.ts';
import type { Stage } from '../actors.ts';
import { Violation } from '../checkers/violation.ts';
import { Prng } from '../prng.ts';
import { plainOffset } from '../shift.ts';
import { clientOf, ensureTopic, finishing, insist, type Retained, sleep, type Workload } from './workload.ts';

const TOPIC = 'popped';
const GROUP = 'poppers';
const QUEUES = 3;
const MAX_INVISIBLE_MS = 3_000;

/**
 * Checks pop consumption: a message whose acknowledgement was confirmed is never delivered again and is no part of the
 * backlog, and each stored message is acknowledged at some time.
 */
class PopReferee {
  readonly stored = new Map<string, SendResult>();
  /** Sequence number of each confirmed acknowledgement, by message id. */
  readonly order = new Map<string, number>();
  /** Messages whose acknowledgement was attempted. If the response was lost, they are done or delivered again. */
  readonly tried = new Set<string>();

  /** Offsets of the confirmed acknowledgements, by broker group and queue. */
  readonly #acked = new Map<string, Set<number>>();

  acked({ msgId, brokerName, queueId, offset }: PoppedMessage): void {
    this.order.set(msgId, this.order.size);
    const key = `${brokerName}/${queueId}`;
    this.#acked.set(key, (this.#acked.get(key) ?? new Set<number>()).add(offset));
  }

  /** Call it before the request. @returns the check of its answer */
  describing(): (parts: GroupDetails['parts']) => void {
    const counts = new Map([...this.#acked].map(([key, { size }]) => [key, size]));
    return (parts) => {
      for (const { brokerName, queues, pop } of parts) {
        for (const { queueId, maxOffset, lag } of queues) {
          const acked = counts.get(`${brokerName}/${queueId}`) ?? 0;
          if (lag > plainOffset(maxOffset) - acked)
            throw new Violation(
              'wrong backlog',
              `${brokerName}/${queueId} has a lag of ${lag}, but ${acked} of ${maxOffset} are acknowledged`,
            );
        }
        if (pop?.topics.some(({ waiting }) => waiting < 0))
          throw new Violation('wrong backlog', `${brokerName} counts more invisible messages than its lag`);
      }
    };
  }

  /**
   * @param ackedBefore number of acknowledgements when the pop was sent: later ones may concern messages in its late
   * response
   */
  given(popped: PoppedMessage, ackedBefore: number): void {
    const { msgId } = popped.message;
    if ((this.order.get(msgId) ?? Number.POSITIVE_INFINITY) < ackedBefore)
      throw new Violation('popped again', `${msgId} was acknowledged, and given again`);
  }

  unfinished(retained: Retained): string | null {
    for (const [msgId, { brokerName, topic, queueId, offset }] of this.stored) {
      if (this.tried.has(msgId) || !retained({ brokerName, topic, queueId, offset: offset ?? 0 }, GROUP))
        this.stored.delete(msgId);
      else
        return `${msgId} was stored at ${brokerName}/${topic}/${queueId}@${offset}, and no pop consumer has acknowledged it`;
    }
    return null;
  }
}

async function produce(io: Io, stage: Stage, referee: PopReferee): Promise<void> {
  const prng = new Prng(io.random.u32());
  const client = clientOf(io, stage);
  await ensureTopic(io, client, TOPIC, QUEUES);
  const producer = client.producer();
  const meanMs = 30 + prng.exponential(150);
  while (stage.open) {
    const settled = stage.begin();
    for (let burst = prng.pick([1, 1, 5]); burst > 1; burst--)
      void producer.send({ topic: TOPIC, body: 'x' }).catch(() => {});
    producer
      .send({ topic: TOPIC, body: 'x' })
      .then((result) => referee.stored.set(result.msgId, result))
      .catch(() => {})
      .finally(settled);
    await sleep(io, prng.exponential(meanMs));
  }
}

async function consume(io: Io, stage: Stage, referee: PopReferee): Promise<void> {
  const prng = new Prng(io.random.u32());
  const client = clientOf(io, stage);
  await ensureTopic(io, client, TOPIC, QUEUES);
  const consumer = client.popConsumer({
    group: GROUP,
    topic: TOPIC,
    consumeFromWhere: 'first',
    invisibleMs: prng.between(200, MAX_INVISIBLE_MS),
    maxAttempts: 1_000,
    waitMs: 500,
  });
  const failing = prng.chance(0.3) ? 0.3 : 0;
  for (;;) {
    try {
      const ackedBefore = referee.order.size;
      const popped = await consumer.pop(prng.pick([1, 4, 32]));
      for (const one of popped) referee.given(one, ackedBefore);
      // Sometimes takes longer than a message stays invisible to other consumers. Messages that end together are
      // acknowledged as ranges.
      const work = (): Promise<void> => sleep(io, prng.exponential(stage.open ? 100 : 5));
      const together = prng.chance(0.5) ? work() : null;
      await Promise.all(
        popped.map((one) =>
          (together ?? work()).then(() => settle(referee, prng, one, stage.open && prng.chance(failing))),
        ),
      );
    } catch (error) {
      if (!(error instanceof LedgerError)) throw error;
      await sleep(io, 100);
    }
  }
}

/** Consumes with a handler, as most programs do: the client pops, renews and acknowledges by itself. */
async function consumeByHandler(io: Io, stage: Stage, referee: PopReferee): Promise<void> {
  const prng = new Prng(io.random.u32());
  const client = clientOf(io, stage);
  await ensureTopic(io, client, TOPIC, QUEUES);
  const failing = prng.chance(0.3) ? 0.3 : 0;
  const consumer = client.popConsumer({
    group: GROUP,
    topic: TOPIC,
    consumeFromWhere: 'first',
    invisibleMs: prng.between(200, MAX_INVISIBLE_MS),
    maxAttempts: 1_000,
    retryBackoffCapMs: 1_000,
    onError: () => {},
    handler: async ({ message }) => {
      await sleep(io, prng.exponential(stage.open ? 100 : 5));
      if (stage.open && prng.chance(failing)) throw new Error('the handler fails');
      // Acknowledged after the handler returns, or delivered again.
      referee.tried.add(message.msgId);
    },
  });
  await insist(io, () => consumer.start());
  await new Promise<void>(() => {});
}

async function settle(referee: PopReferee, prng: Prng, one: PoppedMessage, fails: boolean): Promise<void> {
  try {
    if (prng.chance(0.1)) await one.changeInvisibleTime(prng.between(0, MAX_INVISIBLE_MS));
    if (fails) {
      if (one.attempts % 2 === 0) await one.giveBack();
      return;
    }
    referee.tried.add(one.message.msgId);
    await one.ack();
    referee.acked(one);
  } catch (error) {
    // The request was too late or got no response: the message may be delivered again.
    if (!(error instanceof LedgerError)) throw error;
  }
}

async function watchBacklog(io: Io, stage: Stage, referee: PopReferee): Promise<void> {
  const admin = clientOf(io, stage).admin();
  for (;;) {
    await sleep(io, 1_000);
    const check = referee.describing();
    try {
      check((await admin.inspectGroup(GROUP)).parts);
    } catch (error) {
      if (!(error instanceof LedgerError)) throw error;
    }
  }
}

export function makePop(prng: Prng): Workload {
  const referee = new PopReferee();
  const consumers = Array.from({ length: prng.between(1, 4) }, (_, i) => (io: Io, stage: Stage) => {
    return (i % 2 === 0 ? consume : consumeByHandler)(io, stage, referee);
  });
  return {
    actors: [(io, stage) => produce(io, stage, referee), ...consumers, (io, stage) => watchBacklog(io, stage, referee)],
    ...finishing(referee),
  };
}
