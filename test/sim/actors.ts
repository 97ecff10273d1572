import { LedgerClient } from '../../src/client/ledger-client.ts';
import type { ClientCredentials } from '../../src/client/options.ts';
import type { SendResult } from '../../src/client/types.ts';
import type { Io } from '../../src/io/io.ts';
import { LedgerError } from '../../src/protocol/errors.ts';
import { ReplicationMode } from '../../src/protocol/operations/send.ts';
import { Op, type RequestBody } from '../../src/protocol/operations.ts';
import type { AccountChecker } from './checkers/account.ts';
import type { Acked } from './checkers/lost.ts';
import { queueName, Violation } from './checkers/violation.ts';
import type { FaultPlan } from './fault-plan.ts';
import { encodeBody } from './message-body.ts';
import { Prng } from './prng.ts';
import type { Referee } from './referee.ts';
import { firstOffset, plainOffset } from './shift.ts';
import { WireClient } from './wire-client.ts';
import type { Retained } from './workloads/workload.ts';

/** Topics of every run. `quick` uses leader-only acknowledgements, which have weaker guarantees. */
export const TOPIC = 'orders';
export const QUICK_TOPIC = 'quick';
export const QUEUES = 3;
export const GROUP = 'billing';
/** RocketMQ's perm bits. */
const READ_WRITE = 6;

/** The log time and the term of a group's leader. */
export interface LeaderTime {
  readonly logTimeMs: number;
  readonly term: number;
}

export interface StageGroup {
  readonly brokerName: string;
  readonly endpoints: readonly string[];
  /** Number of elections that produced a leader. */
  readonly terms: number;
  readonly referee: { readonly account: AccountChecker };
  /** null if the winner of the newest election does not lead. */
  leaderTime(): LeaderTime | null;
}

/** State that actors share: broker endpoints, the referee, and whether new work may still begin. */
export interface Stage {
  readonly endpoints: readonly string[];
  /** Empty if the brokers of this run require no login. */
  readonly login: { readonly credentials?: ClientCredentials };
  readonly groups: readonly StageGroup[];
  readonly referee: Referee;
  /** False from the liveness phase on. */
  readonly open: boolean;
  readonly retained: Retained;
  /** Faults that may occur in this run. */
  readonly faults: FaultPlan;
  /** True simulated time, for checks only: the clocks of processes may deviate from it. */
  readonly nowMs: number;
  /** Numbers producers over all lives: a restarted client is a new producer. */
  nextProducer(): number;
  /**
   * Registers a send; sends of a client that dies are dropped.
   * @returns a function to call when the send has settled
   */
  begin(): () => void;
  /** Kills the actor's process. A supervisor restarts it. */
  crash(): Promise<never>;
}

/** Connections to every replica, for requests that go to a random replica instead of the leader. */
export class EveryReplica {
  readonly #groups: readonly { readonly brokerName: string; readonly replicas: readonly WireClient[] }[];
  readonly #prng: Prng;

  constructor(io: Io, stage: Stage, prng: Prng) {
    this.#prng = prng;
    this.#groups = stage.groups.map(({ brokerName, endpoints }) => ({
      brokerName,
      replicas: endpoints.map((url) => new WireClient(io, url, stage.login.credentials)),
    }));
  }

  any(): { readonly brokerName: string; readonly replica: WireClient } {
    const { brokerName, replicas } = this.#prng.pick(this.#groups);
    return { brokerName, replica: this.#prng.pick(replicas) };
  }

  of(brokerName: string): WireClient {
    return this.#prng.pick(this.#groups.find((group) => group.brokerName === brokerName)?.replicas ?? []);
  }
}

const sleep = (io: Io, ms: number): Promise<void> => new Promise((resolve) => void io.clock.setTimer(ms, resolve));

/** Sends keyed and plain messages, alone and in bursts, some of them one-way. */
export async function producerActor(io: Io, stage: Stage): Promise<void> {
  const prng = new Prng(io.random.u32());
  const client = new LedgerClient({ endpoints: stage.endpoints, logger: false, io, ...stage.login });
  const number = stage.nextProducer();
  const quick = prng.chance(0.15);
  const topic = quick ? QUICK_TOPIC : TOPIC;
  const producer = client.producer({
    replication: quick ? 'leader' : 'topicMinimum',
    deliveryTimeoutMs: prng.pick([30_000, 10_000, 3_000]),
  });
  const meanMs = 15 + prng.exponential(150);
  const keys = prng.between(1, 5);
  const burst = prng.pick([1, 1, 4, 20]);
  const fillBytes = prng.pick([0, 20, 1000]);
  let n = 0;
  const sendOne = (): void => {
    const key = prng.chance(0.8) ? prng.between(1, keys) : 0;
    const message = {
      topic,
      body: encodeBody(number, key, n, fillBytes),
      ...(key === 0 ? {} : { orderingKey: `${number}-${key}` }),
    };
    stage.referee.fabricated.sent(number, n++);
    if (key === 0 && prng.chance(0.1)) {
      void Promise.resolve(producer.sendOneWay(message)).catch(() => {});
      return;
    }
    const settled = stage.begin();
    producer.send(message, (_error: LedgerError | null, result: SendResult | null) => {
      settled();
      if (result === null) return;
      const offset = result.offset ?? -1;
      stage.referee.acked.push({
        queue: queueName(result.brokerName, topic, result.queueId),
        offset,
        identity: result.msgId,
      });
    });
  };
  while (stage.open) {
    for (let i = prng.between(1, burst); i > 0; i--) sendOne();
    await sleep(io, prng.exponential(meanMs));
  }
}

/** A group member that joins, consumes, leaves and joins again. */
export async function consumerActor(io: Io, stage: Stage): Promise<void> {
  const prng = new Prng(io.random.u32());
  const client = new LedgerClient({ endpoints: stage.endpoints, logger: false, io, ...stage.login });
  const meanMs = prng.chance(0.2) ? 100 : 2;
  for (;;) {
    const consumer = client.consumer({
      group: GROUP,
      topics: [TOPIC],
      consumeFromWhere: 'first',
      ordered: prng.chance(0.5),
      pullWaitMs: 1_000,
      handler: async (message) => {
        // A slow handler delays its queues. It becomes fast when no new work may begin, so that the run can finish.
        await sleep(io, prng.exponential(stage.open ? meanMs : 2));
        const { brokerName, topic, queueId, offset } = message.origin ?? message;
        stage.referee.handled.add(`${queueName(brokerName, topic, queueId)}@${offset}`);
      },
    });
    try {
      await consumer.start();
    } catch (error) {
      // No broker answered in time: try again, as an application would.
      if (!(error instanceof LedgerError)) throw error;
      await consumer.close();
      continue;
    }
    do await sleep(io, 1_000 + prng.exponential(8_000));
    while (!stage.open || prng.chance(0.5));
    await consumer.close();
    await sleep(io, prng.exponential(1_000));
  }
}

/** Pulls from any replica at random offsets. The referee checks the responses on the network. */
export async function readerActor(io: Io, stage: Stage): Promise<void> {
  const prng = new Prng(io.random.u32());
  const replicas = new EveryReplica(io, stage, prng);
  const ends = new Map<string, number>();
  for (;;) {
    await sleep(io, prng.exponential(60));
    const queueId = prng.between(0, QUEUES - 1);
    const topic = prng.chance(0.2) ? QUICK_TOPIC : TOPIC;
    const { brokerName, replica } = replicas.any();
    const name = queueName(brokerName, topic, queueId);
    const end = ends.get(name) ?? 0;
    const offset = prng.chance(0.5) ? end : firstOffset() + prng.between(0, plainOffset(end));
    const request = {
      topic,
      queueId,
      offset,
      maxBytes: 32 * 1024,
      maxMessages: 256,
      waitMs: prng.pick([0, 0, 300]),
      group: '',
      member: '',
      epoch: 0,
      tagHashes: [],
    };
    try {
      const { body } = await replica.request(Op.pull, request);
      ends.set(name, Math.max(end, body.nextOffset));
    } catch (error) {
      if (!(error instanceof LedgerError)) throw error;
    }
  }
}

/**
 * Commits rising offsets of a group without members and fetches them again, each time through a random replica. Now and
 * then it commits as a former member of the consumers' group, which must be refused.
 */
export async function offsetActor(io: Io, stage: Stage): Promise<void> {
  const prng = new Prng(io.random.u32());
  const replicas = new EveryReplica(io, stage, prng);
  const group = `plain-${stage.nextProducer()}`;
  let offset = firstOffset();
  for (;;) {
    await sleep(io, prng.exponential(150));
    const { replica } = replicas.any();
    try {
      if (prng.chance(0.05)) {
        await replica.request(Op.offsetCommit, {
          group: GROUP,
          member: 'former',
          epoch: 1,
          offsets: [{ topic: TOPIC, queueId: 0, offset: 0 }],
        });
      } else if (prng.chance(0.5)) {
        const offsets = [{ topic: TOPIC, queueId: prng.between(0, QUEUES - 1), offset: offset++ }];
        await replica.request(Op.offsetCommit, { group, member: '', epoch: 0, offsets });
      } else {
        const queues = Array.from({ length: QUEUES }, (_, queueId) => ({ topic: TOPIC, queueId }));
        await replica.request(Op.offsetFetch, { group, queues });
      }
    } catch (error) {
      if (!(error instanceof LedgerError)) throw error;
    }
  }
}

/** An operator: looks up acknowledged messages, and resets the offsets of its own group forwards and backwards. */
export async function operatorActor(io: Io, stage: Stage): Promise<void> {
  const prng = new Prng(io.random.u32());
  const replicas = new EveryReplica(io, stage, prng);
  const group = `reset-${stage.nextProducer()}`;
  for (;;) {
    await sleep(io, prng.exponential(250));
    const { acked } = stage.referee;
    try {
      if (prng.chance(0.3) || acked.length === 0) {
        const [queueId, offset] = [prng.between(0, QUEUES - 1), firstOffset() + prng.between(0, acked.length)];
        await replicas.any().replica.request(Op.groupResetOffset, { group, topic: TOPIC, queueId, offset });
        continue;
      }
      await lookUp(stage, replicas, prng.pick(acked));
    } catch (error) {
      if (!(error instanceof LedgerError)) throw error;
    }
  }
}

/**
 * Looks a message up by id. While retained, it must be found where it was acknowledged, unless the index answers that
 * it can't tell.
 */
async function lookUp(stage: Stage, replicas: EveryReplica, { identity, queue, offset }: Acked): Promise<void> {
  const [brokerName, topic, queueId] = queue.split('/') as [string, string, string];
  try {
    const { body } = await replicas
      .of(brokerName)
      .request(Op.messageGet, { id: identity, topic: '', queueId: 0, offset: 0 });
    const place = `${queueName(brokerName, body.topic, body.queueId)}@${body.baseOffset + body.messageIndex}`;
    if (offset >= 0 && place !== `${queue}@${offset}`)
      throw new Violation('readers disagree', `${identity} was acknowledged at ${queue}@${offset}, found at ${place}`);
  } catch (error) {
    const missing = error instanceof LedgerError && error.code === 'MESSAGE_NOT_FOUND' && offset >= 0;
    if (missing && stage.retained({ brokerName, topic, queueId: Number(queueId), offset }))
      throw new Violation('not found', `${identity} was acknowledged at ${queue}@${offset}, which is retained`);
    throw error;
  }
}

/** The run's topics. Every group gets the same records, so creating them is safe to repeat. */
function runTopics(stage: Stage): RequestBody<'topicPut'>[] {
  const placement = stage.groups.map(({ brokerName }) => ({ brokerName, queues: QUEUES }));
  const record = (topic: string, topicId: number, replication: number): RequestBody<'topicPut'> => {
    return {
      topic,
      topicId,
      version: 1,
      perm: READ_WRITE,
      messageType: 'normal',
      placement,
      replication,
      deleted: false,
    };
  };
  return [record(TOPIC, 1_000_001, ReplicationMode.quorum), record(QUICK_TOPIC, 1_000_002, ReplicationMode.leader)];
}

async function createRunTopics(io: Io, stage: Stage, replicas: EveryReplica): Promise<void> {
  const wanted = stage.groups.flatMap(({ brokerName }) => runTopics(stage).map((record) => ({ brokerName, record })));
  while (wanted.length > 0) {
    await sleep(io, 20);
    const [{ brokerName, record }] = wanted as [(typeof wanted)[number]];
    try {
      await replicas.of(brokerName).request(Op.topicPut, record);
      wanted.shift();
    } catch (error) {
      if (!(error instanceof LedgerError)) throw error;
    }
  }
}

/** Creates the run's topics, then makes, changes, lists and deletes others. */
export async function adminActor(io: Io, stage: Stage): Promise<void> {
  const prng = new Prng(io.random.u32());
  const replicas = new EveryReplica(io, stage, prng);
  const admin = new LedgerClient({ endpoints: stage.endpoints, logger: false, io, ...stage.login }).admin();
  await createRunTopics(io, stage, replicas);
  const definition = (queues: number) => ({ queues, perm: READ_WRITE, messageType: 'normal' as const });
  for (;;) {
    await sleep(io, prng.exponential(700));
    const topic = `other-${prng.between(1, 3)}`;
    const { replica } = replicas.any();
    const queues = prng.between(1, 8);
    try {
      const what = prng.between(0, 3);
      if (what === 3) await replica.request(Op.topicList, { topics: [] });
      else if (what === 0) await admin.createTopic(topic, definition(queues));
      else if (what === 1) await admin.updateTopic(topic, { queues });
      else await admin.deleteTopic(topic);
    } catch (error) {
      if (!(error instanceof LedgerError)) throw error;
    }
  }
}

export const ACTORS = {
  producer: producerActor,
  consumer: consumerActor,
  reader: readerActor,
  offset: offsetActor,
  operator: operatorActor,
  admin: adminActor,
} as const;
export type ActorKind = keyof typeof ACTORS;
