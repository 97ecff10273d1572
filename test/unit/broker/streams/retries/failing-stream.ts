import { queueKey } from '../../../../../src/broker/admin/topics/state/topics.ts';
import type { SendBackRequest, SentBackMessage } from '../../../../../src/protocol/operations/retries.ts';
import { Op } from '../../../../../src/protocol/operations.ts';
import { makeBatch } from '../../../../tools/support/fake-broker.ts';
import { SmallDisks } from '../../storage/retention/backlog/small-disks.ts';

export const MEMBER = { group: 'g', member: 'm' };
export const JOIN = {
  ...MEMBER,
  topics: ['clicks', 'jobs'],
  strategy: 'sticky',
  sessionTimeoutMs: 60_000,
  retries: true,
} as const;

type Delay = Partial<Pick<SentBackMessage, 'delayLevel' | 'delayMs'>>;

/** The group `g`, whose member sends its messages back. */
export class FailingStream extends SmallDisks {
  constructor() {
    super({ segments: 100 });
  }

  /** Joins, and stores a batch with a message for each delay. @returns the request that sends them back */
  received(delays: readonly Delay[], topic = 'jobs'): SendBackRequest {
    this.broker.ask(this.session, Op.groupJoin, JOIN);
    const first = this.broker.sent(this.session, topic, 0, makeBatch({ count: delays.length }))[1] as number;
    const epoch =
      this.state.groups.named('g')?.owned.get(queueKey(this.state.topics.named(topic)?.id ?? 0, 0))?.ownerEpoch ?? 0;
    const messages = delays.map((delay, i) => ({
      offset: first + i,
      attempts: 1,
      delayLevel: 0,
      delayMs: 0,
      ...delay,
    }));
    return { ...MEMBER, epoch, topic, queueId: 0, maxReconsumeTimes: 9, messages };
  }

  /** Afterwards the group has no member, and no lag in the topic. */
  async fail(delays: readonly Delay[], topic = 'jobs'): Promise<void> {
    const request = this.received(delays, topic);
    await this.ask(Op.sendBack, request);
    await this.ask(Op.groupLeave, MEMBER);
    this.place('g', (request.messages.at(-1)?.offset ?? 0) + 1, this.state.topics.named(topic)?.id);
  }

  async retrying(topic = ''): Promise<number | null | undefined> {
    return (await this.ask(Op.groupLag, { group: 'g', topic })).retrying;
  }

  async pass(ms: number): Promise<void> {
    this.broker.replica.passTime(ms);
    this.broker.clock.advance(ms);
    await this.settle();
  }

  /** Restores a snapshot, and leads again with nothing in memory. */
  async restart(): Promise<void> {
    const { replica } = this.broker;
    replica.follow(replica.role().term + 1);
    this.state.restore(this.state.snapshot());
    replica.hotFrom = replica.endPosition();
    replica.leadReady();
    await this.settle();
  }
}
