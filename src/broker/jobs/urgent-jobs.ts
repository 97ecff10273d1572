/**
 * # A job that goes next
 *
 * `popHasten` moves the group's cursor past the job, and gives the job a checkpoint that has been visible since time 0.
 * Checkpoints are sorted by time, so every search meets it first, and nothing else is stored.
 *
 * For example, the cursor is at 100, and job 500 becomes urgent. The cursor moves to 501. The jobs 100 to 499 now wait
 * as after a `popLook` (./pop/by-key/keyed-pops.ts), and job 500 looks like one that a worker has returned unseen. The
 * next pop delivers it as a first attempt, and later pops pick the waiting jobs, oldest first.
 *
 * Pauses and limits apply as to any delivery. In a fair group, the job's key goes before all other keys. In order by
 * key, so do the earlier jobs of that key. Urgency ends with the delivery.
 */
import { type ErrorCode, LedgerError } from '../../protocol/errors.ts';
import { LevelOf } from '../admin/settings/state/feature-level.ts';
import type { QueueState, TopicState } from '../admin/topics/state/topics.ts';
import type { BrokerContext } from '../context.ts';
import { StateLimits } from '../limits.ts';
import type { Asked, PendingCommands } from '../requests/proposals/pending-commands.ts';
import { refusalError } from '../requests/refusals/causes.ts';
import { hasKeyAmounts } from './controls/state/own-limits.ts';
import type { PopService } from './pop/service.ts';
import { placeOf } from './pop/state/pop-queue.ts';
import type { Readership } from './readership.ts';

interface Parts {
  readonly context: BrokerContext;
  readonly commands: PendingCommands;
  readonly pops: PopService;
  readonly readership: Readership;
}

/** Makes a waiting job *urgent*, so that it overtakes the backlog. `service.ts` calls it for `runNow()`. */
export class UrgentJobs {
  readonly #parts: Parts;

  constructor(parts: Parts) {
    this.#parts = parts;
  }

  /**
   * Checks that `count` jobs which are not stored yet could be urgent. Their queues are unknown, so each queue must
   * allow it.
   * @throws LedgerError
   */
  checkNew(group: string, topic: TopicState, count: number): void {
    const { pop } = this.#parts.context.state;
    for (const queue of topic.queues) {
      const refusal = this.refusalOf(group, queue, queue.nextOffset);
      if (refusal !== null) throw refusal;
    }

    const hasRoom = topic.queues.every((queue) => pop.mayLookAt(group, queue, queue.nextOffset + count - 1));
    if (!hasRoom || pop.urgentCount(group, topic.id) + count > StateLimits.maxUrgentJobs) throw tooMany(topic);
  }

  /** @returns why the job at this place must not overtake others; null if it may */
  refusalOf(group: string, { topic, queueId }: QueueState, offset: number): LedgerError | null {
    const { context, pops, readership } = this.#parts;
    const { controls, featureLevel, seals } = context.state;
    if (featureLevel < LevelOf.urgentJobs)
      return refusal('FEATURE_LEVEL', topic, 'the cluster is not upgraded: run `ledgermq cluster upgrade`');
    if (readership.isStream(group)) return readership.noWorkers(group, topic);
    if (pops.orders.isByQueue(group, topic))
      return refusal('GROUP_MODE_CONFLICT', topic, `${group} runs its jobs first in, first out: use ordered: 'key'`);

    // After keys have moved, the job's key may have older jobs in another queue. An urgent job has a checkpoint, and
    // would not wait for them at the seal. That matters if the group has an order or limits for keys. While the group
    // has no worker, the first one may still ask for order.
    const mayFollowKeys =
      pops.orders.has(group, topic) ||
      hasKeyAmounts(controls.keyLimit(group, topic)) ||
      pops.registry.withPaused(group).length === 0;
    const isSealed = seals
      .of(topic.id)
      .some(({ waiting, ends }) => waiting.has(group) && offset >= (ends[queueId] ?? 0));
    if (!mayFollowKeys || !isSealed) return null;
    return refusal('GROUP_MODE_CONFLICT', topic, 'its keys have moved: try again when the older jobs have ended');
  }

  /**
   * Makes a waiting job urgent. Call it only if refusalOf() has no objection.
   * @returns false if the job no longer waits; the refusal TOO_MANY if it has no room
   * @throws LedgerError of a command
   */
  async hasten(group: string, queue: QueueState, offset: number, asked: Asked): Promise<boolean | LedgerError> {
    const { commands, context, pops } = this.#parts;
    const { topic } = queue;
    const command = { type: 'popHasten', ...placeOf(group, queue), offset } as const;

    for (;;) {
      const { error, index } = await new Promise<{ error: ErrorCode | null; index: number }>((resolve) =>
        commands.propose(command, (error, _results, index) => resolve({ error, index }), [], asked),
      );
      // One command passes only a limited number of removed jobs. NOT_READY from apply, which has an index, says that
      // the cursor has moved a part of the way.
      if (error === 'NOT_READY' && index > 0 && context.leadership.ready) continue;

      pops.receipts.hastened(topic.name, group);
      if (error === null || error === 'MESSAGE_NOT_FOUND') return error === null;
      if (error === 'TOO_MANY') return tooMany(topic);
      throw refusalError(context, error, { topic: topic.name, group });
    }
  }
}

const refusal = (code: ErrorCode, { name }: TopicState, cause: string): LedgerError =>
  new LedgerError(code, `a job cannot go next in ${name}, because ${cause}`);

function tooMany(topic: TopicState): LedgerError {
  const limits = `at most ${StateLimits.maxUrgentJobs} urgent jobs can wait, behind at most about two million others`;
  return refusal('TOO_MANY', topic, `${limits}: let the workers catch up`);
}
