import type { ReceivedMessage } from '../../../src/client/messages/message.ts';
import type { Message, SendResult } from '../../../src/client/types.ts';
import type { Io } from '../../../src/io/io.ts';
import type { Stage } from '../actors.ts';
import { Violation } from '../checkers/violation.ts';
import type { FaultKind } from '../fault-plan.ts';
import { encodeBody } from '../message-body.ts';
import { Prng } from '../prng.ts';
import { type SimClock, WALL_EPOCH_MS } from '../process.ts';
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

const TOPIC = 'perishable';
const QUEUES = 2;
const GROUPS = ['hasty-members', 'hasty-poppers'] as const;
const HOUR_MS = 3_600_000;
/** Monotonic clocks differ by up to 0.2 %, and log time follows the wall clocks in steps. */
const TOLERANCE_MS = 250;
/** With these faults, log time is not the true time. */
const WRONG_CLOCKS: readonly FaultKind[] = ['clockJump', 'clockDrift'];
/** These faults delay the answer that tells a client the time, so messages may expire late by as much. */
const SLOW_ANSWERS: readonly FaultKind[] = ['isolate', 'slowLink', 'loss'];

type Group = (typeof GROUPS)[number];
type Expiring = Pick<ReceivedMessage, 'msgId' | 'expiresAtMs'>;

interface Stored {
  readonly stage: Stage;
  readonly result: SendResult;
  /** In true time. Infinity without a time to live. */
  readonly earliestExpiryMs: number;
}

/**
 * No attempt begins after the expiry of its message, and no message is skipped before it, although the wall clocks of
 * all clients are wrong by hours. Each group handles or skips each message, or the leader skips it while the group is
 * stopped.
 */
class ExpiryReferee {
  readonly stored = new Map<string, Stored>();
  readonly #ended = new Set<string>();
  /** Handlers must not throw it: their errors are retried. */
  #violation: Violation | null = null;

  attempt(stage: Stage, group: Group, message: Expiring): void {
    const lateMs = -leftMs(stage, message);
    if (lateMs > TOLERANCE_MS && !hasAny(stage, [...WRONG_CLOCKS, ...SLOW_ANSWERS]))
      this.#violation ??= new Violation(
        'expired attempt',
        `${group} began ${message.msgId} ${lateMs} ms after its expiry`,
      );
  }

  skipped(stage: Stage, group: Group, message: Expiring): void {
    const earlyMs = leftMs(stage, message);
    if (message.expiresAtMs === undefined || (earlyMs > TOLERANCE_MS && !hasAny(stage, WRONG_CLOCKS)))
      this.#violation ??= new Violation(
        'expired early',
        `${group} skipped ${message.msgId} ${earlyMs} ms before its expiry`,
      );
    this.ended(group, message);
  }

  ended(group: Group, { msgId }: Expiring): void {
    this.#ended.add(`${group} ${msgId}`);
  }

  unfinished(retained: Retained): string | null {
    if (this.#violation !== null) throw this.#violation;
    for (const [msgId, stored] of this.stored) {
      const place = { ...stored.result, offset: stored.result.offset ?? 0 };
      const waiting = GROUPS.find(
        (group) => !isSkippedByLeader(stored, group) && !this.#ended.has(`${group} ${msgId}`) && retained(place, group),
      );
      if (waiting === undefined) this.stored.delete(msgId);
      else return `${waiting} has neither handled nor skipped ${msgId}`;
    }
    return null;
  }
}

/** @throws Violation if the leader has skipped the message too early */
function isSkippedByLeader({ stage, result, earliestExpiryMs }: Stored, group: Group): boolean {
  const account = stage.groups.find(({ brokerName }) => brokerName === result.brokerName)?.referee.account;
  const atMs = account?.expiredAtMs(group, TOPIC, result.queueId, result.offset ?? 0);
  if (atMs === undefined) return false;
  const earlyMs = Math.round(earliestExpiryMs - (atMs - WALL_EPOCH_MS));
  if (earlyMs === Number.POSITIVE_INFINITY || (earlyMs > TOLERANCE_MS && !hasAny(stage, WRONG_CLOCKS)))
    throw new Violation(
      'expired early',
      `the leader skipped ${result.msgId} for ${group} ${earlyMs} ms before its expiry`,
    );
  return true;
}

const hasAny = (stage: Stage, kinds: readonly FaultKind[]): boolean => kinds.some((kind) => stage.faults.has(kind));

const leftMs = (stage: Stage, { expiresAtMs = Number.POSITIVE_INFINITY }: Expiring): number =>
  Math.round(expiresAtMs - WALL_EPOCH_MS - stage.nowMs);

function setClockWrong(io: Io, prng: Prng): void {
  (io.clock as SimClock).jump(prng.pick([-5, 3]) * HOUR_MS);
}

async function produce(io: Io, stage: Stage, referee: ExpiryReferee): Promise<void> {
  const prng = new Prng(io.random.u32());
  setClockWrong(io, prng);
  const client = clientOf(io, stage);
  await ensureTopic(io, client, TOPIC, QUEUES);
  const expiries: number[] = [];
  const next = (number: number, n: number): Message => {
    const ttlMs = prng.chance(0.8) ? prng.between(1, 3_000) : null;
    expiries[n] = stage.nowMs + (ttlMs ?? Number.POSITIVE_INFINITY);
    return { topic: TOPIC, body: encodeBody(number, 0, n, 0), ...(ttlMs !== null && { ttlMs }) };
  };
  await keepSending({ io, stage, prng, producer: client.producer() }, 100, next, (result, _, n) =>
    referee.stored.set(result.msgId, { stage, result, earliestExpiryMs: expiries[n] as number }),
  );
}

/**
 * Slower than the producer, and some attempts fail. So messages expire in the queue, after they were fetched, and
 * before a retry.
 */
async function consume(io: Io, stage: Stage, referee: ExpiryReferee, group: Group): Promise<void> {
  const prng = new Prng(io.random.u32());
  setClockWrong(io, prng);
  const client = clientOf(io, stage);
  await ensureTopic(io, client, TOPIC, QUEUES);
  const options = {
    group,
    topic: TOPIC,
    consumeFromWhere: 'first',
    concurrency: 2,
    maxAttempts: 1_000,
    onError: () => {},
    onExpired: (message: Expiring) => referee.skipped(stage, group, message),
    handler: async (message: Expiring) => {
      referee.attempt(stage, group, message);
      await sleep(io, prng.exponential(stage.open ? 250 : 5));
      if (stage.open && prng.chance(0.2)) throw new Error('the handler fails');
      referee.ended(group, message);
    },
  } as const;
  const consumer =
    group === 'hasty-poppers'
      ? client.popConsumer({ ...options, invisibleMs: 2_000, retryBackoffCapMs: 1_000 })
      : client.consumer({
          ...options,
          ordered: prng.chance(0.3),
          reconsumeBackoff: 'exponential',
          reconsumeBackoffBaseMs: 500,
          reconsumeBackoffCapMs: 1_000,
        });
  await insist(io, () => consumer.start());
}

export function makeExpiry(): Workload {
  const referee = new ExpiryReferee();
  const consumers = GROUPS.map((group) => (io: Io, stage: Stage) => consume(io, stage, referee, group));
  return { actors: [(io, stage) => produce(io, stage, referee), ...consumers], ...finishing(referee) };
}
