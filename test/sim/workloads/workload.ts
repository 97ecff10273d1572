import type { BrokerStateMachine } from '../../../src/broker/state/state-machine.ts';
import type { Consumer } from '../../../src/client/consuming/consumer.ts';
import { LedgerClient } from '../../../src/client/ledger-client.ts';
import type { Producer } from '../../../src/client/producing/producer.ts';
import type { Message, SendResult } from '../../../src/client/types.ts';
import type { BrokerConfig } from '../../../src/config.ts';
import type { Io } from '../../../src/io/io.ts';
import type { UserRecord } from '../../../src/protocol/access/user.ts';
import { LedgerError } from '../../../src/protocol/errors.ts';
import type { Quota } from '../../../src/protocol/operations/quotas.ts';
import type { TopicDescription } from '../../../src/protocol/operations/topics.ts';
import type { ServerOptions } from '../../../src/server.ts';
import { markRead } from '../../tools/support/mark-read.ts';
import type { Stage } from '../actors.ts';
import { type FinalLog, Violation } from '../checkers/violation.ts';
import type { Prng } from '../prng.ts';
import type { LowerLimits } from '../state-limits.ts';

/**
 * Tests one feature under faults, with its own clients and topics, and checks the feature's invariants. Each run draws
 * one or two workloads.
 */
export interface Workload {
  /**
   * Each actor runs in its own process, which is killed and restarted like any other client. A restarted actor begins
   * anew.
   */
  readonly actors: readonly WorkloadActor[];
  /** The actors run on the brokers' machine: there, users can be managed without a login. */
  readonly isLocal?: boolean;
  /** Topics with QUEUES queues each. At the end they are read completely and checked like the topics of every run. */
  readonly topics?: readonly string[];
  /** Broker settings in runs with this workload. */
  readonly config?: Partial<BrokerConfig>;
  /** Limits of the replicated state in runs with this workload. */
  readonly stateLimits?: LowerLimits;
  /** How much longer than other work its work may take after healing. */
  readonly graceMs?: number;
  /** Called at each start of a replica. */
  serverOptions?(io: Io, config: BrokerConfig): ServerOptions;
  /** Called again and again with the state of each running replica, for checks of what it applies. */
  watch?(brokerName: string, state: BrokerStateMachine): void;
  /**
   * Describes work that is not finished yet; null when all is. Called in the liveness phase, when no new work may begin
   * (stage.open is false).
   * @throws Violation as soon as an invariant is broken
   */
  unfinished(retained: Retained): string | null;
  /** Final check, when all replicas have the same log. @throws Violation */
  judge(retained: Retained, inTheEnd: InTheEnd): void;
  /**
   * Called after judge() with the workload's topics as one replica of each group returns them to a reader.
   * @throws Violation
   */
  shown?(log: FinalLog): void;
}

/** Final topics, quotas, users and drops of a broker group, on which all its replicas agree. */
export interface InTheEnd {
  topicsAt(brokerName: string): readonly TopicDescription[];
  quotasAt(brokerName: string): readonly Quota[];
  /** Includes deleted users. */
  usersAt(brokerName: string): readonly UserRecord[];
  dropsAt(brokerName: string, group: string, topic: string): FinalDrops;
}

export interface FinalDrops {
  /** Messages of the topic that retention has deleted. */
  readonly deleted: number;
  /** Those that are reported as drops of the group. */
  readonly reported: number;
  /** Whether the brokers' settings allow drops. */
  readonly mayDrop: boolean;
}

/**
 * Whether the log still has this offset. Messages that retention has deleted can't be delivered any more.
 * @param group asks whether this consumer group must get the message: then a deletion excuses it only if it was
 * reported as a drop, or came before the group began
 */
export type Retained = (
  place: {
    readonly brokerName: string;
    readonly topic: string;
    readonly queueId: number;
    readonly offset: number;
  },
  group?: string,
) => boolean;

export type WorkloadActor = (io: Io, stage: Stage) => Promise<void>;

/** @param prng of the workload alone @param brokerNames of the run's groups */
export type MakeWorkload = (prng: Prng, brokerNames: readonly string[]) => Workload;

/** Settings with which retention trims the log every second or two. */
export const SHORT_LOG: Partial<BrokerConfig> = { segmentBytes: 320 * 1024, retentionBytes: 512 * 1024 };
/** Settings with which retention deletes all but the backlogs after two seconds. */
export const YOUNG_LOG: Partial<BrokerConfig> = { segmentBytes: 320 * 1024, retentionHours: 2 / 3_600 };

export const sleep = (io: Io, ms: number): Promise<void> =>
  new Promise((resolve) => void io.clock.setTimer(ms, resolve));

export function unlessLedgerError(error: unknown): void {
  if (!(error instanceof LedgerError)) throw error;
}

/**
 * Retries until `work` succeeds, since brokers come and go. Rethrows errors that are not a LedgerError: they fail the
 * run.
 */
export async function insist<T>(io: Io, work: () => Promise<T>): Promise<T> {
  for (;;) {
    try {
      return await work();
    } catch (error) {
      if (!(error instanceof LedgerError)) throw error;
      await sleep(io, 200);
    }
  }
}

/** Creates the topic unless it exists, with `queues` queues in every broker group. */
export async function ensureTopic(io: Io, client: LedgerClient, topic: string, queues: number): Promise<void> {
  await insist(io, async () => {
    const { topics } = { topics: await client.admin().topics([topic]) };
    if (topics.length === 0) await client.admin().createTopic(topic, { queues });
  });
}

/** Creates a topic whose messages only fill the log. It has had a reader, so retention does not keep them. */
export async function ensureFiller(io: Io, client: LedgerClient, topic: string): Promise<void> {
  await ensureTopic(io, client, topic, 1);
  await insist(io, () => markRead(client, topic));
}

/** Sends while new work may begin, without waiting for acknowledgements. @param meanMs between two sends */
export async function keepSending(
  { io, stage, prng, producer }: { io: Io; stage: Stage; prng: Prng; producer: Producer },
  meanMs: number,
  next: (number: number, n: number) => Message,
  stored: (result: SendResult, number: number, n: number) => void,
): Promise<void> {
  const number = stage.nextProducer();
  for (let n = 0; stage.open; n++) {
    stage.referee.fabricated.sent(number, n);
    const message = next(number, n);
    const settled = stage.begin();
    producer
      .send(message)
      .then((result) => stored(result, number, n))
      .catch(() => {})
      .finally(settled);
    await sleep(io, prng.exponential(meanMs));
  }
}

/** A consumer that joins and leaves repeatedly while new work may begin. After that it stays once it has joined. */
export async function comeAndGo(io: Io, stage: Stage, prng: Prng, join: () => Consumer): Promise<never> {
  for (;;) {
    const consumer = join();
    try {
      await consumer.start();
      do await sleep(io, 1_000 + prng.exponential(6_000));
      while (!stage.open || prng.chance(0.5));
    } catch (error) {
      if (!(error instanceof LedgerError)) throw error;
    }
    await consumer.close();
    await sleep(io, prng.exponential(1_000));
  }
}

/** For a workload whose only final check is that no work is left unfinished. */
export const finishing = (referee: Pick<Workload, 'unfinished'>): Pick<Workload, 'unfinished' | 'judge'> => ({
  unfinished: (retained) => referee.unfinished(retained),
  judge: (retained) => {
    const left = referee.unfinished(retained);
    if (left !== null) throw new Violation('lost', left);
  },
});

export const clientOf = (io: Io, stage: Stage): LedgerClient =>
  new LedgerClient({ endpoints: stage.endpoints, logger: false, io, ...stage.login });
