import { Checkpoint } from '../../../src/broker/jobs/pop/state/checkpoints.ts';
import { PopQueue } from '../../../src/broker/jobs/pop/state/pop-queue.ts';
import { PopTable } from '../../../src/broker/jobs/pop/state/pop-table.ts';
import type { PlainCommand } from '../../../src/broker/state/commands.ts';
import { type Canary, patch } from './canary.ts';

/** Changes the commands that the table applies. */
const applying = (changed: (command: PlainCommand, table: PopTable) => PlainCommand): (() => void) =>
  patch(
    PopTable.prototype,
    'handle',
    (original) =>
      function (this: PopTable, command: PlainCommand, ...rest: unknown[]) {
        return original.call(this, changed(command, this), ...rest);
      },
  );

export const POP_CANARIES: readonly Canary[] = [
  {
    name: 'a confirmed acknowledgement of a popped message is not kept',
    breaks: 'an acknowledgement that was confirmed ends its message',
    caughtBy: ['popped again', 'AssertionError', 'not live'],
    workloads: ['pop'],
    faults: ['reset', 'transfer'],
    plant: () =>
      patch(
        Checkpoint.prototype,
        'ack',
        (original) =>
          function (this: Checkpoint, ...args: never[]) {
            return (args as unknown as [number])[0] % 20 === 7 || original.apply(this, args);
          },
      ),
  },
  {
    name: 'a range of acknowledgements leaves out its last message',
    breaks: 'an acknowledgement that was confirmed ends its message',
    caughtBy: ['popped again', 'wrong backlog'],
    workloads: ['pop'],
    faults: ['transfer'],
    plant: () =>
      applying((command) => {
        if (command.type !== 'popAckRanges') return command;
        return {
          ...command,
          ranges: command.ranges.map(([queueId, id, offset, count]) => [queueId, id, offset, Math.max(1, count - 1)]),
        };
      }),
  },
  {
    name: 'a pop over several queues moves the cursor of its last queue without a checkpoint',
    breaks: 'each message that the cursor has passed is delivered',
    caughtBy: ['not live', 'lost'],
    workloads: ['pop'],
    faults: ['transfer'],
    plant: () =>
      applying((command, table) => {
        if (command.type !== 'popTakeMany') return command;
        const [queueId = 0, from = 0, count = 0] = command.takes.at(-1) ?? [];
        const queue = table.queue(command.group, command.topicId, queueId);
        if (queue?.cursor === from) queue.cursor += count;
        return command;
      }),
  },
  {
    name: 'the backlog counts acknowledged messages behind one that is not done',
    breaks: 'the backlog is what a group has not consumed',
    caughtBy: ['wrong backlog'],
    workloads: ['pop'],
    faults: ['transfer'],
    plant: () =>
      patch(
        PopQueue.prototype,
        'leftFrom',
        () =>
          function (this: PopQueue, offset: number) {
            return Math.max(0, this.cursor - Math.max(offset, this.doneOffset()));
          },
      ),
  },
  {
    name: 'a popped message stays invisible for ever',
    breaks: 'what is not acknowledged comes again',
    caughtBy: ['not live', 'lost'],
    workloads: ['pop'],
    faults: ['clientCrash'],
    groupSizes: [1],
    plant: () => {
      const undo = [
        patch(PopQueue.prototype, 'expired', () => () => null),
        patch(PopQueue.prototype, 'nextVisibleMs', () => () => Number.POSITIVE_INFINITY),
      ];
      return () => {
        for (const each of undo) each();
      };
    },
  },
];
