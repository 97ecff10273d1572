import type { RaftCore } from '../../raft/types.ts';
import type { VoteFloor } from '../durable-state.ts';

/**
 * The floor of a replica that cannot tell whether its log is whole: it has lost the record of its log's end, or runs on a
 * copy of its directory. No log reaches it. The answers of all other voters end it (VoteFloorQuestion), or a leader does
 * (CatchUp).
 */
export const UNKNOWN_END: VoteFloor = { voteFloor: Number.MAX_SAFE_INTEGER, voteFloorTerm: Number.MAX_SAFE_INTEGER };

/**
 * Detects when a replica has stored every entry that was committed with an acknowledgement from before its start. A
 * leader stops counting those acknowledgements before it sends anything to the restarted process. So the first commit
 * index that it confirms covers them all.
 */
export class CatchUp {
  /** Set only once, because under load the commit index may always be ahead of a slow disk. */
  #targetIndex: number | null = null;

  isComplete({ confirmedIndex, storedIndex }: Pick<RaftCore, 'confirmedIndex' | 'storedIndex'>): boolean {
    this.#targetIndex ??= confirmedIndex;
    return this.#targetIndex !== null && storedIndex >= this.#targetIndex;
  }
}
