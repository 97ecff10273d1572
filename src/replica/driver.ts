import { assert } from '../base/assert.ts';
import { verifyGroup } from '../log/group-codec.ts';
import { ENTRY_HEADER_BYTES, Entry, GROUP_HEADER_BYTES } from '../log/layout.ts';
import type { CheckedGroup, GroupFault, Log } from '../log/types.ts';
import { LogDiverged } from '../raft/follower.ts';
import type { AppendRequest, Effects, GroupMeta, Message, RaftCore } from '../raft/types.ts';
import type { DurableState } from './durable-state.ts';
import { decodeMembership } from './membership/membership.ts';
import { EntryType } from './types.ts';

export interface DriverPorts {
  readonly raft: RaftCore;
  readonly log: Log;
  readonly durable: DurableState;
  /** Sends a message, with its bytes if it is an append. */
  deliver(message: Message): void;
  committed(commitIndex: number): void;
  reads(reads: Effects['reads']): void;
  roleChanged(change: NonNullable<Effects['roleChange']>): void;
  install(install: NonNullable<Effects['install']>): void;
  /** All effects are carried out. The core's `dueMs` may have changed. */
  ran?(): void;
  /** The log rejected entries that the core has accepted: this replica cannot continue. */
  failed(error: unknown): void;
}

interface Incoming {
  readonly groups: readonly CheckedGroup[];
  readonly bytes: Uint8Array;
}

/** Messages that may wait while a vote is written. Further ones are dropped: Raft retries what matters. */
const MAX_HELD_MESSAGES = 4096;

/**
 * The loop between the Raft core and the world: passes events to the core and carries out its effects until there are
 * none. It enforces three rules.
 *
 * 1. Messages that depend on a term or vote wait, in order, until that is on stable storage. So do reports of the own
 *    disk, which would commit at once in a group of one.
 * 2. Bytes are verified before the core hears of them, so that it never accepts an entry that the log then rejects.
 * 3. Reports of the own disk also wait until the newest membership is recorded outside the log (reportAfter()).
 */
export class RaftDriver {
  readonly #ports: DriverPorts;
  #held: Message[] = [];
  #heldStored: { lastIndex: number; term: number } | null = null;
  #incoming: Incoming | null = null;
  #running = false;
  /** Pending tasks of reportAfter(). Reports of the own disk wait for them. */
  #awaited = 0;

  constructor(ports: DriverPorts) {
    this.#ports = ports;
  }

  /** Carries out the core's effects. Call it after every event that the core was given. */
  run(): void {
    if (this.#running) return;

    this.#running = true;
    try {
      for (let effects = this.#take(); effects !== null; effects = this.#take()) {
        this.#carryOut(effects);
      }
    } finally {
      this.#running = false;
    }

    this.#ports.ran?.();
  }

  step(message: Message): void {
    try {
      this.#ports.raft.step(message);
    } catch (error) {
      if (!(error instanceof LogDiverged)) throw error;
      this.#ports.failed(error);
      return;
    }

    this.run();
  }

  /** @returns the fault found in the bytes; null: they are whole */
  stepAppend(message: AppendRequest, bytes: Uint8Array): GroupFault | null {
    // A follower that catches up waits for its compressor, but entries that still need a quorum never wait. It does not
    // answer: the leader then repeats the append after a heartbeat, instead of at once and again and again.
    const hasEntries = bytes.length > 0;
    const isCatchingUp = hasEntries && message.commitIndex >= message.lastIndex;
    if (isCatchingUp && this.#ports.log.compressor.isBehind) return null;

    const groups: CheckedGroup[] = [];
    const metas: GroupMeta[] = [];
    let index = message.firstIndex;
    let chain: number | null = null;
    for (let at = 0; at < bytes.length;) {
      const verified = verifyGroup(bytes.subarray(at));
      if (!verified.ok) return verified.reason;

      const { header } = verified;
      if (header.firstIndex !== index) return 'index';
      if (chain !== null && header.previousChecksum !== chain) return 'chain';

      const entries = bytes.subarray(at + GROUP_HEADER_BYTES, at + header.dataBytes);
      groups.push(verified);
      metas.push(withMembership(header, header.entryCount, entries));

      chain = verified.lastChecksum;
      index = header.lastIndex + 1;
      at += header.sizeBytes;
    }
    if (hasEntries && index !== message.lastIndex + 1) return 'index';

    // The core cannot take back entries that it accepted. When the log has no capacity for them, the core gets an empty
    // append instead: it hears its leader and reports its progress, and the leader sends the entries again.
    if (hasEntries && !this.#ports.log.hasCapacity(bytes.length)) {
      this.step({ ...message, lastIndex: message.firstIndex - 1, groups: [] });
      return null;
    }

    this.#incoming = { groups, bytes };
    try {
      this.step({ ...message, groups: metas });
    } finally {
      this.#incoming = null;
    }
    return null;
  }

  /** Own writes do not count before `work` resolves; messages are still sent. A rejection ends the replica. */
  reportAfter(work: Promise<void> | undefined): void {
    if (work === undefined) return;

    this.#awaited++;
    work.then(() => {
      this.#awaited--;
      this.#settled();
    }, this.#ports.failed);
  }

  /** The own disk has stored everything up to `lastIndex`. */
  stored(lastIndex: number, term: number): void {
    if (!this.#ports.durable.settled || this.#awaited > 0) {
      this.#heldStored = { lastIndex, term };
      return;
    }

    this.#ports.raft.stored(lastIndex, term);
    this.run();
  }

  #take(): Effects | null {
    const effects = this.#ports.raft.takeEffects();
    const empty =
      effects.hardState === null &&
      effects.commitIndex === null &&
      effects.roleChange === null &&
      effects.install === null &&
      effects.store.length === 0 &&
      effects.messages.length === 0 &&
      effects.reads.length === 0;
    return empty ? null : effects;
  }

  #carryOut(effects: Effects): void {
    if (effects.hardState !== null) this.#ports.durable.saveVote(effects.hardState, () => this.#settled());
    for (const store of effects.store) this.#store(store.truncateFrom, store.groups);

    // Before the messages: after a step down, nothing may be answered in the old role.
    if (effects.roleChange !== null) this.#ports.roleChanged(effects.roleChange);
    for (const message of effects.messages) {
      const maySend = this.#ports.durable.settled && this.#held.length === 0;
      if (maySend) this.#ports.deliver(message);
      else if (this.#held.length < MAX_HELD_MESSAGES) this.#held.push(message);
    }

    if (effects.commitIndex !== null) this.#ports.committed(effects.commitIndex);
    if (effects.reads.length > 0) this.#ports.reads(effects.reads);
    if (effects.install !== null) this.#ports.install(effects.install);
  }

  #settled(): void {
    if (!this.#ports.durable.settled) return;

    const held = this.#held;
    this.#held = [];
    for (const message of held) this.#ports.deliver(message);

    const stored = this.#awaited > 0 ? null : this.#heldStored;
    if (stored !== null) {
      this.#heldStored = null;
      this.#ports.raft.stored(stored.lastIndex, stored.term);
    }

    this.run();
  }

  /**
   * Limits a held-back report to the entries that remain. Otherwise it could later confirm a new entry with the same
   * index and term that is not durable.
   */
  #truncateHeldStored(truncateFrom: number): void {
    const held = this.#heldStored;
    if (held === null || held.lastIndex < truncateFrom) return;

    const lastIndex = truncateFrom - 1;
    this.#heldStored = lastIndex === 0 ? null : { lastIndex, term: this.#ports.log.termAt(lastIndex) };
  }

  #store(truncateFrom: number | null, groups: readonly GroupMeta[]): void {
    const { log } = this.#ports;
    if (truncateFrom !== null) {
      this.#truncateHeldStored(truncateFrom);
      log.truncateFrom(truncateFrom).catch((error: unknown) => this.#ports.failed(error));
    }

    if (groups.length === 0) return;
    const incoming = this.#incoming;
    assert(incoming !== null, 'entries to store without their bytes');

    const skipped = incoming.groups.length - groups.length;
    let offset = 0;
    for (let at = 0; at < skipped; at++) {
      offset += (incoming.groups[at] as CheckedGroup).header.sizeBytes;
    }

    const result = log.appendGroups(incoming.bytes.subarray(offset), incoming.groups.slice(skipped));
    if (result.ok || result.reason === 'poisoned') return;

    // A broken chain means that the preceding entries have the same index and term, but different bytes.
    const hasDiverged = result.reason === 'chain';
    const what = `log refused verified groups from ${groups[0]?.firstIndex} on: ${result.reason}`;
    this.#ports.failed(hasDiverged ? new LogDiverged(what) : new Error(what));
  }
}

/** A membership is the only entry of its group. @param entry verified header and body; a view */
export function withMembership(group: GroupMeta, entryCount: number, entry: Uint8Array): GroupMeta {
  if (entryCount !== 1 || entry[Entry.type] !== EntryType.membership) return group;

  const { firstIndex, lastIndex, term, position, sizeBytes } = group;
  return {
    firstIndex,
    lastIndex,
    term,
    position,
    sizeBytes,
    membership: decodeMembership(entry.subarray(ENTRY_HEADER_BYTES)),
  };
}
