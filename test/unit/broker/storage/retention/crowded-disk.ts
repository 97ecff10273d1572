import { setImmediate as nextTurn } from 'node:timers/promises';
import { NEWEST_FEATURE_LEVEL } from '../../../../../src/broker/admin/settings/state/feature-level.ts';
import { type Command, encodeCommand } from '../../../../../src/broker/state/commands.ts';
import { EntryType } from '../../../../../src/replica/types.ts';
import { BrokerHarness, makeBatch } from '../../../../tools/support/fake-broker.ts';
import type { FakeSession } from '../../../../tools/support/fake-session.ts';

export const SEGMENT = 64 * 1024;

/**
 * A leader whose disk is 80 % full, so that it deletes consumed segments. Its topics are T (id 1) with one queue, and U
 * (id 2).
 */
export class CrowdedDisk {
  readonly space = { freeBytes: 20_000_000, totalBytes: 100_000_000 };
  readonly broker: BrokerHarness;
  readonly session: FakeSession;
  #checks = 0;

  constructor(queuesOfU = 1) {
    const diskWatermark = { percent: null, space: () => Promise.resolve(this.space) };
    this.broker = BrokerHarness.ready({ T: 1, U: queuesOfU }, {}, SEGMENT, { diskWatermark });
    this.session = this.broker.session();
    this.run({ type: 'featureLevelRaise', level: NEWEST_FEATURE_LEVEL });
  }

  /** Of the topic T. */
  get firstOffset(): number | undefined {
    return this.broker.machine.topics.queue(1, 0)?.minOffset;
  }

  get deletedSegments(): number {
    return this.broker.machine.startPosition() / SEGMENT;
  }

  run(command: Command): void {
    this.broker.replica.propose(EntryType.command, 0, 0, 0, encodeCommand(command));
    this.broker.replica.settle();
  }

  /** Sends messages to T, four of which fill a segment. The group `g` consumes all of T. */
  fill(messages: number): void {
    for (let i = 0; i < messages; i++) this.broker.sent(this.session, 'T', 0, makeBatch({ bodyBytes: 14_000 }));
    const { groups, topics } = this.broker.machine;
    groups.setOffset('g', 1, 0, topics.queue(1, 0)?.nextOffset ?? 0);
  }

  /** Lets the leader begin its next check. No entry is applied. */
  async beginCheck(): Promise<void> {
    this.broker.clock.advance(this.#checks++ === 0 ? 1_000 : 10_000);
    await nextTurn();
  }

  /** Applies entries and runs deferred work until a check has ended. */
  async settle(): Promise<void> {
    for (let turn = 0; turn < 100; turn++) {
      this.broker.clock.runDeferred();
      this.broker.replica.settle();
      await nextTurn();
    }
  }

  async check(): Promise<void> {
    await this.beginCheck();
    await this.settle();
  }
}
