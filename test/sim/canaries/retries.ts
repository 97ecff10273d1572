import { Timers } from '../../../src/broker/sending/delay/state/timers.ts';
import { Retries } from '../../../src/broker/streams/retries/state/retries.ts';
import { type Canary, patch } from './canary.ts';

export const RETRY_CANARIES: readonly Canary[] = [
  {
    name: 'a retry is delivered at once',
    breaks: 'no retry before its delay',
    caughtBy: ['retried early'],
    workloads: ['retries'],
    groupSizes: [1],
    plant: () =>
      patch(
        Timers.prototype,
        'deferReference',
        (original) =>
          function (this: Timers, ...args: never[]) {
            const [reference, position, , entry] = args as unknown as [unknown, unknown, number, { logTimeMs: number }];
            return original.call(this, reference, position, entry.logTimeMs, entry);
          },
      ),
  },
  {
    name: 'a send-back is confirmed and not done',
    breaks: 'a message that failed is safe elsewhere before its offset counts as done',
    caughtBy: ['not live', 'lost'],
    workloads: ['retries'],
    groupSizes: [1],
    plant: () =>
      patch(
        Retries.prototype,
        'handle',
        (original) =>
          function (this: Retries, ...args: never[]) {
            const [command] = args as unknown as [{ type: string; messages: readonly unknown[] }];
            // Reports success without sending anything back.
            if (command.type.startsWith('sendBack')) return { error: 0, results: command.messages.map(() => 0) };
            return original.apply(this, args);
          },
      ),
  },
  {
    name: 'what was sent back above the committed offset is forgotten',
    breaks: 'a failed attempt makes one place in the retry queue, however often its send-back is asked for',
    caughtBy: ['retried twice'],
    workloads: ['retries'],
    groupSizes: [1],
    plant: () => patch(Retries.prototype, 'isSentBack', () => () => false),
  },
];
