import { expect } from 'vitest';
import { BrokerStateMachine } from '../../../../src/broker/state/state-machine.ts';
import type { DiskWatermark } from '../../../../src/broker/storage/retention/disk-guard.ts';
import type { DiskSpace } from '../../../../src/io/disk.ts';
import { formatMessageId } from '../../../../src/protocol/message-id.ts';
import type { PullResponse } from '../../../../src/protocol/operations/pull.ts';
import { makeBatch } from '../fake-broker.ts';
import { MemoryIds, MemoryQueues } from '../fake-stores.ts';
import { TimerHarness } from './timer-harness.ts';

export const SEGMENT = 16_384;
export const HOUR = 3_600_000;
export const DAY = 24 * HOUR;
const HIGH = Uint8Array.of(1, 2, 3, 4, 5, 6, 7, 8);
export const idOf = (low: number): string => formatMessageId({ high: HIGH, low });

/** A disk without thresholds, whose free space the test sets. It is full below its reserve of one segment. */
export class ManualDisk implements DiskWatermark {
  readonly percent = 0;
  readonly reserveBytes = SEGMENT;
  readonly totalBytes = 1_000 * SEGMENT;
  freeBytes = this.totalBytes;
  readonly space = async (): Promise<DiskSpace> => ({ freeBytes: this.freeBytes, totalBytes: this.totalBytes });
}

/** A leader whose log keeps 72 hours. Messages to topic U fill the log. */
export class FilledLog extends TimerHarness {
  #filled = 1_000_000;

  constructor(disk?: ManualDisk) {
    super({ T: 2, U: 1 }, SEGMENT, {}, disk);
    for (const topic of ['T', 'U']) this.broker.markRead(topic);
  }

  get start(): number {
    return this.broker.machine.startPosition();
  }

  /** Fills two segments for each day that passes. */
  async fill(days: number): Promise<void> {
    for (let day = 0; day < days; day++) {
      for (let i = 0; i < 4; i++)
        this.broker.sent(this.session, 'U', 0, makeBatch({ bodyBytes: 8_000, idLow: this.#filled++ }));
      await this.pass(DAY, DAY / 4);
    }
  }

  /**
   * Starts a retention check, loses leadership after `entries` further entries, and leads again without the uncommitted
   * ones.
   */
  async loseLeadershipAfter(entries: number, idLow: number): Promise<void> {
    for (let i = 0; i < 2; i++) this.broker.sent(this.session, 'U', 0, makeBatch({ bodyBytes: 8_000, idLow }));
    const { replica, clock } = this.broker;
    replica.passTime(DAY / 2);
    clock.advance(DAY / 2);
    for (let i = 0; i < entries; i++) {
      await new Promise(setImmediate);
      clock.runDeferred();
      if (entries % 3 > 0 || i < entries - 1) replica.commit();
    }
    replica.truncateFrom(replica.appliedIndex() + 1);
    replica.follow(replica.role().term + 1);
    replica.leadReady();
    await this.settle();
  }

  async ask(op: Parameters<TimerHarness['broker']['request']>[1], body: unknown): Promise<unknown> {
    const id = this.broker.request(this.session, op, body as never);
    await this.settle();
    return this.session.answers.get(id);
  }

  /** @returns the last byte of each batch that a pull of the queue returns */
  async bodies(queueId = 0, topic = 'T', offset = 0): Promise<number[]> {
    const id = this.broker.pull(this.session, { topic, queueId, offset });
    await this.settle();
    const { batches } = this.session.answers.get(id) as PullResponse;
    const raw = this.session.raws.get(id) as Uint8Array;
    let at = 0;
    return batches.map(({ sizeBytes }) => {
      at += sizeBytes;
      return raw[at - 1] as number;
    });
  }

  /** Checks that another replica, which starts from the saved state at the log's start, reaches the same state. */
  expectTheSameElsewhere(): void {
    const { replica, machine } = this.broker;
    const all = replica.positions;
    const first = all.findIndex((position) => position >= this.start);
    const before = new BrokerStateMachine({ brokerName: 'broker-a', queues: new MemoryQueues(), ids: new MemoryIds() });
    replica.replay(before, 1, first);
    before.onSegmentStart(this.start);
    const queues = new MemoryQueues();
    const other = new BrokerStateMachine({ brokerName: 'broker-a', queues, ids: new MemoryIds() });
    other.restore(before.snapshot());
    replica.replay(other, first + 1, all.length);
    expect(other.digest()).toBe(machine.digest());
    expect(Buffer.from(other.snapshot()).equals(Buffer.from(machine.snapshot()))).toBe(true);
    // Every message that waits or is in a queue must be available without the deleted part of the log.
    for (const topic of machine.topics.all()) {
      for (const { queueId, logMinOffset } of topic.queues) {
        const wanted = this.broker.queues
          .queue(topic.name, topic.id, queueId)
          .rows.filter(({ baseOffset }) => baseOffset >= logMinOffset);
        const found = queues
          .queue(topic.name, topic.id, queueId)
          .rows.filter(({ baseOffset }) => baseOffset >= logMinOffset);
        expect([topic.name, queueId, found]).toEqual([topic.name, queueId, wanted]);
      }
    }
  }
}
