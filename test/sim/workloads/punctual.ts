import type { ReceivedMessage } from '../../../src/client/messages/message.ts';
import type { Io } from '../../../src/io/io.ts';
import { LedgerError } from '../../../src/protocol/errors.ts';
import type { LeaderTime, Stage } from '../actors.ts';
import { Violation } from '../checkers/violation.ts';
import { decodeBody, encodeBody } from '../message-body.ts';
import { Prng } from '../prng.ts';
import { clientOf, ensureTopic, sleep, type Workload } from './workload.ts';

const TOPIC = 'punctual';
const QUEUES = 1;
/** The delay of level 1. */
const DELAY_MS = 1_000;

/**
 * A delay counts from the send at the earliest, by the log time that the leader had then. The workload `delay` knows
 * only the log time of entries that were read, which stands still while a write group waits for slow disks. A message
 * counts only if that leader stored it, because the next leader may continue from an earlier time.
 */
class PunctualReferee {
  readonly #earliestMs = new Map<string, number>();
  readonly #deliveredMs = new Map<string, number>();

  stored(body: string, atSend: LeaderTime | null, atAnswer: LeaderTime | null): void {
    if (atSend !== null && atSend.term === atAnswer?.term) this.#earliestMs.set(body, atSend.logTimeMs + DELAY_MS);
  }

  read(message: ReceivedMessage): void {
    const { producer, n } = decodeBody(message.body);
    this.#deliveredMs.set(`${producer}:${n}`, message.storeTimeMs);
  }

  judge(): void {
    for (const [body, earliestMs] of this.#earliestMs) {
      const earlyMs = earliestMs - (this.#deliveredMs.get(body) ?? earliestMs);
      if (earlyMs > 0)
        throw new Violation('early', `${body} was delivered ${earlyMs} ms before its delay had passed since the send`);
    }
  }
}

async function produce(io: Io, stage: Stage, referee: PunctualReferee): Promise<void> {
  const prng = new Prng(io.random.u32());
  const client = clientOf(io, stage);
  await ensureTopic(io, client, TOPIC, QUEUES);
  const producer = client.producer();
  const life = stage.nextProducer();
  for (let n = 0; stage.open; n++) {
    const body = `${life}:${n}`;
    stage.referee.fabricated.sent(life, n);
    const times = stage.groups.map((group) => ({ group, atSend: group.leaderTime() }));
    producer
      .send({
        topic: TOPIC,
        body: encodeBody(life, 0, n, 0),
        ...(prng.chance(0.5) ? { delayTimeLevel: 1 } : { delayMs: DELAY_MS }),
      })
      .then(({ brokerName }) => {
        for (const { group, atSend } of times)
          if (group.brokerName === brokerName) referee.stored(body, atSend, group.leaderTime());
      })
      .catch(() => {})
      .finally(stage.begin());
    await sleep(io, prng.exponential(50));
  }
}

async function read(io: Io, stage: Stage, referee: PunctualReferee): Promise<void> {
  const client = clientOf(io, stage);
  await ensureTopic(io, client, TOPIC, QUEUES);
  const puller = client.pullConsumer();
  const next = new Map<string, number>();
  for (;;) {
    try {
      for (const queue of await puller.queues(TOPIC)) {
        const from = Math.max(next.get(queue.brokerName) ?? 0, (await puller.range(queue)).minOffset);
        const { messages, nextOffset } = await puller.pull(queue, from, { maxMessages: 256 });
        for (const message of messages) referee.read(message);
        next.set(queue.brokerName, nextOffset);
      }
    } catch (error) {
      if (!(error instanceof LedgerError)) throw error;
    }
    await sleep(io, 100);
  }
}

export function makePunctual(): Workload {
  const referee = new PunctualReferee();
  return {
    actors: [produce, read].map((act) => (io: Io, stage: Stage) => act(io, stage, referee)),
    // The workload `delay` checks that every message arrives.
    unfinished: () => null,
    judge: () => referee.judge(),
  };
}
