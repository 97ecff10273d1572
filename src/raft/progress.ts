import type { PeerStatus, ProgressState, ReplicaId } from './types.ts';

/**
 * Replication state of one follower at the leader, with the messages in flight to it.
 *
 * probe: the last index at which both logs agree is unknown; the leader sends one message and waits for the answer.
 * replicate: messages are pipelined, limited by their number and bytes.
 * snapshot: the follower is behind the log's start; no entries are sent until it has the snapshot.
 */
export class Progress {
  readonly id: ReplicaId;
  learner: boolean;
  state: ProgressState = 'probe';
  matchIndex = 0;
  nextIndex: number;
  /** probe: a message is in flight and not answered yet. */
  waiting: boolean = false;
  /** probe: prevIndex of the message in flight, to tell its rejection from that of an older message. */
  probedIndex = 0;
  lastContactMs: number;
  /** Highest commit index that was sent to this follower and that its log reaches. */
  sentCommit = 0;
  /** Last ReadIndex round that it answered. */
  readRound = 0;
  /** snapshot: index of the requested snapshot, and time of the request. */
  snapshotIndex = 0;
  snapshotSentMs = 0;
  /**
   * Time of the last progress of matchIndex, or of the last probe or nudge. A heartbeat interval without progress means
   * a lost message.
   */
  progressMs: number;
  nudgeDue: boolean = false;

  readonly #inflightEnd: Float64Array;
  readonly #inflightSize: Float64Array;
  #inflightHead = 0;
  inflightMessages = 0;
  inflightBytes = 0;

  constructor(id: ReplicaId, learner: boolean, nextIndex: number, maxInflightMessages: number, nowMs: number) {
    this.id = id;
    this.learner = learner;
    this.nextIndex = nextIndex;
    this.lastContactMs = nowMs;
    this.progressMs = nowMs;
    this.#inflightEnd = new Float64Array(maxInflightMessages);
    this.#inflightSize = new Float64Array(maxInflightMessages);
  }

  get windowIsFull(): boolean {
    return this.inflightMessages === this.#inflightEnd.length;
  }

  becomeProbe(nextIndex: number): void {
    this.state = 'probe';
    this.nextIndex = nextIndex;
    this.waiting = false;
    this.#clearInflight();
  }

  becomeReplicate(): void {
    this.state = 'replicate';
    this.nextIndex = Math.max(this.nextIndex, this.matchIndex + 1);
    this.waiting = false;
    this.#clearInflight();
  }

  becomeSnapshot(index: number, nowMs: number): void {
    this.state = 'snapshot';
    this.snapshotIndex = index;
    this.snapshotSentMs = nowMs;
    this.waiting = false;
    this.#clearInflight();
  }

  /** replicate: a message up to `lastIndex` was sent. */
  sent(lastIndex: number, sizeBytes: number): void {
    const slot = (this.#inflightHead + this.inflightMessages) % this.#inflightEnd.length;
    this.#inflightEnd[slot] = lastIndex;
    this.#inflightSize[slot] = sizeBytes;

    this.inflightMessages += 1;
    this.inflightBytes += sizeBytes;
    this.nextIndex = lastIndex + 1;
  }

  /** The follower acknowledged everything up to `index`: frees the windows. @returns whether matchIndex advanced */
  acknowledged(index: number): boolean {
    while (this.inflightMessages > 0 && (this.#inflightEnd[this.#inflightHead] as number) <= index) {
      this.inflightBytes -= this.#inflightSize[this.#inflightHead] as number;
      this.inflightMessages -= 1;
      this.#inflightHead = (this.#inflightHead + 1) % this.#inflightEnd.length;
    }

    if (index <= this.matchIndex) return false;
    this.matchIndex = index;
    this.nextIndex = Math.max(this.nextIndex, index + 1);
    return true;
  }

  /**
   * The follower lost entries that it had acknowledged. Entries that were committed with its acknowledgement stay
   * committed.
   */
  lost(): void {
    this.matchIndex = 0;
  }

  status(): PeerStatus {
    return {
      id: this.id,
      learner: this.learner,
      state: this.state,
      matchIndex: this.matchIndex,
      nextIndex: this.nextIndex,
      inflightMessages: this.inflightMessages,
      inflightBytes: this.inflightBytes,
      lastContactMs: this.lastContactMs,
    };
  }

  #clearInflight(): void {
    this.#inflightHead = 0;
    this.inflightMessages = 0;
    this.inflightBytes = 0;
  }
}
