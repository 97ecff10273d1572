import { expect } from 'vitest';
import { ReceivedBatch, type ReceivedMessage } from '../../../../../src/client/messages/message.ts';
import type {
  ListedSchedule,
  MessageTemplate,
  ScheduleTiming,
} from '../../../../../src/protocol/operations/schedules.ts';
import { Op } from '../../../../../src/protocol/operations.ts';
import { EntryType } from '../../../../../src/replica/types.ts';
import { BrokerHarness } from '../../../../tools/support/fake-broker.ts';
import { newTopic } from '../../../../tools/support/topic-requests.ts';

export const NAMED = { topic: 'T', name: 's' };
export const TEMPLATE: MessageTemplate = { bodyBase64: 'Z28=', keys: [], properties: [] };

/** A leading broker with the topic T, and short ways to ask it about schedules. */
export class SchedulingBroker extends BrokerHarness {
  readonly operator = this.session();
  /** The messages that were placed in a queue, in log order. */
  readonly placed: ReceivedMessage[] = [];

  constructor() {
    super();
    const apply = this.machine.apply.bind(this.machine);
    this.machine.apply = (entry): void => {
      const queue =
        entry.type === EntryType.guarded ? this.machine.topics.queue(entry.topicId, entry.queueId) : undefined;
      const offset = queue?.nextOffset ?? 0;
      apply(entry);
      if (queue === undefined || queue.nextOffset === offset) return;
      const place = { topic: queue.topic.name, brokerName: 'broker-a', queueId: entry.queueId };
      this.placed.push(new ReceivedBatch(entry.body.slice(), place, offset, entry.logTimeMs).at(offset));
    };
    this.replica.leadReady();
    this.replica.settle();
    this.createTopic();
  }

  get nowMs(): number {
    return this.replica.logTimeMs();
  }

  createTopic(): void {
    this.ask(this.operator, Op.topicPut, newTopic(this, 'T', { queues: 4 }));
  }

  set(timing: Partial<ScheduleTiming>, message: Partial<MessageTemplate> = {}, name = 's'): unknown {
    const definition = { timing: { missed: 'once', ...timing }, message: { ...TEMPLATE, ...message } } as const;
    return this.ask(this.operator, Op.scheduleSet, { ...NAMED, name, ...definition });
  }

  shown(name = 's'): ListedSchedule | undefined {
    return this.ask(this.operator, Op.scheduleList, { ...NAMED, name, after: '' }).schedules[0];
  }

  /** Lets time pass on both clocks, without committing what the broker proposes. */
  wait(ms: number): void {
    this.replica.passTime(ms);
    this.clock.advance(ms);
  }

  /** Lets time pass in steps, and commits after each. */
  run(ms: number, stepMs = 100): void {
    for (let passedMs = 0; passedMs < ms; passedMs += stepMs) {
      this.wait(stepMs);
      this.replica.settle();
    }
  }

  /**
   * The group has no leader for a while. Then another replica leads, which has only the snapshot and the rest of the
   * log.
   */
  failOver(outageMs = 0): void {
    this.replica.follow(this.replica.role().term + 1);
    expect(this.machine.restore(this.machine.snapshot())).toBe(true);
    this.wait(outageMs);
    this.replica.leadReady();
    this.replica.settle();
  }

  /** Due times of the placed messages, counted from `fromMs`. */
  dues(fromMs: number): number[] {
    return this.placed.map(({ schedule }) => (schedule?.dueAtMs as number) - fromMs);
  }
}
