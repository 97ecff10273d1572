import type { ReceivedMessage } from '../../../src/client/messages/message.ts';
import type { Producer } from '../../../src/client/producing/producer.ts';
import type { SendResult } from '../../../src/client/types.ts';
import type { Io } from '../../../src/io/io.ts';
import { LedgerError } from '../../../src/protocol/errors.ts';
import type { Stage } from '../actors.ts';
import { Violation } from '../checkers/violation.ts';
import { Prng } from '../prng.ts';
import { clientOf, ensureTopic, finishing, insist, type Retained, sleep, type Workload } from './workload.ts';

const TOPIC = 'deduplicated';
const QUEUES = 2;
/** Most sends have one of a few keys. A large burst has more, so that its batches mix free keys with taken ones. */
const KEYS = 12;
const LARGE_BURST = 40;
const KEYS_OF_LARGE_BURST = 120;
/** From shorter than a round trip to longer than most outages. */
const WINDOWS_MS = [1, 300, 1_000, 1_000, 3_000, 20_000];

/** One call of send(). Its number is its body, and orders it among the others. */
interface Attempt {
  readonly number: number;
  readonly key: string;
  readonly windowMs: number;
  /** The latest log time of each broker group that was known at the call. */
  readonly notBeforeMs: ReadonlyMap<string, number>;
  result?: SendResult;
  /** Number of attempts that had begun when it resolved. */
  resolvedAt?: number;
  /** Set when a consumer has read it. */
  stored?: { readonly brokerName: string; readonly timeMs: number; readonly place: string };
}

const nameOf = ({ number, key, windowMs }: Attempt): string => `message ${number} (key ${key}, window ${windowMs} ms)`;

/**
 * Checks deduplication by what a consumer reads. Stored messages with one key lie at least a window apart. A duplicate
 * is never read, and has an original whose window was open at some log time between its call and its result.
 */
class DedupReferee {
  readonly #attempts: Attempt[] = [];
  readonly #latestMs = new Map<string, number>();
  /** Thrown later: the consumer would catch an error of its handler. */
  #violation: Violation | null = null;

  begin(key: string, windowMs: number): Attempt {
    const attempt = { number: this.#attempts.length, key, windowMs, notBeforeMs: new Map(this.#latestMs) };
    this.#attempts.push(attempt);
    return attempt;
  }

  resolved(attempt: Attempt, result: SendResult): void {
    attempt.result = result;
    attempt.resolvedAt = this.#attempts.length;
  }

  read(message: ReceivedMessage): void {
    const { brokerName, queueId, offset, storeTimeMs: timeMs } = message;
    const attempt = this.#attempts[Number(message.text())] as Attempt;
    const place = `${brokerName}/${queueId}@${offset}`;
    if (attempt.stored !== undefined && attempt.stored.place !== place)
      this.#fail(`${nameOf(attempt)} was stored twice`);
    attempt.stored = { brokerName, timeMs, place };
    this.#latestMs.set(brokerName, Math.max(timeMs, this.#latestMs.get(brokerName) ?? 0));
    for (const other of this.#attempts) {
      if (other === attempt || other.key !== attempt.key || other.stored === undefined) continue;
      const apartMs = timeMs - other.stored.timeMs;
      if (other.stored.brokerName !== brokerName)
        this.#fail(`${nameOf(attempt)} and ${nameOf(other)} are in different broker groups`);
      else if (apartMs < other.windowMs && -apartMs < attempt.windowMs)
        this.#fail(`${nameOf(attempt)} and ${nameOf(other)} were stored ${Math.abs(apartMs)} ms apart`);
    }
  }

  unfinished(retained: Retained): string | null {
    if (this.#violation !== null) throw this.#violation;
    for (const attempt of this.#attempts) {
      const { result, stored } = attempt;
      if (result === undefined) continue;
      if (result.duplicate === true) {
        if (stored !== undefined)
          throw new Violation('dedup', `${nameOf(attempt)} was called a duplicate, and is at ${stored.place}`);
        if (!this.#hasOriginal(attempt, result, retained))
          return `${nameOf(attempt)} was dropped, and no window was open`;
      } else if (stored === undefined && result.offset !== null && retained({ ...result, offset: result.offset }))
        return `${nameOf(attempt)} was stored, and is not read`;
    }
    return null;
  }

  #hasOriginal({ key, notBeforeMs, resolvedAt }: Attempt, result: SendResult, retained: Retained): boolean {
    const { brokerName } = result;
    // Retention may have deleted the original before it was read.
    const mayBeGone = !retained({ ...result, offset: 0 });
    return this.#attempts.slice(0, resolvedAt).some((other) => {
      if (other.key !== key) return false;
      if (other.stored === undefined) return mayBeGone && other.result?.duplicate !== true;
      return other.stored.timeMs + other.windowMs > (notBeforeMs.get(brokerName) ?? 0);
    });
  }

  #fail(detail: string): void {
    this.#violation ??= new Violation('dedup', detail);
  }
}

/** Sends again after an unknown outcome, as the guarantee allows. */
async function send(
  stage: Stage,
  producer: Producer,
  referee: DedupReferee,
  key: string,
  windowMs: number,
): Promise<void> {
  const attempt = referee.begin(key, windowMs);
  try {
    referee.resolved(
      attempt,
      await producer.send({ topic: TOPIC, body: String(attempt.number), dedupKey: key, dedupWindowMs: windowMs }),
    );
  } catch (error) {
    if (!(error instanceof LedgerError)) throw error;
    if (error.code === 'OUTCOME_UNKNOWN' && stage.open) await send(stage, producer, referee, key, windowMs);
  }
}

async function produce(io: Io, stage: Stage, referee: DedupReferee): Promise<void> {
  const prng = new Prng(io.random.u32());
  const client = clientOf(io, stage);
  await ensureTopic(io, client, TOPIC, QUEUES);
  const producer = client.producer({
    deliveryTimeoutMs: prng.pick([3_000, 30_000]),
    replication: prng.pick(['leader', 'quorum']),
    // Below 8, a queue has one lane, and its batches are larger.
    maxInFlightBatchesPerQueue: prng.pick([2, 8]),
  });
  while (stage.open) {
    const burst = prng.pick([1, 1, 1, 12, LARGE_BURST]);
    const keys = burst === LARGE_BURST ? KEYS_OF_LARGE_BURST : KEYS;
    for (let i = 0; i < burst; i++) {
      const settled = stage.begin();
      void send(stage, producer, referee, `key-${prng.between(1, keys)}`, prng.pick(WINDOWS_MS)).finally(settled);
    }
    await sleep(io, prng.exponential(400));
  }
}

async function consume(io: Io, stage: Stage, referee: DedupReferee): Promise<void> {
  const client = clientOf(io, stage);
  await ensureTopic(io, client, TOPIC, QUEUES);
  const consumer = client.popConsumer({
    group: 'dedup-reader',
    topic: TOPIC,
    consumeFromWhere: 'first',
    invisibleMs: 2_000,
    maxAttempts: 0xffff,
    onError: () => {},
    handler: ({ message }) => referee.read(message),
  });
  await insist(io, () => consumer.start());
  await new Promise<void>(() => {});
}

export function makeDedup(): Workload {
  const referee = new DedupReferee();
  return {
    actors: [produce, produce, consume].map((actor) => (io, stage) => actor(io, stage, referee)),
    ...finishing(referee),
  };
}
