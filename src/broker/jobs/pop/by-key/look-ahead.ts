import { AssertionError } from '../../../../base/assert.ts';
import { LedgerError } from '../../../../protocol/errors.ts';
import type { TopicState } from '../../../admin/topics/state/topics.ts';
import type { BrokerContext } from '../../../context.ts';
import { type PopSearch, type PopSource, REST_MS } from '../serving/search.ts';
import type { ParkedPops } from '../waiting/parked-pops.ts';
import type { KeyedPops } from './keyed-pops.ts';
import type { ServedRequest } from './pop-order.ts';

/** Queues of one group and topic that are prepared at the same time. */
const QUEUES_AT_ONCE = 8;
/** New messages are read for this time after a group's last pop. Its workers may all be busy, or gone. */
const FOLLOW_MS = 300_000;

interface Parts {
  readonly context: BrokerContext;
  readonly keyed: KeyedPops;
  readonly search: PopSearch;
  readonly parked: ParkedPops;
}

/** A fair group on one topic, whose new messages are read for their keys. */
interface Follower {
  readonly topic: TopicState;
  /** The group's last pop, widened to all queues, and the monotonic time of that pop. */
  request: ServedRequest;
  poppedMs: number;
  isRunning: boolean;
  /** By queue id: the monotonic time until which it is left out after an error. */
  readonly resting: Map<number, number>;
}

/**
 * Reads the keys of fair groups in the background, up to the end of each queue. A pop reads further keys only if no
 * known key has a job that may start. So after a million jobs of one key, pops alone would not find the one job of
 * another key until the million had started.
 */
export class LookAhead {
  readonly #parts: Parts;
  /** By topic id and group. An entry stays until forgetGroup(), forgetTopic() or the end of the leadership. */
  readonly #followers = new Map<number, Map<string, Follower>>();
  /** The followed topics that got messages in the entries that are being applied. */
  readonly #grown = new Set<number>();

  constructor(parts: Parts) {
    this.#parts = parts;
  }

  /** A pop of a fair group has searched the topic. */
  popped(topic: TopicState, served: ServedRequest): void {
    const request = served.queueId < 0 ? served : { ...served, queueId: -1 };
    const poppedMs = this.#parts.context.clock.monotonicMs();
    const ofTopic = this.#followers.get(topic.id) ?? new Map<string, Follower>();
    const follower = ofTopic.get(request.group) ?? { topic, request, poppedMs, isRunning: false, resting: new Map() };
    follower.request = request;
    follower.poppedMs = poppedMs;
    this.#followers.set(topic.id, ofTopic.set(request.group, follower));
    void this.#run(follower);
  }

  grew(topicId: number): void {
    if (this.#followers.has(topicId)) this.#grown.add(topicId);
  }

  afterApply(): void {
    if (this.#grown.size === 0) return;
    const followers = [...this.#grown].flatMap((topicId) => [...(this.#followers.get(topicId)?.values() ?? [])]);
    this.#grown.clear();
    for (const follower of followers) void this.#run(follower);
  }

  /**
   * The group's limits have changed, it has forgotten a topic, or it was deleted. Its next pop tells what applies now.
   */
  forgetGroup(group: string): void {
    for (const [topicId, ofTopic] of this.#followers)
      if (ofTopic.delete(group) && ofTopic.size === 0) this.#followers.delete(topicId);
  }

  forgetTopic(topicId: number): void {
    this.#followers.delete(topicId);
  }

  clear(): void {
    this.#followers.clear();
  }

  async #run(follower: Follower): Promise<void> {
    if (follower.isRunning) return;
    const { scheduler } = this.#parts.context;
    follower.isRunning = true;
    for (let sources = this.#next(follower, 0); sources.length > 0;) {
      await Promise.all(sources.map((source) => this.#prepare(follower, source)));
      if (scheduler.shouldYield()) await scheduler.pause('background');
      sources = this.#next(follower, (sources.at(-1) as PopSource).queue.queueId + 1);
    }
    follower.isRunning = false;
  }

  #next(follower: Follower, firstQueueId: number): PopSource[] {
    const { context, search } = this.#parts;
    const { topic, request, poppedMs, resting } = follower;
    const nowMs = context.clock.monotonicMs();
    const isFollowed = this.#followers.get(topic.id)?.get(request.group) === follower && nowMs - poppedMs < FOLLOW_MS;
    if (!isFollowed || context.signal.aborted || context.leadership.refusal() !== null) return [];
    const sources = search.toPrepare(topic, request, context.replica.logTimeMs(), firstQueueId, QUEUES_AT_ONCE);
    return sources.filter(({ queue }) => (resting.get(queue.queueId) ?? nowMs) <= nowMs);
  }

  /** Errors are not reported here. If one lasts, a pop that finds no job meets it, and tells its client. */
  async #prepare({ request, resting }: Follower, source: PopSource): Promise<void> {
    const { context, keyed, parked } = this.#parts;
    const { group, queue } = source;
    try {
      await keyed.prepare(source, request);
    } catch (error) {
      if (error instanceof AssertionError) throw error;
      if (!(error instanceof LedgerError && error.code === 'FENCED'))
        resting.set(queue.queueId, context.clock.monotonicMs() + REST_MS);
    }
    parked.wakeGroup(queue.topic.id, group);
  }
}
