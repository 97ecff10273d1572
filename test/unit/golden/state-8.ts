import { expect } from 'vitest';
import { dedupProperties } from '../../../src/protocol/dedup.ts';
import { EntryType } from '../../../src/replica/types.ts';
import { TOPIC_ID } from './state-5.ts';
import { Level7Entries } from './state-7.ts';

export const SCHEDULE = {
  topicId: TOPIC_ID,
  name: 'nightly',
  timing: '{"cron":"0 5 * * *","missed":"once"}',
  message: '{"body":""}',
};
export const PRIORITY_TOPIC = {
  type: 'priorityTopicPut',
  name: 'ranked',
  incarnation: 78,
  version: 1,
  places: [['a', 3, -1]],
  perm: 6,
  messageType: 'normal',
  replication: 2,
  deleted: false,
  priorities: 3,
  isKnown: false,
} as const;

/** Adds entries for the tables that level 8 brought. */
export class Level8Entries extends Level7Entries {
  override addAll(): void {
    super.addAll();
    this.command({ type: 'historyBegin', id: 2 ** 50 });
    this.command(PRIORITY_TOPIC);
    this.command({ type: 'scheduleSet', ...SCHEDULE, nextDueMs: this.replica.logTimeMs() + 3_600_000 });
    this.batch({ properties: [dedupProperties('order-4711', 3_600_000)] }, EntryType.guarded);
    expect(this.machine.dedupKeys.size).toBe(1);
    this.#control();
    this.#popByKey();
    const classic = { group: 'classic', member: 'm1' };
    const join = { address: '10.0.0.7:40000', topics: ['orders'], sessionTimeoutMs: 10_000, retries: false };
    this.command({ type: 'groupJoinClient', ...classic, ...join, strategy: 'byClients' });
    this.command({ type: 'queuesLock', ...classic, queues: [[TOPIC_ID, 1]] });
  }

  #control(): void {
    const group = 'mailer';
    this.command({ type: 'groupSettingsSet', group, maxAttempts: 5, retryDelaysMs: [1_000, 10_000], order: 'key' });
    this.command({
      type: 'groupLimit',
      group,
      topic: 'orders',
      messages: 100,
      perMs: 60_000,
      concurrency: 5,
      part: 0,
      parts: 2,
    });
    this.command({ type: 'groupRateCharge', group, topic: 'orders', messages: 3 });
    this.command({ type: 'groupPause', group, forMs: 600_000, isBackOff: false });
  }

  /** Of four messages, two are with a consumer and two wait for their key. */
  #popByKey(): void {
    const place = { group: 'by-key', topicId: TOPIC_ID, queueId: 0 };
    const from = this.machine.topics.queue(TOPIC_ID, 0)?.minOffset as number;
    this.command({ type: 'popLook', ...place, from, count: 4 });
    this.command({ type: 'popPick', ...place, from, distances: [0, 2], invisibleMs: 60_000 });
    expect(this.machine.pop.queue(place.group, TOPIC_ID, 0)?.waiting.size).toBe(2);
  }
}
