import type { DeadLetter } from '../../../src/client/admin/dead-letter.ts';
import type { ReceivedMessage } from '../../../src/client/messages/message.ts';
import type { Message, SendResult } from '../../../src/client/types.ts';
import type { Io } from '../../../src/io/io.ts';
import type { Stage } from '../actors.ts';
import { Violation } from '../checkers/violation.ts';
import { encodeBody } from '../message-body.ts';
import { Prng } from '../prng.ts';
import {
  clientOf,
  ensureTopic,
  finishing,
  insist,
  keepSending,
  type Retained,
  sleep,
  type Workload,
} from './workload.ts';

const TOPIC = 'poisoned';
const GROUP = 'tasters';
const QUEUES = 2;
const POISON = 'poison';
const MAX_ATTEMPTS = 3;
/** Deaths don't count while the committed offset still moves towards the message, or while its queue is handed over. */
const MAX_KILLS_WITHOUT_FAULTS = 3 * MAX_ATTEMPTS;

type ConsumerKind = 'pop' | 'concurrent' | 'ordered';

/**
 * A message that kills its process becomes a dead letter after a few deaths. The harmless messages that died with it
 * are handled. One of them may become a dead letter only if a fault has ended its last attempt.
 */
class PoisonReferee {
  readonly stored = new Map<string, SendResult>();
  readonly handled = new Set<string>();
  /** Harmless messages whose last attempt a poison message has ended. */
  readonly bystanders = new Set<string>();
  poisonLeft: number;
  readonly #dead = new Set<string>();
  readonly #killsWithoutFaults = new Map<string, number>();

  constructor(poisonMessages: number) {
    this.poisonLeft = poisonMessages;
  }

  kills(msgId: string, running: Iterable<string>, hasFaults: boolean): void {
    for (const other of running) this.bystanders.add(other);
    if (!hasFaults) this.#killsWithoutFaults.set(msgId, (this.#killsWithoutFaults.get(msgId) ?? 0) + 1);
  }

  dead({ msgId, reason }: DeadLetter): void {
    if (this.bystanders.has(msgId))
      throw new Violation('bystander blamed', `${msgId} died beside a poison message, and is a dead letter: ${reason}`);
    this.#dead.add(msgId);
  }

  unfinished(retained: Retained): string | null {
    for (const [msgId, kills] of this.#killsWithoutFaults)
      if (kills > MAX_KILLS_WITHOUT_FAULTS)
        throw new Violation('poison not found', `${msgId} has killed ${kills} processes since healing`);
    for (const [msgId, result] of this.stored) {
      if (
        this.handled.has(msgId) ||
        this.#dead.has(msgId) ||
        !retained({ ...result, offset: result.offset ?? 0 }, GROUP)
      )
        this.stored.delete(msgId);
      else
        return `${msgId} at ${result.brokerName}/${TOPIC}/${result.queueId}@${result.offset} is neither handled nor a dead letter`;
    }
    return null;
  }
}

async function produce(io: Io, stage: Stage, referee: PoisonReferee): Promise<void> {
  const prng = new Prng(io.random.u32());
  const client = clientOf(io, stage);
  await ensureTopic(io, client, TOPIC, QUEUES);
  const next = (number: number, n: number): Message => {
    const isPoison = prng.chance(0.15) && referee.poisonLeft-- > 0;
    return { topic: TOPIC, body: encodeBody(number, 0, n, 0), ...(isPoison && { tag: POISON }) };
  };
  await keepSending({ io, stage, prng, producer: client.producer() }, 120, next, (result) =>
    referee.stored.set(result.msgId, result),
  );
}

async function consume(io: Io, stage: Stage, referee: PoisonReferee, kind: ConsumerKind): Promise<void> {
  const prng = new Prng(io.random.u32());
  const client = clientOf(io, stage);
  await ensureTopic(io, client, TOPIC, QUEUES);
  const running = new Set<string>();
  const handler = async ({ msgId, tag }: Pick<ReceivedMessage, 'msgId' | 'tag'>): Promise<void> => {
    if (tag === POISON) {
      await sleep(io, prng.exponential(10));
      referee.kills(msgId, running, stage.open);
      return stage.crash();
    }
    referee.bystanders.delete(msgId);
    running.add(msgId);
    await sleep(io, prng.exponential(80));
    running.delete(msgId);
    referee.handled.add(msgId);
  };
  const options = {
    group: GROUP,
    topic: TOPIC,
    consumeFromWhere: 'first',
    maxAttempts: MAX_ATTEMPTS,
    handler,
    onError: () => {},
  } as const;
  const consumer =
    kind === 'pop'
      ? client.popConsumer({ ...options, invisibleMs: 1_500 })
      : client.consumer({ ...options, ordered: kind === 'ordered' });
  await insist(io, () => consumer.start());
}

async function readDeadLetters(io: Io, stage: Stage, referee: PoisonReferee): Promise<void> {
  const deadLetters = clientOf(io, stage).admin().deadLetters(GROUP);
  for (;;) {
    await sleep(io, 1_000);
    for (const letter of (await insist(io, () => deadLetters.list())).letters) referee.dead(letter);
  }
}

export function makePoison(prng: Prng): Workload {
  const referee = new PoisonReferee(prng.between(1, 2));
  const kind = prng.pick<ConsumerKind>(['concurrent', 'pop', 'pop', 'ordered']);
  const consumers = Array.from(
    { length: prng.between(1, 2) },
    () => (io: Io, stage: Stage) => consume(io, stage, referee, kind),
  );
  return {
    actors: [
      (io, stage) => produce(io, stage, referee),
      ...consumers,
      (io, stage) => readDeadLetters(io, stage, referee),
    ],
    ...finishing(referee),
  };
}
