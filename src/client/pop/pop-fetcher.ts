import type { ClientCore } from '../client-core.ts';
import { silenceError } from '../connections/silence-error.ts';
import { backoffMs } from '../waiting/backoff.ts';
import { AHEAD_MS } from './fetch-ahead.ts';
import { IdlePause } from './idle-pause.ts';
import { LeaderWatch } from './leader-watch.ts';
import type { PopHandlers } from './pop-handlers.ts';
import type { PopSettings } from './pop-settings.ts';
import { MAX_POPS, NEAR_POPS, PopShares } from './pop-shares.ts';
import type { PopSource } from './pop-source.ts';
import { PoppedMessage } from './popped-message.ts';
import type { TurnEnd } from './turn-end.ts';

/** A pop that gets all it asked for indicates a backlog. A pop for one message would always do so. */
const MIN_SHARE = 2;
/** A full pop that took long indicates no backlog, but this many in a row do: the broker may be distant or slow. */
const SLOW_FULL_POPS = 8;
/** A pop keeps handlers from other sources for at most this time: its broker group may be down. */
const MAX_CLAIM_MS = 250;
/**
 * Of one client. A broker lets only so many pops of a connection wait, and each of thousands of workers needs its first
 * one more than another worker its second.
 */
const MAX_SPARE_POPS = 1_024;
/** Pause after a failed pop. */
const FAILED_BACKOFF = { baseMs: 100, factor: 2, capMs: 5_000, jitter: true } as const;

export interface FetcherPorts {
  readonly turnEnd: TurnEnd;
  /** As PopSource.pop(). */
  pop(source: PopSource, maxMessages: number, waitMs: number): Promise<PoppedMessage[] | null>;
  isPaused(topic: string): boolean;
}

/** The pops of one source. */
interface Feed {
  readonly source: PopSource;
  readonly idlePause: IdlePause;
  flow: 'idle' | 'steady' | 'backlog';
  /** Unanswered pops, the messages that they ask for, and those of them that other sources must leave to this one. */
  pops: number;
  asked: number;
  claimed: number;
  readonly shares: PopShares;
  /** Waiting pops that were full since any pop was not. */
  fullPops: number;
  /**
   * A pop for a backlog got nothing under a limit, and all pops since then were full. The waiting pops take each place
   * that becomes free, so a quick, full answer does not show that a further pop would get a message.
   */
  isAtLimit: boolean;
  /** It pauses after a pop that has failed, or that the broker did not hold. */
  isResting: boolean;
  failures: number;
}

interface NextPop {
  readonly count: number;
  readonly waitMs: number;
}

/**
 * Pops messages for the handlers. The last answer of a source decides how it is asked:
 *
 *  - `idle`: one pop waits at the broker, for the free handlers.
 *  - `steady`: messages arrive. Several pops wait and share the free handlers, so that one is still there while the
 *    others are being served (pop-shares.ts). The leader can then take each message in the write group of its send.
 *  - `backlog`: the last pop was full at once, or many were full. Pops do not wait, and sources with a backlog rotate.
 *
 * Quick handlers also get messages ahead (fetch-ahead.ts). A pop that asks for those waits only briefly: messages that
 * come later may be slow ones, which idle consumers must get.
 */
export class PopFetcher {
  readonly #core: ClientCore;
  readonly #settings: PopSettings;
  readonly #handlers: PopHandlers;
  readonly #ports: FetcherPorts;
  readonly #leaders: LeaderWatch;
  /** The source that has popped last is last. */
  #feeds: Feed[] = [];
  /** Sum over the feeds. */
  #claimed = 0;
  #isDue = false;

  constructor(core: ClientCore, settings: PopSettings, handlers: PopHandlers, ports: FetcherPorts) {
    this.#core = core;
    this.#settings = settings;
    this.#handlers = handlers;
    this.#ports = ports;
    this.#leaders = new LeaderWatch(
      core,
      (brokerName, silentMs) => this.#reportSilence(brokerName, silentMs),
      // Only a renewal tells a new leader who has a job, and so whom to tell of its removal.
      (brokerName) => void handlers.renewNow(handlers.jobsFrom(brokerName)),
    );
    handlers.onRoom = () => this.wake();
  }

  /** Pops from these sources from now on, and from no others. Call it after each change of a route or link. */
  follow(sources: readonly PopSource[]): void {
    const current = new Set(sources);
    const kept = this.#feeds.filter(({ source }) => current.has(source));
    const added = current.difference(new Set(kept.map(({ source }) => source)));
    this.#feeds = [...kept, ...Array.from(added, (source) => this.#newFeed(source))];
    this.#leaders.follow(new Set(sources.map(({ brokerName }) => brokerName)));
    this.#popAll();
  }

  #newFeed(source: PopSource): Feed {
    return {
      source,
      idlePause: new IdlePause(this.#core.io),
      flow: 'idle',
      pops: 0,
      asked: 0,
      claimed: 0,
      shares: new PopShares(),
      fullPops: 0,
      isAtLimit: false,
      isResting: false,
      failures: 0,
    };
  }

  #follows({ source }: Feed): boolean {
    return this.#feeds.some((feed) => feed.source === source);
  }

  /** More pops may be possible. They are sent at the end of the turn, so that handlers which end together share one. */
  wake(): void {
    if (this.#isDue || this.#feeds.length === 0) return;
    this.#isDue = true;
    this.#ports.turnEnd.defer(() => {
      this.#isDue = false;
      this.#popAll();
    });
  }

  #popAll(): void {
    let rounds = 0;
    while (rounds < MAX_POPS && this.#popRound()) rounds++;
  }

  /** Sends at most one pop for each source. @returns whether it has sent any */
  #popRound(): boolean {
    if (!this.#feeds.some((feed) => this.#hasFreePop(feed)) || this.#handlers.wanted <= 0) return false;

    const feeds = this.#feeds.filter(({ source }) => !this.#ports.isPaused(source.topic));
    const flowing = feeds.filter(({ flow }) => flow !== 'idle').length;
    const backlogs = feeds.filter(({ flow }) => flow === 'backlog').length;
    const served: Feed[] = [];
    for (const feed of feeds) {
      if (!this.#mayPop(feed)) continue;
      const next = feed.flow === 'backlog' ? this.#nextOfBacklog(feed, backlogs) : this.#nextWaiting(feed, flowing);
      if (next.count <= 0) continue;

      served.push(feed);
      void this.#pop(feed, next);
    }

    if (this.#feeds.length > 1) this.#feeds = [...new Set(this.#feeds).difference(new Set(served)), ...served];
    return served.length > 0;
  }

  #hasFreePop(feed: Feed): boolean {
    return !feed.isResting && feed.pops < this.#maxPops(feed);
  }

  #mayPop(feed: Feed): boolean {
    if (!this.#hasFreePop(feed)) return false;
    return (this.#settings.ordered ? this.#handlers.freeHandlers : this.#handlers.wanted) > this.#claimed;
  }

  #maxPops({ source, flow, shares }: Feed): number {
    if (flow === 'idle' || this.#settings.ordered) return 1;
    if (flow !== 'backlog') return this.#core.sparePops < MAX_SPARE_POPS ? shares.count : 1;
    // Under a limit nothing is fetched ahead, so each handler that ends must pop at once.
    return source.receipts.acks.frees === 'place' ? MAX_POPS : NEAR_POPS;
  }

  /** @param backlogs number of sources that have one */
  #nextOfBacklog(feed: Feed, backlogs: number): NextPop {
    const { asked, claimed, pops } = feed;
    const { wanted, free } = this.#handlers;
    const room = wanted - asked - (this.#claimed - claimed);
    // Few large pops cost less than many small ones.
    const isSmall = pops > 0 && asked >= free && room < wanted / NEAR_POPS;
    return {
      count: isSmall ? 0 : Math.min(Math.ceil(wanted / backlogs), room, this.#restOfShare(feed, backlogs)),
      waitMs: 0,
    };
  }

  /**
   * A leader shares out handlers only among its own keys. In a fair group, the source with the slowest jobs would
   * collect all handlers in rotation, so each backlog gets an equal share. A consumer cannot tell fairness from other
   * limits, to which this does no harm.
   */
  #restOfShare({ source, asked }: Feed, backlogs: number): number {
    if (backlogs === 1 || source.receipts.acks.frees !== 'place' || this.#settings.ordered)
      return Number.POSITIVE_INFINITY;
    const handlers = this.#handlers;
    return Math.ceil((handlers.held() + handlers.wanted) / backlogs) - handlers.held(source) - asked;
  }

  /** @param flowing number of sources that are not idle */
  #nextWaiting({ flow, asked, shares }: Feed, flowing: number): NextPop {
    const { waitMs, ordered } = this.#settings;
    // One at least, or the backlog of another source would keep this one out.
    const free = Math.max(1, this.#handlers.free);
    if (flow === 'idle' || ordered) return { count: free, waitMs };
    const ahead = Math.floor((this.#handlers.wanted - free) / flowing);
    // At a low rate, the free handlers are enough, and a brief wait would end in vain.
    const all = ahead > free ? free + ahead : free;
    const count = Math.min(all - asked, Math.max(MIN_SHARE, Math.ceil(all / shares.count)));
    return { count, waitMs: asked + count > free ? Math.min(waitMs, AHEAD_MS) : waitMs };
  }

  async #pop(feed: Feed, next: NextPop): Promise<void> {
    const count = Math.min(next.count, this.#settings.maxMessagesForHandlers);
    const isBacklog = feed.flow === 'backlog';
    const release = isBacklog && this.#feeds.length > 1 ? this.#claim(feed, count) : null;
    if (feed.pops > 0) this.#core.sparePops++;
    feed.pops++;
    feed.asked += count;
    try {
      await (isBacklog ? this.#popBacklog(feed, count) : this.#popWaiting(feed, count, next.waitMs));
      feed.failures = 0;
    } catch (error) {
      this.#failed(feed, error);
    }
    feed.pops--;
    if (feed.pops > 0) this.#core.sparePops--;
    feed.asked -= count;
    release?.();
    this.wake();
  }

  async #popBacklog(feed: Feed, count: number): Promise<void> {
    const { source } = feed;
    let popped: PoppedMessage[] | null;
    // Expired and filtered messages do not move the rotation on: each of them would wait for a job of another source.
    do {
      const askedMs = this.#core.io.clock.monotonicMs();
      popped = await this.#ports.pop(source, count, 0);
      this.#timed(askedMs, 0);
    } while (
      popped?.length === 0 &&
      this.#follows(feed) &&
      !this.#ports.isPaused(source.topic) &&
      this.#handlers.wanted > 0
    );
    if (popped === null || (popped.length > 0 && !this.#isFull(popped, count))) {
      feed.flow = 'steady';
      feed.fullPops = 0;
    }
    feed.isAtLimit = popped === null && source.receipts.acks.frees === 'place';
    if (popped === null) return;
    if (this.#ports.isPaused(source.topic)) await PoppedMessage.giveBackAll(popped);
    else this.#handlers.add(popped);
  }

  async #popWaiting(feed: Feed, count: number, waitMs: number): Promise<void> {
    const askedMs = this.#core.io.clock.monotonicMs();
    const popped = await this.#ports.pop(feed.source, count, waitMs);
    const hasWaited = feed.shares.answered(this.#timed(askedMs, waitMs), feed.source.tripMs);
    const isFull = popped !== null && this.#isFull(popped, count);
    feed.fullPops = isFull ? feed.fullPops + 1 : 0;
    feed.isAtLimit &&= isFull;
    if (popped === null) {
      const pauseMs = feed.isResting ? 0 : feed.idlePause.afterEmptyMs(askedMs, waitMs);
      if (pauseMs > 0 || waitMs === this.#settings.waitMs) feed.flow = 'idle';
      if (pauseMs > 0) this.#rest(feed, pauseMs);
      return;
    }
    feed.idlePause.reset();
    // A source that must first pass expired messages would always lose the handlers to another one's backlog.
    const isPassing = popped.length === 0 && this.#feeds.some(({ flow }) => flow === 'backlog');
    // Had there been a backlog, the pop would not have waited.
    const isOnePopEnough = !hasWaited && !feed.isAtLimit;
    const hasBacklog = isFull && (isOnePopEnough || feed.fullPops >= SLOW_FULL_POPS || this.#settings.ordered);
    feed.flow = isPassing || hasBacklog ? 'backlog' : 'steady';
    // The consumer was paused while the pop was parked at the broker. Give the messages back, so that others can have
    // them.
    if (this.#ports.isPaused(feed.source.topic)) await PoppedMessage.giveBackAll(popped);
    else if (!this.#handlers.addAwaited(popped)) feed.flow = 'backlog';
  }

  /**
   * Tells the handlers how slow the broker is. A pop that may wait long for messages does not show that.
   * @returns how long the pop that has just been answered took
   */
  #timed(askedMs: number, waitMs: number): number {
    const tookMs = this.#core.io.clock.monotonicMs() - askedMs;
    if (waitMs <= AHEAD_MS) this.#handlers.popped(tookMs - waitMs);
    return tookMs;
  }

  /** An ordered pop is seldom full, and its source would always lose the handlers to a quicker one. */
  #isFull(popped: readonly PoppedMessage[], count: number): boolean {
    return popped.length >= count || this.#settings.ordered;
  }

  #failed(feed: Feed, error: unknown): void {
    // A parked pop that ends because the client closes is not a failure. Pops that fail together are one.
    if (!this.#follows(feed) || feed.isResting) return;
    feed.flow = 'idle';
    this.#rest(feed, backoffMs(FAILED_BACKOFF, feed.failures++, this.#core.io.random));
    this.#settings.onError(error);
  }

  #reportSilence(brokerName: string, silentMs: number): void {
    const hasFailedPop = this.#feeds.some(({ source, failures }) => source.brokerName === brokerName && failures > 0);
    if (!hasFailedPop)
      this.#settings.onError(silenceError(this.#core.router, this.#settings.group, brokerName, silentMs));
  }

  #rest(feed: Feed, forMs: number): void {
    feed.isResting = true;
    void this.#core.sleep(forMs).then(() => {
      feed.isResting = false;
      this.wake();
    });
  }

  /**
   * Keeps other sources from popping for the same handlers. The source with the quickest answer would always get them.
   * @returns the function to call when the messages are added or have not come
   */
  #claim(feed: Feed, messages: number): () => void {
    const { clock } = this.#core.io;
    // The messages of an ordered pop use one handler.
    let claimed = this.#settings.ordered ? 1 : messages;
    const release = (): void => {
      this.#claimed -= claimed;
      feed.claimed -= claimed;
      claimed = 0;
      this.wake();
    };
    const timer = clock.setTimer(MAX_CLAIM_MS, release);
    this.#claimed += claimed;
    feed.claimed += claimed;
    return () => {
      if (claimed > 0) clock.clearTimer(timer);
      release();
    };
  }
}
