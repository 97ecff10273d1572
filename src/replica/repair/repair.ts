import type { Clock } from '../../io/clock.ts';
import { isOutOfSpace } from '../../io/disk.ts';
import { sleep } from '../../io/waits.ts';
import { LogCorrupt } from '../../log/errors.ts';
import { placesBehind } from '../../log/recovery/group-walk.ts';
import { type PatchResult, type PeerGroups, patchLog } from '../../log/recovery/log-patch.ts';
import { PEER_RUN_BYTES, readForPeer } from '../../log/recovery/log-verifier.ts';
import type { LogCursor, LogFiles } from '../../log/types.ts';
import type { ReportEvent } from '../../metrics/events.ts';
import type { LogDamage } from '../../protocol/operations/replicas.ts';
import type { ReplicaId } from '../../raft/types.ts';
import { RepairKind, RepairStatus } from './repair-frames.ts';
import type { OwnAnswer, RepairPeers } from './repair-peers.ts';

/** Pause between two rounds over the peers while one of them may still have a good copy. */
const RETRY_MS = 500;
const MAX_FOUND = 64;

/** The log under repair, which is running or still being recovered. */
export interface RepairView {
  readonly verifier: LogFiles;
  /** Last index that is known here to be committed. */
  committedIndex(): number;
  /** Last index to repair: the files should hold whole groups up to it. Number.MAX_SAFE_INTEGER while unknown. */
  lastIndex(): number;
  /**
   * Last index that a peer may fetch, committed or not. Damaged replicas need help even while their broker group is
   * without a leader.
   */
  givenIndex(): number;
  /**
   * Whether recovery or apply cannot continue without the group at `index`. Other groups that the peers have deleted
   * need no repair: this replica deletes them too, when apply reaches the entry that moves the log's start.
   */
  isNeeded(index: number): boolean;
}

export interface RepairCounts {
  damages: number;
  repairs: number;
  repairedBytes: number;
  repairMs: number;
}

export interface LogRepairPorts {
  readonly clock: Clock;
  readonly peers: Pick<RepairPeers, 'ask' | 'reachable'>;
  /** All other voters of the group. While one of them has not answered, a good copy may exist. */
  others(): readonly ReplicaId[];
  /** Fetched bytes per second, at most. */
  readonly bytesPerSecond: number;
  readonly onEvent: ReportEvent;
}

/** Why a peer could not help: it never can, it may later, or it did not answer. */
type Refusal = 'never' | 'later' | 'unheard';

export class RepairStopped extends Error {
  override name = 'RepairStopped';
}

/**
 * Replaces damaged groups of the log with a peer's copy. It verifies the log from a cursor on to find the damage,
 * fetches whole groups from any peer that has them, checks them against the checksum chain, writes the same bytes and
 * reads them back. One repair runs at a time.
 */
export class LogRepair {
  readonly counts: RepairCounts = { damages: 0, repairs: 0, repairedBytes: 0, repairMs: 0 };
  /** The newest MAX_FOUND damages, oldest first. */
  found: readonly LogDamage[] = [];
  /** Peers that answered the last bridge() and did not have the missing groups. */
  withoutBridge: ReadonlySet<ReplicaId> = new Set();
  readonly #ports: LogRepairPorts;
  #runBuffer: Uint8Array | null = null;
  #work: Promise<unknown> = Promise.resolve();
  #paidUntilMs = 0;
  #stopped = false;

  constructor(ports: LogRepairPorts) {
    this.#ports = ports;
  }

  /** Allocated on first use: most processes never find damage. */
  get #buffer(): Uint8Array {
    this.#runBuffer ??= new Uint8Array(PEER_RUN_BYTES);
    return this.#runBuffer;
  }

  /**
   * Verifies the log from `from` to behind `position` and repairs the damage in between. Rejects with LogCorrupt when
   * all other voters have answered and none has a good copy, and with RepairStopped.
   * @returns the cursor behind `position`
   */
  repairRange(view: RepairView, from: LogCursor, position: number): Promise<LogCursor> {
    const done = this.#work.then(() => this.#repairRange(view, from, position));
    this.#work = done.catch(() => undefined);
    return done;
  }

  /**
   * Fetches the groups behind `from`, up to view.lastIndex(), from the reachable peers. A peer's groups are accepted
   * only if a whole group in this log continues them, even if the peer has committed them.
   * @returns false when no peer provided such groups in time: then nothing has changed
   */
  async bridge(view: RepairView, from: LogCursor, timeoutMs: number): Promise<boolean> {
    const untilMs = this.#ports.clock.monotonicMs() + timeoutMs;
    const where = { index: from.index + 1, position: from.endPosition, fault: 'torn' };

    let wasHopeless = false;
    for (;;) {
      const without = new Set<ReplicaId>();
      for (const peer of this.#ports.peers.reachable) {
        const { result, refusal } = await this.#patchFrom(view, peer, from, true);
        if (this.#stopped) throw new RepairStopped('stopped');

        if (result.ok) {
          this.counts.damages++;
          this.counts.repairs++;
          this.found = [...this.found.slice(1 - MAX_FOUND), where];
          this.#ports.onEvent('log repaired', {
            ...where,
            toIndex: result.end.index,
            bytes: result.repairedBytes,
            ms: 0,
          });
          return true;
        }
        if (refusal !== 'unheard') without.add(peer);
      }
      this.withoutBridge = without;

      const isHopeless = this.#ports.others().every((id) => without.has(id));
      // Ask twice: a peer may have been repaired in the meantime.
      if ((isHopeless && wasHopeless) || this.#ports.clock.monotonicMs() >= untilMs) return false;
      wasHopeless = isHopeless;

      await sleep(this.#ports.clock, RETRY_MS);
      if (this.#stopped) throw new RepairStopped('stopped');
    }
  }

  stop(): void {
    this.#stopped = true;
  }

  async #repairRange(view: RepairView, from: LogCursor, position: number): Promise<LogCursor> {
    const { verifier } = view;
    let cursor = from;
    let anchor = from;
    let stepsBack = 0;

    while (cursor.endPosition <= position && cursor.index < view.lastIndex()) {
      if (this.#stopped) throw new RepairStopped('stopped');

      const start = verifier.startCursor();
      // Retention has deleted this position in the meantime.
      if (cursor.index < start.index) {
        cursor = start;
        anchor = start;
      }

      const run = await verifier.readRun(cursor, view.lastIndex(), this.#buffer);
      if (typeof run !== 'string') {
        cursor = run.end;
        continue;
      }

      this.counts.damages++;
      const where = { index: cursor.index + 1, position: cursor.endPosition, fault: run };
      this.found = [...this.found.slice(1 - MAX_FOUND), where];
      this.#ports.onEvent('log damaged', where);

      const startedMs = this.#ports.clock.monotonicMs();
      const bytesBefore = this.counts.repairedBytes;
      const fromStart = anchor.index <= start.index;
      const result = await this.#patch(view, cursor, run, fromStart);
      if (result.ok) {
        this.counts.repairs++;
        const ms = Math.round(this.#ports.clock.monotonicMs() - startedMs);
        this.counts.repairMs += ms;
        this.#ports.onEvent('log repaired', {
          ...where,
          toIndex: result.end.index,
          bytes: this.counts.repairedBytes - bytesBefore,
          ms,
        });
        cursor = result.end;
        continue;
      }

      // The groups before the damage are whole, but the peers' groups do not continue them: the damage (a stale write)
      // begins further back.
      if (fromStart) throw new LogCorrupt(cursor.endPosition, `${run}, and no replica has a good copy`);

      const steps = 2 ** stepsBack - 1;
      stepsBack++;
      anchor = await verifier.cursorBefore(anchor.endPosition - 1, steps);
      cursor = anchor;
    }
    return cursor;
  }

  /** @returns ok when repaired, a mismatch when the damage begins earlier. Rejects when no peer can help */
  async #patch(view: RepairView, cursor: LogCursor, fault: string, fromStart: boolean): Promise<PatchResult> {
    let at = cursor;
    let waits = false;
    let wasHopeless = false;

    for (;;) {
      const refusals = new Map<ReplicaId, Refusal>();
      let mismatch: PatchResult | null = null;
      let moved = false;
      for (const peer of this.#ports.peers.reachable) {
        const { result, refusal } = await this.#patchFrom(view, peer, at);
        if (refusal !== null) refusals.set(peer, refusal);
        if (this.#stopped) throw new RepairStopped('stopped');
        if (result.ok) return result;

        if (result.reason === 'mismatch') {
          mismatch = result;
          refusals.set(peer, 'never');
        }

        if (result.at.index > at.index) {
          // Refusals for an earlier position say nothing about the groups that are missing here.
          refusals.clear();
          if (refusal !== null) refusals.set(peer, refusal);
          at = result.at;
          moved = true;
        }

        if (result.reason === 'unproven') refusals.set(peer, 'later');
      }

      const isHopeless = !moved && this.#ports.others().every((id) => refusals.get(id) === 'never');
      // A peer that was damaged when asked may be repaired by now, while the next one became damaged. So all of them
      // are asked once more.
      const isCertain = isHopeless && wasHopeless;
      wasHopeless = isHopeless;

      // Nothing precedes the log's start: only a peer that has not answered yet can help.
      if (mismatch !== null && (isCertain || !fromStart)) return mismatch;
      if (isCertain) throw new LogCorrupt(at.endPosition, `${fault}, and no replica has a good copy`);
      if (moved) continue;

      if (!waits && !isHopeless) {
        waits = true;
        this.#ports.onEvent('repair waits for a good copy', { index: at.index + 1, position: at.endPosition });
      }

      await sleep(this.#ports.clock, RETRY_MS);
      if (this.#stopped) throw new RepairStopped('stopped');

      const start = view.verifier.startCursor();
      // Retention has deleted the damage here as well: nothing is left to repair.
      if (at.index < start.index) return { ok: true, end: start, repairedBytes: 0 };
    }
  }

  /**
   * @param provenHere a whole group in this log must continue the peer's groups. It is not enough that the peer has
   * committed them
   */
  async #patchFrom(
    view: RepairView,
    peer: ReplicaId,
    from: LogCursor,
    provenHere = false,
  ): Promise<{ result: PatchResult; refusal: Refusal | null }> {
    let refusal: Refusal | null = null;
    const fetch = async (cursor: LogCursor): Promise<PeerGroups | null> => {
      await this.#pace();
      if (this.#stopped) return null;

      const answer = await this.#ports.peers.ask(peer, RepairKind.groups, cursor.index + 1, cursor.endPosition);
      if (answer?.status === RepairStatus.ok && answer.bytes.length > 0) {
        this.#charge(answer.bytes.length);
        return { bytes: answer.bytes, committedIndex: provenHere ? 0 : answer.a };
      }

      if (answer === null || answer.status === RepairStatus.busy) {
        refusal = 'unheard';
        return null;
      }

      // The peer had committed this group and has deleted it: it will never be available there again.
      const isDeleted = answer.status === RepairStatus.missing && answer.a > cursor.index;
      const isGone = isDeleted && view.isNeeded(cursor.index + 1);
      refusal = isGone || answer.status === RepairStatus.damaged ? 'never' : 'later';
      return null;
    };

    const { verifier } = view;
    const result = await patchLog({
      store: verifier,
      segmentBytes: verifier.segmentBytes,
      from,
      fetch,
      lastIndex: view.lastIndex(),
      buffer: this.#buffer,
    }).catch((error: unknown): PatchResult => {
      // No space to allocate the lost end of a file again: retry later instead of stopping.
      if (!isOutOfSpace(error)) throw error;
      refusal = 'later';
      return { ok: false, reason: 'missing', at: from, repairedBytes: 0 };
    });

    // Counts bytes of a failed attempt too: the next peer continues behind them.
    this.counts.repairedBytes += result.repairedBytes;

    const start = verifier.startCursor();
    // Retention deleted the range during the repair: continue where the log begins now.
    if (result.ok && result.end.index < start.index) return { result: { ...result, end: start }, refusal: null };

    // patchLog() fetches ahead, so a refusal may concern a position that it did not reach. The refusal counts only when
    // groups were missing.
    const wereMissing = !result.ok && result.reason === 'missing';
    return { result, refusal: wereMissing ? refusal : null };
  }

  #charge(sizeBytes: number): void {
    const nowMs = this.#ports.clock.monotonicMs();
    const costMs = (sizeBytes * 1000) / this.#ports.bytesPerSecond;
    this.#paidUntilMs = Math.max(this.#paidUntilMs, nowMs) + costMs;
  }

  #pace(): Promise<void> {
    const waitMs = this.#paidUntilMs - this.#ports.clock.monotonicMs();
    return waitMs <= 0 ? Promise.resolve() : sleep(this.#ports.clock, waitMs);
  }
}

/** Answers a peer that repairs its log: returns whole groups, committed or not. The peer verifies what it uses. */
export async function answerGroups(
  view: RepairView,
  index: number,
  endPosition: number,
  damaged: (position: number) => void,
): Promise<OwnAnswer> {
  const { verifier } = view;
  const a = view.committedIndex();
  if (index <= verifier.startCursor().index) return { status: RepairStatus.missing, a };

  const buffer = new Uint8Array(PEER_RUN_BYTES);
  for (const place of placesBehind(endPosition, verifier.segmentBytes)) {
    const run = await readForPeer(verifier, place, index, Math.max(a, view.givenIndex()), buffer);
    if (run !== null) return { status: RepairStatus.ok, a, bytes: run.bytes };
  }

  if (index > a) return { status: RepairStatus.missing, a };
  damaged(endPosition);
  return { status: RepairStatus.damaged, a };
}
