import { setImmediate as nextTurn } from 'node:timers/promises';
import { expect, vi } from 'vitest';
import { FeatureLevelRaiser } from '../../../../../../src/broker/admin/settings/feature-level-raiser.ts';
import {
  FEATURE_LEVELS,
  LOWEST_SERVED_LEVEL,
} from '../../../../../../src/broker/admin/settings/state/feature-level.ts';
import { Leadership } from '../../../../../../src/broker/context.ts';
import { type Command, encodeCommand } from '../../../../../../src/broker/state/commands.ts';
import { BrokerStateMachine } from '../../../../../../src/broker/state/state-machine.ts';
import type { DiskSpace } from '../../../../../../src/io/disk.ts';
import type { PullResponse } from '../../../../../../src/protocol/operations/pull.ts';
import { Op, type RequestOp, type Requests, type Responses } from '../../../../../../src/protocol/operations.ts';
import { EntryType } from '../../../../../../src/replica/types.ts';
import { BrokerHarness, makeBatch } from '../../../../../tools/support/fake-broker.ts';
import type { FakeSession } from '../../../../../tools/support/fake-session.ts';
import { MemoryIds, MemoryQueues } from '../../../../../tools/support/fake-stores.ts';
import { newTopic } from '../../../../../tools/support/topic-requests.ts';

export const SEGMENT = 64 * 1024;
export const DAY = 24 * 3_600_000;

/** Until the test ends, leaders raise no level and serve at level 13. So they leave a state as those of 0.7.0 did. */
function serveLevel13(): void {
  for (const method of ['check', 'afterApply'] as const)
    vi.spyOn(FeatureLevelRaiser.prototype, method).mockReturnValue();

  const { levelApplied } = Leadership.prototype;
  vi.spyOn(Leadership.prototype, 'levelApplied').mockImplementation(function (this: Leadership, level) {
    return levelApplied.call(this, level >= FEATURE_LEVELS.v13 ? LOWEST_SERVED_LEVEL : level);
  });
}

/**
 * The leader of three replicas whose volumes have room for 20 segments and the reserve. Topics: jobs (id 1, two
 * queues), clicks (id 2, which has had a reader).
 */
export class SmallDisks {
  /** Segments' worth of other files on each disk; the first is the leader's. */
  foreign = [0, 0, 0];
  /** Set while the files before a trim are not deleted yet. */
  filesBegin: number | null = null;
  /** The followers' last reports, if they have sent none since. */
  #reports: (DiskSpace & { readonly position: number })[] | null = null;
  readonly broker: BrokerHarness;
  readonly session: FakeSession;
  readonly state: BrokerStateMachine;
  readonly #volumeBytes: number;
  #jobs = 0;

  constructor({ percent = null as number | null, segments = 22, holdsLevel = false } = {}) {
    this.#volumeBytes = segments * SEGMENT;
    const space = (): Promise<DiskSpace> => Promise.resolve(this.#disk(0));
    const diskWatermark = {
      percent,
      reserveBytes: 2 * SEGMENT,
      segmentBytes: SEGMENT,
      space,
      voters: () => 3,
      filesBegin: () => this.filesBegin ?? this.state.startPosition(),
      others: () => this.#reports ?? [this.#disk(1), this.#disk(2)],
    };
    if (holdsLevel) serveLevel13();
    this.broker = new BrokerHarness({}, SEGMENT, {}, { diskWatermark });
    this.state = this.broker.machine;

    // A leader measures its disk at once, which needs the fields above.
    this.broker.replica.leadReady();
    if (holdsLevel) this.run({ type: 'featureLevelRaise', level: FEATURE_LEVELS.v13 });
    const admin = this.broker.session();
    for (const [topic, queues] of Object.entries({ jobs: 2, clicks: 1 }))
      this.broker.ask(admin, Op.topicPut, newTopic(this.broker, topic, { queues }));
    this.session = this.broker.session();
    this.broker.markRead('clicks');
  }

  #disk(replica: number): DiskSpace {
    const logBytes = this.broker.replica.diskBytes(this.state.startPosition(), this.state.endPosition);
    return {
      totalBytes: this.#volumeBytes,
      freeBytes: this.#volumeBytes - logBytes - (this.foreign[replica] as number) * SEGMENT,
    };
  }

  delayReports(): void {
    this.#reports = [1, 2].map((replica) => ({ ...this.#disk(replica), position: this.state.endPosition }));
  }

  /** The followers have not reported their disks yet, until delayReports(). */
  withholdReports(): void {
    this.#reports = [];
  }

  get deletedSegments(): number {
    return this.state.startPosition() / SEGMENT;
  }

  get drops(): string[] {
    return this.state.drops.all().map(({ group, topic, messages, cause }) => `${group} ${topic} ${messages} ${cause}`);
  }

  run(command: Command): void {
    this.broker.replica.propose(EntryType.command, 0, 0, 0, encodeCommand(command));
    this.broker.replica.settle();
  }

  /** Sets the offset of a group in the first queue of a topic. */
  place(group: string, offset: number, topicId = 1): void {
    this.run({ type: 'groupResetOffset', group, topicId, queueId: 0, offset });
  }

  /** Each body consists of the job's number. */
  sendJobs(count: number, queueId = 0): void {
    for (let i = 0; i < count; i++) this.broker.sent(this.session, 'jobs', queueId, makeBatch({ idLow: this.#jobs++ }));
  }

  /** @returns whether all messages were taken; four fill a segment */
  fill(segments: number, topic = 'clicks'): boolean {
    const send = (): boolean => this.broker.sent(this.session, topic, 0, makeBatch({ bodyBytes: 14_000 }))[0] === 0;
    return Array.from({ length: 4 * segments }, send).every(Boolean);
  }

  /** Lets log time pass, and runs a check of retention to its end. */
  async check(days = 0): Promise<void> {
    this.beginCheck(days);
    await this.settle();
  }

  beginCheck(days: number): void {
    this.broker.replica.passTime(days * DAY);
    this.broker.clock.advance(10_000);
  }

  /** @param beforeApply called before each run of entries is applied */
  async settle(beforeApply?: () => void): Promise<void> {
    for (let turn = 0; turn < 60; turn++) {
      await nextTurn();
      this.broker.clock.runDeferred();
      beforeApply?.();
      this.broker.replica.settle();
    }
  }

  async ask<O extends RequestOp>(op: O, body: Requests[O]): Promise<Responses[O]> {
    const id = this.broker.request(this.session, op, body);
    await this.settle();
    return this.session.answers.get(id) as Responses[O];
  }

  pop(more: Partial<Requests[typeof Op.pop]> = {}): Promise<Responses[typeof Op.pop]> {
    const request = {
      group: 'g',
      topic: 'jobs',
      queueId: 0,
      maxMessages: 32,
      maxBytes: 1 << 20,
      waitMs: 0,
      maxAttempts: 9,
    };
    return this.ask(Op.pop, { ...request, from: 'first', invisibleMs: 10_000, ordered: false, tagHashes: [], ...more });
  }

  /** The numbers of the retained jobs. One pull may end with a run of copies. */
  async read(topic = 'jobs', queueId = 0): Promise<number[]> {
    const queue = this.state.topics.named(topic)?.queues[queueId];
    const numbers: number[] = [];
    let offset = queue?.minOffset ?? 0;
    do {
      const id = this.broker.pull(this.session, { topic, queueId, offset });
      await this.settle();
      const { batches, nextOffset } = this.session.answers.get(id) as PullResponse;
      let end = 0;
      for (const { sizeBytes } of batches) {
        end += sizeBytes;
        numbers.push(this.session.raws.get(id)?.[end - 1] as number);
      }
      if (nextOffset <= offset) break;
      offset = nextOffset;
    } while (offset < (queue?.nextOffset ?? 0));
    return numbers;
  }

  /** A replica that replays the log, and one that restores a snapshot, have the same state. */
  expectSameElsewhere(): void {
    const other = new BrokerStateMachine({ brokerName: 'broker-a', queues: new MemoryQueues(), ids: new MemoryIds() });
    this.broker.replica.replay(other, 1, this.broker.replica.positions.length);
    other.restore(other.snapshot());
    expect(Buffer.from(other.snapshot()).equals(this.state.snapshot())).toBe(true);
  }
}
