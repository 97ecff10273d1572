import type { Clock } from '../../io/clock.ts';
import { sleep } from '../../io/waits.ts';
import type { GroupRun, Log } from '../../log/types.ts';
import type { AppendRequest, Message, ReplicaId } from '../../raft/types.ts';
import { CommitNotices } from './commit-notices.ts';

export interface AppendStreamPorts {
  readonly clock: Clock;
  readonly log: Log;
  /** Current term of the core. An append of an older term may refer to entries that have been truncated since. */
  term(): number;
  /** Bytes per second read from the files for all followers that are behind, together. */
  readonly catchUpBytesPerSecond: number;
  send(message: Message): void;
  /** Takes over the runs' chunk references, whether it sends the runs or not. */
  sendAppend(message: AppendRequest, runs: readonly GroupRun[]): void;
  /** Committed bytes could not be read back. */
  failed(error: unknown): void;
}

/** Messages to one follower that may wait behind a cold read; Raft's own window is far smaller. */
const MAX_QUEUED_MESSAGES = 4096;

/**
 * Adds the bytes to Raft's append messages: from the hot tail, or from the files for a follower that is behind.
 *
 * Messages to one follower keep their order, even when one of them must wait for the disk: a follower rejects a
 * pipelined append that overtakes its predecessor. Heartbeats may overtake: they refer only to what the follower has
 * confirmed, and a leader that cannot send them while its disk is slow or under repair would lose its followers.
 */
export class AppendStreams {
  readonly #ports: AppendStreamPorts;
  readonly #notices: CommitNotices;
  readonly #queues = new Map<ReplicaId, Message[]>();
  /** Cold reads whose bytes the follower's socket has not taken yet. */
  readonly #onTheWay = new Map<ReplicaId, Promise<void>>();
  #paidUntilMs = 0;
  #stopped = false;

  constructor(ports: AppendStreamPorts) {
    this.#ports = ports;
    this.#notices = new CommitNotices(ports.clock, (message) => this.#pass(message));
  }

  deliver(message: Message): void {
    this.#notices.deliver(message);
  }

  #pass(message: Message): void {
    const queue = this.#queues.get(message.to);
    if (queue !== undefined && message.type !== 'heartbeatRequest') {
      // When a heartbeat overtakes an append, Raft takes the answer as a sign that the append was lost, and repeats it.
      // Such repeats are dropped.
      const isDropped = queue.length >= MAX_QUEUED_MESSAGES || queue.some((waiting) => isRepeated(waiting, message));
      if (!isDropped) queue.push(message);
      return;
    }

    const isDone = this.#sendNow(message);
    if (isDone) return;

    this.#queues.set(message.to, [message]);
    void this.#drainCold(message.to);
  }

  /** The link to a follower closed: drops the messages that wait for it. */
  lost(peer: ReplicaId): void {
    this.#notices.lost(peer);
    const queue = this.#queues.get(peer);
    if (queue !== undefined) queue.length = 0;
  }

  stop(): void {
    this.#notices.stop();
    this.#stopped = true;
    for (const queue of this.#queues.values()) queue.length = 0;
  }

  /** @returns false when the bytes are no longer in memory */
  #sendNow(message: Message): boolean {
    if (message.type !== 'appendRequest' || message.lastIndex < message.firstIndex) {
      this.#ports.send(message);
      return true;
    }

    const { log } = this.#ports;
    // Drop the message if the log was truncated after the core created it, for example by a new leader's first append.
    if (log.lastIndex < message.lastIndex || message.term !== this.#ports.term()) return true;

    const runs = log.hotGroups(message.firstIndex, message.lastIndex, Number.MAX_SAFE_INTEGER);
    if (runs === null) return false;

    // A chunk that is held may outlive newer ones, so the groups after it may be only in the files. The whole range is
    // then read from there.
    if (runs.at(-1)?.lastIndex !== message.lastIndex) {
      for (const run of runs) run.ref.release();
      return false;
    }

    this.#ports.sendAppend(message, runs);
    return true;
  }

  async #drainCold(peer: ReplicaId): Promise<void> {
    const queue = this.#queues.get(peer) as Message[];
    try {
      for (;;) {
        const message = queue[0];
        if (message === undefined || this.#stopped) break;

        const isDone = this.#sendNow(message);
        if (!isDone) await this.#sendCold(message as AppendRequest, queue);
        if (queue[0] === message) queue.shift();
      }
    } catch (error) {
      if (!this.#stopped) this.#ports.failed(error);
    } finally {
      this.#queues.delete(peer);
    }
  }

  async #sendCold(message: AppendRequest, queue: readonly Message[]): Promise<void> {
    const { log } = this.#ports;
    let rest = message;
    while (rest.firstIndex <= message.lastIndex) {
      await this.#pace();
      // One buffer per follower: a slow follower must not take the buffers that others, or apply, need.
      await this.#onTheWay.get(message.to);

      // Retention deleted the range, or the link closed. Raft notices that by itself and retries from the right index.
      if (queue[0] !== message || rest.firstIndex < log.firstIndex || !this.#isCurrent(message)) return;

      // The remaining entries may be ahead of the own disk, and so only in memory. After a truncation, all may be.
      const isDone = this.#sendNow(rest);
      if (isDone) return;

      const run = await this.#readCold(message, rest.firstIndex);
      if (run === null) return;

      this.#charge(run.bytes.length);
      if (queue[0] !== message || this.#stopped || !this.#isCurrent(message)) {
        run.ref.release();
        return;
      }

      const { lastIndex } = run;
      this.#ports.sendAppend({ ...rest, lastIndex }, [this.#watched(message.to, run)]);
      rest = { ...rest, prevIndex: lastIndex, prevTerm: log.termAt(lastIndex), firstIndex: lastIndex + 1 };
    }
  }

  #watched(peer: ReplicaId, run: GroupRun): GroupRun {
    let taken = (): void => undefined;
    const onTheWay = new Promise<void>((resolve) => {
      taken = resolve;
    });
    this.#onTheWay.set(peer, onTheWay);

    const release = (): void => {
      run.ref.release();
      if (this.#onTheWay.get(peer) === onTheWay) this.#onTheWay.delete(peer);
      taken();
    };

    return { ...run, ref: { release } };
  }

  #isCurrent(message: AppendRequest): boolean {
    return message.term === this.#ports.term() && message.lastIndex <= this.#ports.log.lastIndex;
  }

  /** @returns null when retention or another leader removed the range during the read */
  async #readCold(message: AppendRequest, firstIndex: number): Promise<GroupRun | null> {
    const { log } = this.#ports;
    try {
      return await log.coldGroups(firstIndex, message.lastIndex, Number.MAX_SAFE_INTEGER);
    } catch (error) {
      if (firstIndex < log.firstIndex || !this.#isCurrent(message)) return null;
      throw error;
    }
  }

  #charge(sizeBytes: number): void {
    const nowMs = this.#ports.clock.monotonicMs();
    const costMs = (sizeBytes * 1000) / this.#ports.catchUpBytesPerSecond;
    this.#paidUntilMs = Math.max(this.#paidUntilMs, nowMs) + costMs;
  }

  #pace(): Promise<void> {
    const waitMs = this.#paidUntilMs - this.#ports.clock.monotonicMs();
    if (waitMs <= 0) return Promise.resolve();
    return sleep(this.#ports.clock, waitMs);
  }
}

function isRepeated(waiting: Message, message: Message): boolean {
  if (waiting.type !== 'appendRequest' || message.type !== 'appendRequest') return false;
  if (message.lastIndex < message.firstIndex) return false;

  return (
    waiting.term === message.term &&
    waiting.firstIndex === message.firstIndex &&
    waiting.lastIndex === message.lastIndex
  );
}
