import type { HardStateFile, StoredHardState } from '../log/metadata/hard-state.ts';
import type { HardState } from '../raft/types.ts';

/**
 * The recorded durable end trails the real one by at most this much. A log that lost fewer bytes at its end may go
 * unnoticed.
 */
const DURABLE_END_STEP_BYTES = 16 * 1024 * 1024;

export interface VoteFloor {
  /** 0 = none. */
  readonly voteFloor: number;
  /** Missing or 0: not known. */
  readonly voteFloorTerm?: number;
}

/** Returns the stricter of two floors, which fewer logs reach. Floors are compared like logs: by term, then index. */
export function higherFloor(
  a: VoteFloor,
  b: VoteFloor,
): { readonly voteFloor: number; readonly voteFloorTerm: number } {
  const aTerm = a.voteFloorTerm ?? 0;
  const bTerm = b.voteFloorTerm ?? 0;

  const isAHigher = aTerm > bTerm || (aTerm === bTerm && a.voteFloor >= b.voteFloor);
  if (isAHigher) return { voteFloor: a.voteFloor, voteFloorTerm: aTerm };
  return { voteFloor: b.voteFloor, voteFloorTerm: bTerm };
}

export const NOTHING_STORED: StoredHardState = {
  term: 0,
  votedFor: 0,
  durableEndPosition: 0,
  voteFloor: 0,
  opaque: new Uint8Array(0),
};

const BUFFERED = 'buffered ';

/** Boot id of the machine on which a replica flushes asynchronously. null = everything acknowledged was synced. */
export function bufferedBootOf({ opaque }: StoredHardState): string | null {
  const text = new TextDecoder().decode(opaque);
  return text.startsWith(BUFFERED) ? text.slice(BUFFERED.length) : null;
}

export function withBufferedBoot(state: StoredHardState, bootId: string | null): StoredHardState {
  return { ...state, opaque: new TextEncoder().encode(bootId === null ? '' : BUFFERED + bootId) };
}

/**
 * Term, vote, vote floor and the recorded durable end, all in the one hard-state file. While `settled` is false, a term
 * or vote is not on stable storage yet: no message that depends on it may be sent, and no own write may count.
 */
export class DurableState {
  readonly #file: HardStateFile;
  readonly #failed: (error: unknown) => void;
  #state: StoredHardState;
  #unsettled = 0;

  constructor(file: HardStateFile, failed: (error: unknown) => void) {
    this.#file = file;
    this.#state = file.load() ?? NOTHING_STORED;
    this.#failed = failed;
  }

  get state(): StoredHardState {
    return this.#state;
  }

  get settled(): boolean {
    return this.#unsettled === 0;
  }

  /** @param done called when this term and vote are on stable storage; never when that failed */
  saveVote(hard: HardState, done: () => void): void {
    this.#state = { ...this.#state, term: hard.term, votedFor: hard.votedFor };
    this.#unsettled++;
    this.#file.save(this.#state).then(() => {
      this.#unsettled--;
      done();
    }, this.#failed);
  }

  saveVoteFloor(voteFloor: number, voteFloorTerm: number): void {
    this.#state = { ...this.#state, voteFloor, voteFloorTerm };
    this.#file.save(this.#state).catch(this.#failed);
  }

  /**
   * The log is on stable storage up to `position`. This is recorded at once the first time, then at intervals, so that
   * the next start recognises a log that was shortened or emptied.
   */
  noteDurableEnd(position: number): void {
    const noted = this.#state.durableEndPosition;
    const isSmallStep = noted !== 0 && position < noted + DURABLE_END_STEP_BYTES;
    if (position <= noted || isSmallStep) return;

    this.#state = { ...this.#state, durableEndPosition: position };
    this.#file.save(this.#state).catch(this.#failed);
  }

  /** Call it before a truncation to `endPosition`. Otherwise the next start takes the truncation for a loss. */
  async lowerDurableEnd(endPosition: number): Promise<void> {
    if (endPosition >= this.#state.durableEndPosition) return;
    this.#state = { ...this.#state, durableEndPosition: endPosition };
    await this.#file.save(this.#state);
  }

  /** Records a clean stop: everything up to here is synced, and nothing beyond was ever reported as stored. */
  async saveClean(endPosition: number): Promise<void> {
    this.#state = withBufferedBoot({ ...this.#state, durableEndPosition: endPosition }, null);
    await this.#file.save(this.#state);
  }
}
