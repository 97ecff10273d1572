import type { Task } from '../../../base/task.ts';
import { PushKind } from '../../../protocol/operations.ts';
import type { BrokerContext } from '../../context.ts';
import type { Lifecycle } from '../../lifecycle.ts';
import type { Deadline } from '../../requests/deadlines.ts';
import type { PendingCommands } from '../../requests/proposals/pending-commands.ts';
import type { Session } from '../../requests/session.ts';
import { UNTIL_RESUMED } from './state/group-controls.ts';

/** Delay before the end of a pause is proposed again, after the log had no room for it. */
const RETRY_MS = 1_000;
/** The time of a pause is checked at least this often: log time can jump ahead. */
const LONGEST_WAIT_MS = 10_000;

/** The services that deliver to consumers. */
export interface Deliveries {
  /** Connections of the group's members. */
  members(group: string): readonly Session[];
  /** Connections of its pop consumers, where messages may wait for a handler. */
  popConsumers(group: string): readonly Session[];
  wakePops(group: string): void;
  wakePulls(group: string): void;
}

/**
 * Follows changes of a consumer group's controls (its settings, pause and limits) at the leader: notifies consumers,
 * wakes their parked requests, and ends pauses whose time is over.
 */
export class ControlChanges implements Lifecycle {
  readonly #context: BrokerContext;
  readonly #commands: PendingCommands;
  readonly #deliveries: Deliveries;
  /** The groups whose consumers are still to be notified. */
  readonly #changed = new Set<string>();
  /** Groups that were paused at their last change, each with the deadline of its pause. */
  readonly #paused = new Map<string, Deadline>();
  #isFollowing = false;

  constructor(context: BrokerContext, commands: PendingCommands, deliveries: Deliveries) {
    this.#context = context;
    this.#commands = commands;
    this.#deliveries = deliveries;
    context.state.controls.onChange = (group) => {
      if (!context.leadership.ready) return;
      this.#changed.add(group);
      // The pause is recorded here and not in #follow(). It may end before that runs, and the pulls that it has parked
      // must still be woken.
      if (context.state.controls.isPaused(group)) this.#arm(group);
      deliveries.wakePops(group);
    };
  }

  becameReady(): void {
    const { controls } = this.#context.state;
    for (const group of controls.groups()) if (controls.isPaused(group)) this.#arm(group);
  }

  afterApply(): void {
    if (this.#changed.size === 0 || this.#isFollowing) return;
    const { leadership, scheduler } = this.#context;
    this.#isFollowing = true;
    scheduler.spawn(this.#follow(), { priority: 'apply', signal: leadership.signal });
  }

  leadershipLost(): void {
    for (const deadline of this.#paused.values()) this.#context.deadlines.remove(deadline);
    this.#paused.clear();
    this.#changed.clear();
    this.#isFollowing = false;
  }

  /** A group that changes between the steps is processed again. */
  *#follow(): Task {
    const { deadlines, scheduler, state } = this.#context;
    for (const group of this.#changed) {
      this.#changed.delete(group);
      const isPaused = state.controls.isPaused(group);
      const ended = isPaused ? undefined : this.#paused.get(group);
      if (ended !== undefined) {
        deadlines.remove(ended);
        this.#paused.delete(group);
        this.#deliveries.wakePulls(group);
      }
      for (const session of new Set([
        ...this.#deliveries.members(group),
        ...(isPaused ? this.#deliveries.popConsumers(group) : []),
      ])) {
        session.push(PushKind.groupControls, { group, ...state.controls.noticeOf(group) });
        if (scheduler.shouldYield()) yield;
      }
      if (scheduler.shouldYield()) yield;
    }
    this.#isFollowing = false;
  }

  /** Records a group as paused, and sets the deadline for the end of its pause, if that has one. */
  #arm(group: string, leastMs = 1): void {
    const { deadlines, replica, state } = this.#context;
    const deadline = this.#paused.getOrInsertComputed(group, () => ({
      dueMs: 0,
      slot: -1,
      awaitsLogTime: true,
      due: () => this.#endPause(group),
    }));
    const untilMs = state.controls.of(group)?.pause?.untilMs ?? UNTIL_RESUMED;
    if (untilMs === UNTIL_RESUMED) deadlines.remove(deadline);
    else deadlines.set(deadline, Math.max(leastMs, Math.min(untilMs - replica.logTimeMs(), LONGEST_WAIT_MS)));
  }

  #endPause(group: string): void {
    const { leadership, replica, state } = this.#context;
    const untilMs = state.controls.of(group)?.pause?.untilMs ?? 0;
    if (untilMs > replica.logTimeMs()) {
      this.#arm(group);
      return;
    }
    this.#commands.propose({ type: 'groupResume', group, ifDue: true }, (error) => {
      if (leadership.ready && state.controls.isPaused(group)) this.#arm(group, error === null ? 1 : RETRY_MS);
    });
  }
}
