import { AssertionError } from '../../../../base/assert.ts';
import { UnitBatch } from '../../../../log/indexes/consume-queue-types.ts';
import { dlqTopicOf, isDlqTopic } from '../../../../protocol/names.ts';
import type { OldBacklog } from '../../../../protocol/operations/backlogs.ts';
import { MAX_DIAGNOSED } from '../../../../protocol/operations/diagnosis.ts';
import { LevelOf } from '../../../admin/settings/state/feature-level.ts';
import type { QueueState } from '../../../admin/topics/state/topics.ts';
import type { BrokerContext } from '../../../context.ts';
import type { Lifecycle } from '../../../lifecycle.ts';
import type { Deadline } from '../../../requests/deadlines.ts';
import { oldestTimeMs } from '../../../streams/offsets/backlog.ts';
import type { DiskGuard } from '../disk-guard.ts';
import { DISK_THRESHOLDS } from '../disk-thresholds.ts';
import type { CopyCosts } from './copy-costs.ts';
import type { Backlog, KeptOffsets } from './state/backlogs.ts';

/** A topic pins the log if its backlog has at least this share of the size of the largest one. */
const PINNING_SHARE = 0.25;
/**
 * If less than this share of the messages from a backlog's first one on is unfinished, an old job is the cause rather
 * than slow workers. The report then names that job.
 */
const OLD_JOB_SHARE = 0.1;
/** Dead letters are meant to outlast the retention. From this age on, they seem forgotten. */
const OLD_LETTER_MS = 7 * 24 * 3_600_000;

/** For some queues, an offset: a backlog that begins before it is reported. */
type Borders = ReadonlyMap<QueueState, number>;

/** The reported backlogs of one group in one topic. */
interface Tally {
  /** The one that keeps the most messages. */
  longest: Backlog;
  readonly backlogs: Backlog[];
  messages: number;
  pinsDisk: boolean;
}

const lengthOf = ({ queue, from }: Backlog): number => queue.nextOffset - from;
const nameOf = ({ group, topic, pinsDisk }: OldBacklog): string => `${group} ${topic} ${pinsDisk}`;

/**
 * Finds, at the leader, the kept backlogs that are older than the retention or pin a crowded disk, and old dead
 * letters. A forgotten consumer group shows up here. The result is `observations.oldBacklogs`, which the metrics,
 * `ledgermq cluster check` and the error `DISK_FULL` report.
 */
export class BacklogWatch implements Deadline, Lifecycle {
  readonly #context: BrokerContext;
  readonly #disks: DiskGuard;
  readonly #costs: CopyCosts;
  readonly #unit = new UnitBatch(1);
  #isSearching = false;
  dueMs = 0;
  slot = -1;

  constructor(context: BrokerContext, disks: DiskGuard, costs: CopyCosts) {
    this.#context = context;
    this.#disks = disks;
    this.#costs = costs;
    // The errors of refused sends name the backlog that fills the disks, so the search must not wait for the next
    // check.
    disks.onChange = () => this.due();
  }

  becameReady(): void {
    this.#context.deadlines.set(this, this.#context.limits.retentionCheckMs);
  }

  leadershipLost(): void {
    this.#context.deadlines.remove(this);
  }

  due(): void {
    const { deadlines, leadership, limits, metrics, observations } = this.#context;
    if (!leadership.ready) return;
    deadlines.set(this, limits.retentionCheckMs);
    if (this.#isSearching) return;
    this.#isSearching = true;
    const { signal } = leadership;
    this.#search()
      .then((found) => {
        if (signal.aborted) return;
        const known = new Set(observations.oldBacklogs.map(nameOf));
        for (const { group, topic, messages, ageMs, pinsDisk } of found.filter(
          (backlog) => !known.has(nameOf(backlog)),
        ))
          metrics.event(pinsDisk ? 'backlog fills the disks' : 'backlog older than retention', {
            group,
            topic,
            messages,
            ageMs,
          });
        observations.oldBacklogs = found;
      })
      .catch((error: unknown) => {
        // A trim has removed what was being read, or it is being repaired. The last result stays until the next search.
        if (error instanceof AssertionError) throw error;
      })
      .finally(() => {
        this.#isSearching = false;
      });
  }

  /** @returns those that pin the disks first, then the longest */
  async #search(): Promise<OldBacklog[]> {
    const { replica, scheduler, state } = this.#context;
    if (!state.backlogPolicies.keepsAny) return [];
    const moment = { logTimeMs: replica.logTimeMs(), upTo: state.endPosition };
    const kept = await scheduler.run(state.backlogs.keptOffsets(moment, scheduler), { priority: 'background' });
    const old = await this.#old(kept, moment.logTimeMs, state.setting('retentionMs'));
    const oldLetters = await this.#oldLetters(kept, moment.logTimeMs);
    const pinning = await this.#pinning(kept);
    if (old.size + oldLetters.size + pinning.size === 0) return [];
    const tallies = new Map<string, Tally>();
    const visit = (backlog: Backlog): void => {
      const { group, queue, from } = backlog;
      const pinsDisk = from < (pinning.get(queue) ?? 0);
      const borders = queue.topic.name === dlqTopicOf(group) ? oldLetters : old;
      const isOld = from < (borders.get(queue) ?? 0);
      if (!backlog.isKept || !(pinsDisk || isOld)) return;
      const name = `${group} ${queue.topic.name}`;
      if (!tallies.has(name) && tallies.size >= (pinsDisk ? 2 : 1) * MAX_DIAGNOSED) return;
      const tally = tallies.getOrInsert(name, { longest: backlog, backlogs: [], messages: 0, pinsDisk });
      tally.backlogs.push(backlog);
      tally.messages += state.backlogs.countBefore(backlog, queue.nextOffset);
      tally.pinsDisk ||= pinsDisk;
      if (lengthOf(backlog) > lengthOf(tally.longest)) tally.longest = backlog;
    };
    await scheduler.run(state.backlogs.each(moment, scheduler, visit), { priority: 'background' });
    const worst = [...tallies.values()].sort(
      (a, b) => Number(b.pinsDisk) - Number(a.pinsDisk) || this.#keptBy(b) - this.#keptBy(a),
    );
    const found: OldBacklog[] = [];
    for (const tally of worst.slice(0, MAX_DIAGNOSED)) found.push(await this.#described(tally, moment.logTimeMs));
    return found;
  }

  /** Whether the finished jobs behind an unfinished one are deleted. */
  #isThinned({ topic }: QueueState): boolean {
    return this.#context.state.retentions.of(topic) === undefined;
  }

  /** The most messages that a tally's backlogs keep on the disks in one queue. */
  #keptBy({ longest, messages }: Tally): number {
    return this.#isThinned(longest.queue) ? Math.min(messages, lengthOf(longest)) : lengthOf(longest);
  }

  async #described({ longest, backlogs, messages, pinsDisk }: Tally, logTimeMs: number): Promise<OldBacklog> {
    let oldestMs = logTimeMs;
    for (const { queue, from } of backlogs) oldestMs = Math.min(oldestMs, await this.#timeOf(queue, from));
    const { group, queue, from, popped } = longest;
    const isOneJob =
      popped !== null && messages < OLD_JOB_SHARE * lengthOf(longest) && !(pinsDisk && this.#isThinned(queue));
    const ageMs = Math.floor(logTimeMs - oldestMs);
    return {
      group,
      topic: queue.topic.name,
      messages,
      ageMs,
      pinsDisk,
      ...(isOneJob && { oldJob: { queueId: queue.queueId, offset: from } }),
    };
  }

  /** The borders of the backlogs that are older than `ageMs`. @param ageMs 0: no backlog is old */
  async #old(kept: Iterable<readonly [QueueState, number]>, logTimeMs: number, ageMs: number): Promise<Borders> {
    const borders = new Map<QueueState, number>();
    if (ageMs === 0) return borders;
    for (const [queue, from] of kept)
      if ((await this.#timeOf(queue, from)) < logTimeMs - ageMs)
        borders.set(queue, await queue.offsetAtTime(logTimeMs - ageMs));
    return borders;
  }

  async #oldLetters(kept: KeptOffsets, logTimeMs: number): Promise<Borders> {
    // Below this level, the kept letters may begin with retried ones.
    if (this.#context.state.featureLevel < LevelOf.lastingLetters) return new Map();

    const letters = [...kept].filter(([{ topic }]) => isDlqTopic(topic.name));
    return this.#old(letters, logTimeMs, OLD_LETTER_MS);
  }

  /**
   * The borders of the backlogs that pin the log on crowded disks. Backlogs do that if they take too much of the log to
   * be copied, or if retention names them as its reason to wait. Of the topics with the largest copies, the backlogs
   * that begin in the older half of the log are reported.
   */
  async #pinning(kept: KeptOffsets): Promise<Borders> {
    const { observations, scheduler, state } = this.#context;
    const { starts } = state.segments;
    const borders = new Map<QueueState, number>();
    const middle = starts[starts.length >> 1]?.position;
    const last = starts.at(-1)?.position ?? 0;
    if (middle === undefined || kept.size === 0 || this.#disks.usedPercent < DISK_THRESHOLDS.reporting) return borders;
    const erases = this.#disks.usedPercent < DISK_THRESHOLDS.cleaning;
    const { reaches, shares } = await this.#costs.survey(kept, last, { erases, unpaidBytes: 0 });
    if (reaches.at(-1)?.position === last && observations.retentionWait?.reason !== 'backlog') return borders;
    const ends = await scheduler.run(state.segments.offsetsAt(middle, scheduler), { priority: 'background' });
    const largest = [...shares.values()].reduce((a, b) => Math.max(a, b), 0);
    for (const [topic, share] of shares) {
      if (share < PINNING_SHARE * largest) continue;
      for (const queue of topic.queues)
        borders.set(queue, Math.max(queue.logMinOffset, ends.get(topic.id)?.[queue.queueId] ?? 0));
    }
    return borders;
  }

  /** Log time of a message; Infinity if it cannot be read. */
  async #timeOf(queue: QueueState, offset: number): Promise<number> {
    const { scheduler } = this.#context;
    if (scheduler.shouldYield()) await scheduler.pause('background');
    return (await oldestTimeMs(queue, offset, this.#unit)) ?? Number.POSITIVE_INFINITY;
  }
}
