import type { PoppedMessage } from '../../../src/client/pop/popped-message.ts';
import type { SendResult } from '../../../src/client/types.ts';
import type { Io } from '../../../src/io/io.ts';
import { LedgerError } from '../../../src/protocol/errors.ts';
import type { Stage } from '../actors.ts';
import { Prng } from '../prng.ts';
import { clientOf, ensureTopic, finishing, type Retained, sleep, type Workload } from './workload.ts';

const TOPIC = 'repeated';
const GROUP = 'repeaters';
const QUEUES = 2;

/**
 * A refusal means that nothing was done, also when the client has repeated the request after a lost answer. So a popped
 * message whose ack() was refused with RECEIPT_EXPIRED must be delivered again.
 */
class RepeatReferee {
  readonly stored = new Map<string, SendResult>();
  /** Number of acknowledgements without an outcome yet, by message id. Those of a client that died stay here. */
  readonly #unanswered = new Map<string, number>();
  /** Messages whose acknowledgement was confirmed, or ended with an unknown outcome. */
  readonly #done = new Set<string>();
  readonly #refused = new Set<string>();

  async acknowledge(popped: PoppedMessage): Promise<void> {
    const { msgId } = popped.message;
    this.#count(msgId, 1);
    try {
      await popped.ack();
      this.#done.add(msgId);
    } catch (error) {
      if (!(error instanceof LedgerError)) throw error;
      (error.code === 'RECEIPT_EXPIRED' ? this.#refused : this.#done).add(msgId);
    }
    this.#count(msgId, -1);
  }

  #count(msgId: string, change: number): void {
    this.#unanswered.set(msgId, (this.#unanswered.get(msgId) ?? 0) + change);
  }

  unfinished(retained: Retained): string | null {
    for (const [msgId, { brokerName, topic, queueId, offset }] of this.stored) {
      if (this.#done.has(msgId) || !retained({ brokerName, topic, queueId, offset: offset ?? 0 }, GROUP))
        this.stored.delete(msgId);
      else if ((this.#unanswered.get(msgId) ?? 0) === 0)
        return this.#refused.has(msgId)
          ? `the acknowledgement of ${msgId} was refused, and it did not come again`
          : `${msgId} was not popped`;
    }
    return null;
  }
}

async function produce(io: Io, stage: Stage, referee: RepeatReferee): Promise<void> {
  const prng = new Prng(io.random.u32());
  const client = clientOf(io, stage);
  await ensureTopic(io, client, TOPIC, QUEUES);
  const producer = client.producer();
  while (stage.open) {
    producer
      .send({ topic: TOPIC, body: 'x' })
      .then((result) => referee.stored.set(result.msgId, result))
      .catch(() => {})
      .finally(stage.begin());
    await sleep(io, prng.exponential(20));
  }
}

async function consume(io: Io, stage: Stage, referee: RepeatReferee): Promise<void> {
  const client = clientOf(io, stage);
  await ensureTopic(io, client, TOPIC, QUEUES);
  const consumer = client.popConsumer({
    group: GROUP,
    topic: TOPIC,
    consumeFromWhere: 'first',
    invisibleMs: 2_000,
    maxAttempts: 1_000,
    waitMs: 500,
  });
  for (;;) {
    try {
      await Promise.all((await consumer.pop(4)).map((popped) => referee.acknowledge(popped)));
    } catch (error) {
      if (!(error instanceof LedgerError)) throw error;
      await sleep(io, 100);
    }
  }
}

export function makeRepeats(): Workload {
  const referee = new RepeatReferee();
  return {
    actors: [produce, consume, consume].map((act) => (io: Io, stage: Stage) => act(io, stage, referee)),
    ...finishing(referee),
  };
}
