import type { BrokerStateMachine } from '../../../src/broker/state/state-machine.ts';
import type { KeyLimit } from '../../../src/client/admin/group-controls-types.ts';
import type { LedgerClient } from '../../../src/client/ledger-client.ts';
import type { PoppedMessage } from '../../../src/client/pop/popped-message.ts';
import type { SendResult } from '../../../src/client/types.ts';
import type { Io } from '../../../src/io/io.ts';
import type { Stage } from '../actors.ts';
import { FairLog, type Judge } from '../checkers/fair-log.ts';
import { KeyFairnessChecker } from '../checkers/key-fairness.ts';
import { KeyLimitsChecker } from '../checkers/key-limits.ts';
import { Prng } from '../prng.ts';
import {
  clientOf,
  ensureTopic,
  finishing,
  insist,
  type Retained,
  SHORT_LOG,
  sleep,
  unlessLedgerError,
  type Workload,
} from './workload.ts';

const TOPIC = 'tenants';
/**
 * Both are fair. Workers run the jobs of the first, within limits for each key. The second has one consumer, whose
 * order is checked.
 */
const LIMITED = 'limited-keys';
const FAIR = 'taking-turns';
const INVISIBLE_MS = 2_500;
const FLOOD = 'flood';
/** Its jobs fail. */
const DOWN = 'down';
/** Its jobs back off. */
const BUSY = 'busy';
const KEYS = [FLOOD, FLOOD, DOWN, DOWN, BUSY, BUSY, 'a', 'b', 'c', 'd', undefined];
const LIMITS: readonly KeyLimit[] = [
  { concurrency: 2 },
  { concurrency: 1 },
  { concurrency: 15, messages: 20 },
  { concurrency: 3, messages: 1, perMs: 700 },
  { concurrency: 2, messages: 1, perMs: 1_500 },
];

/** Checks the limits and fairness of keys from the log, and that each job ends in both groups. */
class TenantsReferee {
  readonly fairness = new Map<string, KeyFairnessChecker>();
  readonly stored = new Map<string, SendResult>();
  /** Group and id of the jobs that were handled, have expired, or may have been removed. */
  readonly ended = new Set<string>();
  readonly #limits = new Map<string, KeyLimitsChecker>();
  readonly #logs = new Map<string, FairLog>();
  #error: unknown = null;
  stage: Stage | null = null;

  constructor(brokerNames: readonly string[]) {
    for (const brokerName of brokerNames) {
      const [limits, fairness] = [new KeyLimitsChecker(), new KeyFairnessChecker()];
      const judges = new Map<string, Judge>([
        [LIMITED, (step) => limits.judge(step)],
        [FAIR, (step) => fairness.judge(step)],
      ]);
      this.fairness.set(brokerName, fairness);
      this.#limits.set(brokerName, limits);
      this.#logs.set(brokerName, new FairLog(TOPIC, judges, (error) => (this.#error ??= error)));
    }
  }

  watch(brokerName: string, state: BrokerStateMachine): void {
    this.#logs.get(brokerName)?.watch(state);
  }

  /** Does not throw, because the worker would take a violation for a failure of its handler. */
  began({ brokerName, receipt }: PoppedMessage): void {
    try {
      this.#limits.get(brokerName)?.began(receipt);
    } catch (error) {
      this.#error ??= error;
    }
  }

  unfinished(retained: Retained): string | null {
    if (this.#error !== null) throw this.#error;
    for (const [msgId, result] of this.stored) {
      const place = { ...result, offset: result.offset ?? 0 };
      const account = this.stage?.groups.find(({ brokerName }) => brokerName === place.brokerName)?.referee.account;
      const isSkipped = (group: string): boolean =>
        account?.expiredAtMs(group, TOPIC, place.queueId, place.offset) !== undefined;
      const owing = [LIMITED, FAIR].find(
        (group) => !this.ended.has(`${group} ${msgId}`) && !isSkipped(group) && retained(place, group),
      );
      if (owing !== undefined)
        return `${owing} has not ended the job at ${place.brokerName}/${place.queueId}@${place.offset}`;
      this.stored.delete(msgId);
    }
    return null;
  }
}

async function ready(io: Io, stage: Stage): Promise<{ client: LedgerClient; prng: Prng }> {
  const client = clientOf(io, stage);
  await ensureTopic(io, client, TOPIC, 2);
  return { client, prng: new Prng(io.random.u32()) };
}

async function produce(io: Io, stage: Stage, referee: TenantsReferee): Promise<void> {
  const { client, prng } = await ready(io, stage);
  const producer = client.producer();
  referee.stage = stage;
  while (stage.open) {
    const orderingKey = prng.pick(KEYS);
    for (let burst = orderingKey === FLOOD ? 25 : prng.pick([1, 8]); burst > 0; burst--) {
      const fields = {
        ...(orderingKey !== undefined && { orderingKey }),
        ...(prng.chance(0.15) && { ttlMs: prng.between(1, 3_000) }),
      };
      producer
        .send({ topic: TOPIC, body: 'x', ...fields })
        .then((result) => referee.stored.set(result.msgId, result), unlessLedgerError)
        .finally(stage.begin());
    }
    await sleep(io, prng.exponential(300));
  }
}

async function work(io: Io, stage: Stage, referee: TenantsReferee): Promise<void> {
  const { client, prng } = await ready(io, stage);
  const end = ({ msgId }: { readonly msgId: string }): void => void referee.ended.add(`${LIMITED} ${msgId}`);
  const worker = client.popConsumer({
    group: LIMITED,
    topic: TOPIC,
    consumeFromWhere: 'first',
    concurrency: prng.pick([2, 6, 20]),
    invisibleMs: INVISIBLE_MS,
    maxAttempts: 0xffff,
    retryBackoffBaseMs: 3_000,
    retryBackoffCapMs: 3_000,
    retryJitter: false,
    onError: () => {},
    onExpired: end,
    handler: async (job) => {
      referee.began(job);
      // Only renewals keep the place of such a job.
      if (stage.open && job.orderingKey === FLOOD && prng.chance(0.1)) await sleep(io, 2 * INVISIBLE_MS);
      await sleep(io, prng.exponential(!stage.open ? 2 : job.orderingKey === FLOOD ? 500 : 50));
      if (stage.open && (job.orderingKey === DOWN || prng.chance(0.05))) throw new Error('the handler fails');
      if (stage.open && job.orderingKey === BUSY && prng.chance(0.2))
        await job.backOff(prng.between(1, 3_000), { only: 'key' });
      else if (stage.open && prng.chance(0.15)) await job.giveBack(prng.pick([0, 300]));
      else end(job);
    },
  });
  await insist(io, () => worker.start());
  // A worker returns the jobs of a waiting pop unstarted if it is paused, or if another broker group has filled its
  // handlers.
  while (stage.open) {
    await sleep(io, prng.exponential(1_000));
    worker.pause();
    await sleep(io, prng.between(1, 400));
    worker.resume();
  }
  await new Promise<void>(() => {});
}

/** Keeps some jobs while it asks for more, so that the keys differ in their jobs in progress. */
async function popAlone(io: Io, stage: Stage, referee: TenantsReferee): Promise<void> {
  const { client, prng } = await ready(io, stage);
  const end = ({ msgId }: { readonly msgId: string }): void => void referee.ended.add(`${FAIR} ${msgId}`);
  const options = {
    consumeFromWhere: 'first',
    invisibleMs: INVISIBLE_MS,
    maxAttempts: 0xffff,
    onExpired: end,
  } as const;
  const consumer = client.popConsumer({ group: FAIR, topic: TOPIC, ...options });
  let held: PoppedMessage[] = [];
  for (;;) {
    for (const fairness of referee.fairness.values()) fairness.popBegins();
    const popped = (await consumer.pop(stage.open ? prng.pick([1, 1, 4]) : 32, 0).catch(unlessLedgerError)) ?? [];
    // A pop passes over a queue that it cannot read.
    if (!stage.faults.has('rot')) for (const job of popped) referee.fairness.get(job.brokerName)?.answered(job.receipt);
    popped.forEach(end);
    const { done = [], kept = [] } = Object.groupBy([...held, ...popped], () =>
      stage.open && prng.chance(0.8) ? 'kept' : 'done',
    );
    held = kept;
    await Promise.all(done.map((job) => job.ack().catch(unlessLedgerError)));
    if (stage.open || popped.length === 0) await sleep(io, prng.exponential(200));
  }
}

/**
 * Switches fairness on while jobs wait, removes jobs, and resets the groups. In the end it lifts the limits, so that
 * the backlog ends.
 */
async function operate(io: Io, stage: Stage, referee: TenantsReferee, perKey: KeyLimit, resets: number): Promise<void> {
  const { client, prng } = await ready(io, stage);
  const admin = client.admin();
  const change = async (): Promise<void> => {
    // Repeated, because the topic may reach a broker group late.
    await admin.limitGroup(LIMITED, TOPIC, { perKey });
    await admin.limitGroup(FAIR, TOPIC, { fair: true });
    const group = prng.pick([LIMITED, FAIR]);
    if (prng.chance(resets)) await admin.resetOffsets(group, TOPIC, 'first');
    for (const msgId of [...referee.stored.keys()].slice(-30).filter(() => prng.chance(0.1))) {
      referee.ended.add(`${group} ${msgId}`);
      await admin.removeJob(group, TOPIC, msgId).catch(unlessLedgerError);
    }
  };
  for (await sleep(io, prng.exponential(500)); stage.open; await sleep(io, prng.exponential(2_000)))
    await change().catch(unlessLedgerError);
  await insist(io, () => admin.limitGroup(LIMITED, TOPIC, { fair: true }));
}

export function makeTenants(prng: Prng, brokerNames: readonly string[]): Workload {
  const referee = new TenantsReferee(brokerNames);
  const [perKey, resets] = [prng.pick(LIMITS), prng.pick([0, 0.15])];
  const actors = [produce, work, work, popAlone].map((actor) => (io: Io, stage: Stage) => actor(io, stage, referee));
  return {
    actors: [...actors, (io, stage) => operate(io, stage, referee, perKey, resets)],
    config: prng.chance(0.5) ? SHORT_LOG : {},
    stateLimits: { maxKeyRetries: 3 },
    watch: (brokerName, state) => referee.watch(brokerName, state),
    ...finishing(referee),
  };
}
