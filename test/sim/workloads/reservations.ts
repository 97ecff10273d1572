import { NonRetryableError } from '../../../src/client/attempts/non-retryable-error.ts';
import type { LedgerClient } from '../../../src/client/ledger-client.ts';
import type { PoppedMessage } from '../../../src/client/pop/popped-message.ts';
import type { ConsumeContext, SendResult } from '../../../src/client/types.ts';
import type { Io } from '../../../src/io/io.ts';
import type { Stage } from '../actors.ts';
import { LiveWorkers, PROBE_EVERY_MS } from '../checkers/live-workers.ts';
import { Violation } from '../checkers/violation.ts';
import { encodeBody } from '../message-body.ts';
import { Prng } from '../prng.ts';
import { WALL_EPOCH_MS } from '../process.ts';
import {
  clientOf,
  ensureTopic,
  finishing,
  insist,
  type Retained,
  sleep,
  unlessLedgerError,
  type Workload,
} from './workload.ts';

const TOPIC = 'reserved';
const PROBES = 'reserved-probes';
const GROUP = 'reservers';
const QUEUES = 2;
const INVISIBLE_MS = 6_000;

/** Checks that workers keep their jobs, that each job ends, and that a job which was given up has its own reason. */
class ReservationReferee {
  readonly workers = new LiveWorkers(INVISIBLE_MS);
  readonly stored = new Map<string, SendResult>();
  readonly ended = new Set<string>();
  readonly #skews = new Map<string, number>();

  /**
   * How far drifting clocks have moved a group's log time ahead of true time. Without a leader, it is the last known
   * value.
   */
  skewMs(stage: Stage, brokerName: string): number {
    if (!stage.faults.has('clockDrift')) return 0;
    const time = stage.groups.find((group) => group.brokerName === brokerName)?.leaderTime();
    if (time) this.#skews.set(brokerName, time.logTimeMs - WALL_EPOCH_MS - stage.nowMs);
    return this.#skews.get(brokerName) ?? 0;
  }

  unfinished(retained: Retained): string | null {
    for (const [msgId, { brokerName, topic, queueId, offset }] of this.stored) {
      if (this.ended.has(msgId) || !retained({ brokerName, topic, queueId, offset: offset ?? 0 }, GROUP))
        this.stored.delete(msgId);
      else return `${msgId} was stored at ${brokerName}/${topic}/${queueId}@${offset}, and no worker has ended it`;
    }
    return null;
  }
}

async function produce(io: Io, stage: Stage, referee: ReservationReferee): Promise<void> {
  const prng = new Prng(io.random.u32());
  const client = clientOf(io, stage);
  await ensureTopic(io, client, TOPIC, QUEUES);
  const producer = client.producer();
  const number = stage.nextProducer();
  for (let n = 0; stage.open;) {
    for (let burst = prng.pick([1, 1, 6]); burst > 0; burst--) {
      stage.referee.fabricated.sent(number, n);
      producer
        .send({ topic: TOPIC, body: encodeBody(number, 0, n++, 0) })
        .then((result) => referee.stored.set(result.msgId, result), unlessLedgerError)
        .finally(stage.begin());
    }
    await sleep(io, prng.exponential(400));
  }
}

async function probe(
  io: Io,
  stage: Stage,
  client: LedgerClient,
  brokerName: string,
  onAnswer: (askedMs: number) => void,
): Promise<void> {
  const producer = client.producer();
  for (;;) {
    const askedMs = stage.nowMs;
    await producer
      .send({ topic: PROBES, body: 'x', queue: { topic: PROBES, brokerName, queueId: 0 } })
      .then(() => onAnswer(askedMs), unlessLedgerError);
    await sleep(io, PROBE_EVERY_MS);
  }
}

async function work(io: Io, stage: Stage, referee: ReservationReferee): Promise<void> {
  const { workers, ended } = referee;
  const prng = new Prng(io.random.u32());
  const client = clientOf(io, stage);
  await ensureTopic(io, client, TOPIC, QUEUES);
  await ensureTopic(io, client, PROBES, 1);
  const life = stage.nextProducer();
  const nameAt = (brokerName: string): string => `worker ${life} at ${brokerName}`;
  const probes = stage.groups.map(({ brokerName }) => {
    workers.started(nameAt(brokerName), stage.nowMs);
    return probe(io, stage, client, brokerName, (askedMs) => workers.probed(nameAt(brokerName), askedMs, stage.nowMs));
  });
  // What a handler throws only fails its job.
  const broken = Promise.withResolvers<void>();
  const handler = async (
    { msgId, brokerName, queueId, offset }: PoppedMessage,
    { fencingToken }: ConsumeContext,
  ): Promise<void> => {
    const run = { worker: nameAt(brokerName), job: `${brokerName}/${queueId}@${offset}`, token: fencingToken };
    const fault = workers.began({ ...run, skewMs: referee.skewMs(stage, brokerName) }, stage.nowMs);
    // Reservations end by log time, which jumps with the clocks of a majority.
    if (fault !== null && !stage.faults.has('clockJump')) broken.reject(new Violation('job taken', fault));
    await sleep(io, stage.open && prng.chance(0.3) ? prng.between(0, 2 * INVISIBLE_MS) : prng.exponential(200));
    if (stage.open && prng.chance(0.1)) {
      workers.failed(run);
      throw new Error('once more');
    }
    ended.add(msgId);
    if (prng.chance(0.2)) throw new NonRetryableError(`given up: ${msgId}`);
  };
  const options = { invisibleMs: INVISIBLE_MS, maxAttempts: 1_000, retryBackoffCapMs: 1_000, onError: () => {} };
  const consumer = client.popConsumer({ group: GROUP, topic: TOPIC, consumeFromWhere: 'first', ...options, handler });
  await Promise.all([insist(io, () => consumer.start()), broken.promise, ...probes]);
}

async function readReasons(io: Io, stage: Stage): Promise<void> {
  const letters = clientOf(io, stage).admin().deadLetters(GROUP);
  for (;;) {
    await sleep(io, 2_000);
    try {
      for await (const { msgId, reason } of letters)
        if (reason?.endsWith(`given up: ${msgId}`) !== true)
          throw new Violation('wrong reason', `dead letter ${msgId} has the reason ${reason}`);
    } catch (error) {
      unlessLedgerError(error);
    }
  }
}

export function makeReservations(): Workload {
  const referee = new ReservationReferee();
  const worker = (io: Io, stage: Stage): Promise<void> => work(io, stage, referee);
  return { actors: [(io, stage) => produce(io, stage, referee), worker, worker, readReasons], ...finishing(referee) };
}
