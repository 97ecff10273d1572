import { LedgerError } from '../../../protocol/errors.ts';
import type { RequestBody } from '../../../protocol/operations.ts';
import type { BrokerContext } from '../../context.ts';
import type { Lifecycle } from '../../lifecycle.ts';
import { MAX_MEMBER_NAME_CHARACTERS } from '../../limits.ts';
import { type Answer, checkReady } from '../../requests/answers.ts';
import type { Deadline } from '../../requests/deadlines.ts';
import { change } from '../../requests/proposals/changes.ts';
import type { PendingCommands } from '../../requests/proposals/pending-commands.ts';
import type { CommandOf } from '../../state/commands.ts';

/** As in RocketMQ: a client begins work for 30 s after a renewal, and its handlers have 30 s more to finish. */
export const LOCK_MS = 60_000;
const CHECK_MS = 1_000;
/** No topic has this id. */
const NO_TOPIC = 0;

/**
 * Grants, renews and ends the queue locks of RocketMQ's orderly consumers (state/queue-locks.ts), at the leader.
 *
 * While locks exist, the leader records each second which entry it has applied, with the time of its monotonic clock.
 * It expires the locks whose entries are older than LOCK_MS. A new leader has no such records, so it grants every lock
 * the full time.
 */
export class LockService implements Deadline, Lifecycle {
  readonly #context: BrokerContext;
  readonly #commands: PendingCommands;
  /** The records of the last LOCK_MS, oldest first. */
  #applied: { readonly index: number; readonly atMs: number }[] = [];
  dueMs = 0;
  slot = -1;

  constructor(context: BrokerContext, commands: PendingCommands) {
    this.#context = context;
    this.#commands = commands;
  }

  lock(request: RequestBody<'groupLock'>): Answer<'groupLock'> {
    const command = { type: 'queuesLock', ...this.#locksOf(request) } as const;
    return change({
      command,
      logged: null,
      subject: { group: request.group },
      response: ([index = 0, ...errors]) => ({ index, errors }),
    });
  }

  unlock(request: RequestBody<'groupUnlock'>): Answer<'groupUnlock'> {
    const command = { type: 'queuesUnlock', ...this.#locksOf(request), upToIndex: request.upToIndex } as const;
    return change({ command, logged: null, subject: { group: request.group }, response: () => ({}) });
  }

  #locksOf({ group, member, queues }: RequestBody<'groupLock'>): Omit<CommandOf<'queuesLock'>, 'type'> {
    checkReady(this.#context);
    if (member.length === 0 || member.length > MAX_MEMBER_NAME_CHARACTERS)
      throw new LedgerError('BAD_NAME', `the member name must have 1 to ${MAX_MEMBER_NAME_CHARACTERS} characters`);
    const { topics } = this.#context.state;
    return {
      group,
      member,
      queues: queues.map(({ topic, queueId }) => [topics.named(topic)?.id ?? NO_TOPIC, queueId]),
    };
  }

  becameReady(): void {
    this.afterApply();
  }

  afterApply(): void {
    const { deadlines, leadership, state } = this.#context;
    if (state.locks.size > 0 && this.slot < 0 && leadership.ready) deadlines.set(this, CHECK_MS);
  }

  due(): void {
    const { clock, state } = this.#context;
    const nowMs = clock.monotonicMs();
    const upToIndex = this.#applied.findLast(({ atMs }) => atMs + LOCK_MS <= nowMs)?.index ?? 0;
    this.#applied = [
      ...this.#applied.filter(({ atMs }) => atMs + LOCK_MS > nowMs),
      { index: state.appliedIndex, atMs: nowMs },
    ];
    // If the proposal fails, the next check covers these locks again.
    if (state.locks.hasUpTo(upToIndex))
      this.#commands.propose({ type: 'queueLocksExpire', upToIndex }, () => undefined);
    this.afterApply();
  }

  leadershipLost(): void {
    this.#context.deadlines.remove(this);
    this.#applied = [];
  }

  close(): void {
    this.leadershipLost();
  }
}
