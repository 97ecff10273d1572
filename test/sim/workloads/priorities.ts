import type { PoppedMessage } from '../../../src/client/pop/popped-message.ts';
import type { Io } from '../../../src/io/io.ts';
import { LedgerError } from '../../../src/protocol/errors.ts';
import type { Stage } from '../actors.ts';
import { PriorityOrder, type Ranked } from '../checkers/priorities.ts';
import { Violation } from '../checkers/violation.ts';
import { Prng } from '../prng.ts';
import { clientOf, finishing, insist, type Retained, sleep, type Workload } from './workload.ts';

const TOPIC = 'ranked';
const PRIORITIES = 4;
/** A pop that has waited for a leader may have been executed more than once, and the first answer returned. */
const SLOW_POP_MS = 200;

/**
 * Each life of the consumer reads all messages with a group of its own: the pops of a dead one may still take messages.
 */
class PriorityReferee {
  order = new PriorityOrder<string>();
  lives = 0;
  readonly #stored: Ranked[] = [];
  #events = 0;

  now(): number {
    return ++this.#events;
  }

  stored(message: Ranked, sentAt: number): void {
    this.#stored.push(message);
    this.order.stored(message, sentAt, this.now());
  }

  /** @returns the name of its group */
  newConsumer(): string {
    this.order = new PriorityOrder();
    for (const message of this.#stored) this.order.returned(message, this.now());
    return `ranked-${++this.lives}`;
  }

  unfinished(retained: Retained): string | null {
    const left = this.#stored.find((message) => !this.order.has(message) && retained({ ...message, topic: TOPIC }));
    return left === undefined
      ? null
      : `the message of priority ${left.queueId} at ${left.brokerName}@${left.offset} was never delivered`;
  }
}

async function produce(io: Io, stage: Stage, referee: PriorityReferee): Promise<void> {
  const prng = new Prng(io.random.u32());
  const client = clientOf(io, stage);
  await insist(io, () => client.admin().createTopic(TOPIC, { priorities: PRIORITIES }));
  const producer = client.producer();
  while (stage.open) {
    for (let burst = prng.pick([1, 4, 12]); burst > 0; burst--) {
      const priority = prng.between(0, PRIORITIES - 1);
      const sentAt = referee.now();
      const stored = ({
        brokerName,
        queueId,
        offset,
      }: {
        brokerName: string;
        queueId: number;
        offset: number | null;
      }): void => {
        if (queueId !== priority)
          throw new Violation('priority order', `a message of priority ${priority} is in queue ${queueId}`);
        if (offset !== null) referee.stored({ brokerName, queueId, offset }, sentAt);
      };
      void producer
        .send({ topic: TOPIC, body: 'x', priority })
        .then(stored, () => {})
        .finally(stage.begin());
    }
    await sleep(io, prng.exponential(600));
  }
}

async function consume(io: Io, stage: Stage, referee: PriorityReferee): Promise<void> {
  const prng = new Prng(io.random.u32());
  const group = referee.newConsumer();
  const { order } = referee;
  // Pops pass over a queue while it is repaired, and a client cannot see when that is.
  const mayPassOver = stage.faults.has('rot');
  const consumer = clientOf(io, stage).popConsumer({
    group,
    topic: TOPIC,
    consumeFromWhere: 'first',
    invisibleMs: 2_000,
    maxAttempts: 0xffff,
  });
  const settle = async (message: PoppedMessage): Promise<void> => {
    if (!stage.open || prng.chance(0.7)) return message.ack();
    await (prng.chance(0.5) ? message.giveBack() : message.changeInvisibleTime(0));
    order.returned(message, referee.now());
  };
  for (;;) {
    try {
      const [askedAt, askedMs] = [referee.now(), io.clock.monotonicMs()];
      const popped = await consumer.pop(stage.open ? prng.pick([1, 1, 3]) : 32, 0);
      if (io.clock.monotonicMs() - askedMs > SLOW_POP_MS) order.doubt(referee.now());
      for (const message of popped) {
        const fault = order.delivered(message, askedAt, `${message.queueId}@${message.offset}`);
        if (fault !== null && !mayPassOver) throw new Violation('priority order', `${fault.text}: ${fault.note}`);
      }
      for (const message of popped) await settle(message);
      if (stage.open || popped.length === 0) await sleep(io, prng.exponential(100));
    } catch (error) {
      if (!(error instanceof LedgerError)) throw error;
      await sleep(io, 200);
      order.doubt(referee.now());
    }
  }
}

export function makePriorities(): Workload {
  const referee = new PriorityReferee();
  return { actors: [produce, consume].map((actor) => (io, stage) => actor(io, stage, referee)), ...finishing(referee) };
}
