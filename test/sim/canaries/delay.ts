import { PendingCommands } from '../../../src/broker/requests/proposals/pending-commands.ts';
import { TimerWheel } from '../../../src/broker/sending/delay/state/timer-wheel.ts';
import { Timers } from '../../../src/broker/sending/delay/state/timers.ts';
import type { Command } from '../../../src/broker/state/commands.ts';
import { CommitLog } from '../../../src/log/commit-log.ts';
import { type Canary, patch } from './canary.ts';

export const DELAY_CANARIES: readonly Canary[] = [
  {
    name: 'a delivery that begins elsewhere than the state stands is applied all the same',
    breaks: 'what two leaders propose is delivered once',
    caughtBy: ['delivered twice', 'not live', 'AssertionError'],
    workloads: ['delay'],
    plant: () => {
      const unguarded = patch(
        Timers.prototype,
        'handle',
        (original) =>
          function (this: Timers, ...args: never[]) {
            const [command] = args as unknown as [Command];
            if (command.type === 'delayLevelDue')
              Object.assign(command, { from: this.levels.delivered(command.level) });
            const { cursor } = this.wheel;
            if (command.type === 'timersDue')
              Object.assign(command, { fromDueMs: cursor.dueMs, fromPosition: cursor.position });
            return original.apply(this, args);
          },
      );
      // Proposes each delivery twice, which is harmless with the check. By itself that occurs only once in hundreds of
      // seeds.
      const again = patch(
        PendingCommands.prototype,
        'propose',
        (original) =>
          function (this: PendingCommands, ...args: never[]) {
            const [command, , rows] = args as unknown as Parameters<PendingCommands['propose']>;
            original.apply(this, args);
            if (command.type === 'delayLevelDue' || command.type === 'timersDue')
              original.call(this, command, () => {}, rows);
          },
      );
      return () => {
        again();
        unguarded();
      };
    },
  },
  {
    name: 'timers are delivered two seconds before they are due',
    breaks: 'never early by log time',
    caughtBy: ['early'],
    workloads: ['delay'],
    plant: () =>
      patch(
        TimerWheel.prototype,
        'add',
        (original) =>
          function (this: TimerWheel, ...args: never[]) {
            const [dueMs, ...rest] = args as unknown as [number, ...never[]];
            return original.call(this, Math.max(this.cursor.dueMs + 1, dueMs - 2_000), ...rest);
          },
      ),
  },
  {
    name: 'an entry carries the time at which its write group was opened',
    breaks: 'a delay counts from the send at the earliest, also while followers are slow',
    caughtBy: ['early'],
    workloads: ['punctual'],
    faults: ['slowDisk', 'frozenDisk'],
    plant: () => {
      const openedMs = new WeakMap<CommitLog, number>();
      return patch(
        CommitLog.prototype,
        'append',
        (original) =>
          function (this: CommitLog, ...args: Parameters<CommitLog['append']>) {
            if (this.openBytes === 0) openedMs.set(this, args[6]);
            return original.apply(this, args.with(6, openedMs.get(this) as number));
          },
      );
    },
  },
  {
    name: 'a new leader does not read the timers of its predecessors',
    breaks: 'none lost over a leader change',
    caughtBy: ['not live', 'lost'],
    workloads: ['delay'],
    faults: ['transfer'],
    plant: () => patch(TimerWheel.prototype, 'firstFrom', () => () => undefined),
  },
];
