import type { ReceivedMessage } from '../../../src/client/messages/message.ts';
import type { TransactionOutcome, TransactionProducer } from '../../../src/client/transactions/transaction-producer.ts';
import type { Io } from '../../../src/io/io.ts';
import { LedgerError } from '../../../src/protocol/errors.ts';
import { QUEUES, type Stage } from '../actors.ts';
import { Violation } from '../checkers/violation.ts';
import { encodeBody } from '../message-body.ts';
import { Prng } from '../prng.ts';
import { clientOf, ensureTopic, type Retained, sleep, type Workload } from './workload.ts';

const TOPIC = 'transfers';
const GROUP = 'bank';
/** Transactions that begin in one turn: up to more than one sequence for each queue can have in flight. */
const MAX_BURST = 20 * QUEUES;
/** Some transactions are committed before their message is due, and some after. */
const MAX_DELAY_MS = 6_000;

type Outcome = Exclude<TransactionOutcome, 'unknown'>;
interface Place {
  readonly brokerName: string;
  readonly queueId: number;
  readonly offset: number;
}
const textOf = ({ brokerName, queueId, offset }: Place): string => `${brokerName}/${TOPIC}/${queueId}@${offset}`;

/**
 * Transactions. This is the application's database, which no fault affects: the first decision about a local
 * transaction is final. Invariants: a message is visible if and only if its transaction was committed here, only after
 * that, and at one place. Every transaction ends, with one outcome. A message with a delay is not seen before its time.
 */
class Database {
  /** Decisions by message id. */
  readonly #decided = new Map<string, Outcome>();
  readonly #seen = new Map<string, string>();
  /** Queue of each acknowledged half message, by message id. */
  readonly #begun = new Map<string, Omit<Place, 'offset'>>();
  readonly #told = new Map<string, Outcome>();
  /** Log time before which a delayed message must not be delivered, by message id. */
  readonly #earliestMs = new Map<string, number>();
  /** Newest log time of a delivery that was read, by broker group. */
  readonly logTimes = new Map<string, number>();

  begun(msgId: string, queue: Omit<Place, 'offset'>, earliestMs: number): void {
    this.#begun.set(msgId, queue);
    this.#earliestMs.set(msgId, earliestMs);
  }

  read({ msgId, brokerName, queueId, offset, storeTimeMs }: ReceivedMessage): void {
    this.seen(msgId, { brokerName, queueId, offset });
    const earliestMs = this.#earliestMs.get(msgId) ?? 0;
    if (storeTimeMs < earliestMs)
      throw new Violation('early', `${msgId} is delivered at ${storeTimeMs}, not due before ${earliestMs}`);
    this.logTimes.set(brokerName, Math.max(storeTimeMs, this.logTimes.get(brokerName) ?? 0));
  }

  /** @returns the first decision */
  decide(msgId: string, wish: Outcome): Outcome {
    const before = this.#decided.get(msgId);
    if (before === undefined) this.#decided.set(msgId, wish);
    return before ?? wish;
  }

  /** Called when a broker has confirmed this outcome. */
  ended(msgId: string, outcome: Outcome): void {
    const before = this.#told.get(msgId);
    if (before !== undefined && before !== outcome)
      throw new Violation('two outcomes', `${msgId} was confirmed as ${before}, and as ${outcome}`);
    this.#told.set(msgId, outcome);
  }

  seen(msgId: string, place: Place): void {
    const outcome = this.#decided.get(msgId);
    if (outcome !== 'commit')
      throw new Violation('half seen', `${msgId} at ${textOf(place)} is ${outcome ?? 'not decided'}`);
    const before = this.#seen.get(msgId);
    if (before !== undefined && before !== textOf(place))
      throw new Violation('seen twice', `${msgId} at ${before} and at ${textOf(place)}`);
    this.#seen.set(msgId, textOf(place));
  }

  unfinished(retained: Retained): string | null {
    for (const [msgId, queue] of this.#begun) {
      const outcome = this.#decided.get(msgId);
      if (outcome === undefined) return `nobody asked how the transaction of ${msgId} ended`;
      // The offset is not always known. If retention has deleted anything from the queue, the message may have been
      // among it.
      const whole = retained({ ...queue, topic: TOPIC, offset: 0 });
      if (outcome === 'rollback' || this.#seen.has(msgId) || !whole) this.#begun.delete(msgId);
      else return `${msgId} was committed, and nobody has seen it`;
    }
    return null;
  }
}

async function transact(io: Io, stage: Stage, database: Database): Promise<void> {
  const prng = new Prng(io.random.u32());
  const client = clientOf(io, stage);
  await ensureTopic(io, client, TOPIC, QUEUES);
  const wish = (): Outcome => (prng.chance(0.6) ? 'commit' : 'rollback');
  const producer = client.transactionProducer({
    group: GROUP,
    deliveryTimeoutMs: prng.pick([20_000, 5_000]),
    checkLocalTransaction: async ({ msgId }) => {
      await sleep(io, prng.exponential(30));
      return stage.open && prng.chance(0.2) ? 'unknown' : database.decide(msgId, wish());
    },
  });
  const number = stage.nextProducer();
  let n = 0;
  const meanMs = 60 + prng.exponential(200);
  while (stage.open) {
    const count = prng.chance(0.02) ? prng.between(2, MAX_BURST) : 1;
    // The local transactions of a burst end in one turn, so that their outcomes are sent as a list.
    let local: Promise<void> | undefined;
    const work = (): Promise<void> => {
      local ??= sleep(io, prng.exponential(prng.chance(0.2) ? 1_500 : 30));
      return local;
    };
    for (let i = 0; i < count; i++) {
      const settled = stage.begin();
      stage.referee.fabricated.sent(number, n);
      void one(work, producer, encodeBody(number, 0, n++, 0), database, prng, wish())
        .catch((error: unknown) => {
          if (!(error instanceof LedgerError)) throw error;
        })
        .finally(settled);
    }
    await sleep(io, prng.exponential(meanMs));
  }
}

async function one(
  work: () => Promise<void>,
  producer: TransactionProducer,
  body: Uint8Array,
  database: Database,
  prng: Prng,
  wish: Outcome,
): Promise<void> {
  const delayMs = prng.chance(0.2) ? prng.between(1, MAX_DELAY_MS) : 0;
  const logTimes = new Map(database.logTimes);
  const transaction = await producer.begin({ topic: TOPIC, body, delayMs });
  const { msgId, brokerName, queueId } = transaction;
  database.begun(msgId, { brokerName, queueId }, delayMs === 0 ? 0 : (logTimes.get(brokerName) ?? 0) + delayMs);
  const end = async (outcome: Outcome): Promise<void> => {
    const offset = outcome === 'commit' ? await transaction.commit() : await transaction.rollback();
    database.ended(msgId, outcome);
    if (offset !== undefined && delayMs === 0) database.seen(msgId, { brokerName, queueId, offset });
  };
  await work();
  // The producer abandons some transactions before the local transaction, and some after it.
  if (prng.chance(0.15)) return;
  const outcome = database.decide(msgId, wish);
  if (prng.chance(0.15)) return;
  await end(outcome);
  if (prng.chance(0.3)) await end(outcome);
  // The broker must reject another outcome for a transaction that has ended.
  if (prng.chance(0.3)) await end(outcome === 'commit' ? 'rollback' : 'commit');
}

/** Reads every queue continuously, from its beginning. */
async function read(io: Io, stage: Stage, database: Database): Promise<void> {
  const client = clientOf(io, stage);
  await ensureTopic(io, client, TOPIC, QUEUES);
  const puller = client.pullConsumer();
  const queues = stage.groups.flatMap(({ brokerName }) =>
    Array.from({ length: QUEUES }, (_, queueId) => ({ topic: TOPIC, brokerName, queueId, next: 0 })),
  );
  for (;;) {
    for (const queue of queues) {
      try {
        const { minOffset } = await puller.range(queue);
        const { messages, nextOffset } = await puller.pull(queue, Math.max(queue.next, minOffset));
        for (const message of messages) database.read(message);
        queue.next = nextOffset;
      } catch (error) {
        if (!(error instanceof LedgerError)) throw error;
      }
    }
    await sleep(io, 150);
  }
}

export function makeTransactions(prng: Prng): Workload {
  const database = new Database();
  const transactors = Array.from(
    { length: prng.between(1, 3) },
    () => (io: Io, stage: Stage) => transact(io, stage, database),
  );
  return {
    // Early checks, so that a run has many. The broker never gives up, so that every transaction ends as decided.
    config: { transactionTimeoutMs: 1_000, transactionCheckIntervalMs: 2_000, transactionCheckMax: 10_000 },
    topics: [TOPIC],
    actors: [...transactors, (io, stage) => read(io, stage, database)],
    unfinished: (retained) => database.unfinished(retained),
    judge: (retained) => {
      const left = database.unfinished(retained);
      if (left !== null) throw new Violation('all or nothing', left);
    },
  };
}
