import type { ClientCore } from '../../../src/client/client-core.ts';
import { openCore } from '../../../src/client/open-core.ts';
import type { Io } from '../../../src/io/io.ts';
import { Op } from '../../../src/protocol/operations.ts';
import { type Stage, TOPIC } from '../actors.ts';
import { Violation } from '../checkers/violation.ts';
import { Prng } from '../prng.ts';
import { insist, sleep, unlessLedgerError, type Workload } from './workload.ts';

const GROUP = 'classic';
const HOLDERS = ['one', 'two', 'three'];
/** The holders compete for this queue of each broker group. */
const CONTESTED = { topic: TOPIC, queueId: 0 };
/** In some runs, a client locks this queue and never renews the lock. */
const ABANDONED = { topic: TOPIC, queueId: 1 };
/** RocketMQ's clients rely on a lock for 60 s after a renewal. A broker's clock may be 0.1 % fast. */
const RELIED_MS = 59_900;

type Queue = typeof CONTESTED;

/**
 * The queue locks of RocketMQ's classic orderly consumers, with the requests that the gateway makes for them. No client
 * gets a queue while another one relies on its lock. In the end each queue is free again, also if its holder has
 * vanished.
 */
class LockReferee {
  /** Holders that have given their locks up for good. */
  readonly retired = new Set<string>();
  isInherited = false;
  readonly #locks = new Map<string, { readonly member: string; readonly untilMs: number }>();

  granted(place: string, member: string, askedMs: number, nowMs: number): void {
    const old = this.#locks.get(place);
    if (old !== undefined && old.member !== member && old.untilMs > nowMs)
      throw new Violation(
        'two lock holders',
        `${member} got ${place}, which ${old.member} has for ${Math.round(old.untilMs - nowMs)} ms more`,
      );
    this.#locks.set(place, { member, untilMs: askedMs + RELIED_MS });
  }

  givenUp(place: string, member: string): void {
    if (this.#locks.get(place)?.member === member) this.#locks.delete(place);
  }
}

class LockClient {
  readonly #stage: Stage;
  readonly #referee: LockReferee;
  readonly #member: string;
  readonly #core: ClientCore;
  /** By broker group: the log index of the last lock request that was answered. */
  readonly #answered = new Map<string, number>();

  constructor(io: Io, stage: Stage, referee: LockReferee, member: string) {
    this.#stage = stage;
    this.#referee = referee;
    this.#member = member;
    this.#core = openCore({ endpoints: stage.endpoints, logger: false, io, ...stage.login }, 'simulation');
  }

  /** Repeats the request until it is answered. @returns whether the lock was granted or renewed */
  lock(brokerName: string, queue: Queue): Promise<boolean> {
    const core = this.#core;
    return insist(core.io as Io, async () => {
      // A commit creates the group.
      if (!this.#answered.has(brokerName))
        await core.askLeader(brokerName, Op.offsetCommit, {
          group: GROUP,
          member: '',
          epoch: 0,
          offsets: [{ ...queue, offset: 0 }],
        });
      const askedMs = this.#stage.nowMs;
      const { body } = await core.askLeader(brokerName, Op.groupLock, {
        group: GROUP,
        member: this.#member,
        queues: [queue],
      });
      this.#answered.set(brokerName, body.index);
      const isGranted = body.errors[0] === 0;
      if (isGranted) this.#referee.granted(`${brokerName}/${queue.queueId}`, this.#member, askedMs, this.#stage.nowMs);
      return isGranted;
    });
  }

  /** @param delayMs until the request leaves. A client does not wait for it, and may lock the queue again meanwhile */
  async unlock(brokerName: string, queue: Queue, delayMs: number): Promise<void> {
    const request = {
      group: GROUP,
      member: this.#member,
      queues: [queue],
      upToIndex: this.#answered.get(brokerName) ?? 0,
    };
    this.#referee.givenUp(`${brokerName}/${queue.queueId}`, this.#member);
    await this.#core.sleep(delayMs);
    await this.#core.askLeader(brokerName, Op.groupUnlock, request).catch(unlessLedgerError);
  }
}

async function compete(io: Io, stage: Stage, referee: LockReferee, member: string): Promise<void> {
  const prng = new Prng(io.random.u32());
  const client = new LockClient(io, stage, referee, member);
  while (stage.open) {
    const { brokerName } = prng.pick(stage.groups);
    const isHeld = await client.lock(brokerName, CONTESTED);
    await sleep(io, prng.exponential(150));
    if (!isHeld || prng.chance(0.5)) continue;
    void client.unlock(brokerName, CONTESTED, prng.exponential(150));
    await sleep(io, prng.exponential(200));
  }
  for (const { brokerName } of stage.groups)
    if (await client.lock(brokerName, CONTESTED)) await client.unlock(brokerName, CONTESTED, 0);
  referee.retired.add(member);
}

async function vanish(io: Io, stage: Stage, referee: LockReferee): Promise<void> {
  const client = new LockClient(io, stage, referee, 'vanished');
  for (const { brokerName } of stage.groups) await client.lock(brokerName, ABANDONED);
}

async function inherit(io: Io, stage: Stage, referee: LockReferee): Promise<void> {
  while (referee.retired.size < HOLDERS.length) await sleep(io, 200);
  const client = new LockClient(io, stage, referee, 'heir');
  for (const { brokerName } of stage.groups)
    for (const queue of [CONTESTED, ABANDONED]) while (!(await client.lock(brokerName, queue))) await sleep(io, 1_000);
  referee.isInherited = true;
}

export function makeLocks(prng: Prng): Workload {
  const referee = new LockReferee();
  // The wait for an expiry makes a run four times as long.
  const others = prng.chance(0.2) ? [inherit, vanish] : [inherit];
  return {
    actors: [
      ...HOLDERS.map((member) => (io: Io, stage: Stage) => compete(io, stage, referee, member)),
      ...others.map((act) => (io: Io, stage: Stage) => act(io, stage, referee)),
    ],
    // Each new leader grants a lock its full time again.
    graceMs: 2 * RELIED_MS,
    unfinished: () => (referee.isInherited ? null : 'a queue is still locked'),
    judge: () => undefined,
  };
}
