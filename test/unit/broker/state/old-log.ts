import { type Command, encodeCommand } from '../../../../src/broker/state/commands.ts';
import { BrokerStateMachine } from '../../../../src/broker/state/state-machine.ts';
import { EntryType } from '../../../../src/replica/types.ts';
import { FakeReplica } from '../../../tools/support/fake-replica.ts';
import { MemoryIds, MemoryQueues } from '../../../tools/support/fake-stores.ts';

/** Applies a log that begins at a level which no leader serves. It has no broker, which would raise the level. */
export class OldLog {
  readonly machine = new BrokerStateMachine({
    brokerName: 'broker-a',
    queues: new MemoryQueues(),
    ids: new MemoryIds(),
  });
  readonly replica = new FakeReplica({ machine: this.machine });

  constructor(level: number) {
    this.elect(1);
    this.command({ type: 'featureLevelRaise', level });
  }

  /** @param terms between the last leader's and the new one's */
  elect(terms: number): void {
    this.replica.lead(this.replica.role().term + terms);
    this.replica.settle();
  }

  command(command: Command): void {
    this.replica.propose(EntryType.command, 0, 0, 0, encodeCommand(command));
    this.replica.settle();
  }

  batch(topicId: number, queueId: number, batch: Uint8Array): void {
    this.replica.propose(EntryType.batch, topicId, queueId, 0, batch);
    this.replica.settle();
  }
}
