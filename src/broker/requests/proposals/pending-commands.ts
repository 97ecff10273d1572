import { readU32 } from '../../../base/bytes.ts';
import { Fifo } from '../../../base/fifo.ts';
import { MAX_ENTRY_BODY_BYTES } from '../../../log/layout.ts';
import type { ErrorCode } from '../../../protocol/errors.ts';
import { errorCodeOf } from '../../../protocol/errors.ts';
import type { RequestKey } from '../../../protocol/request-key.ts';
import { EntryType } from '../../../replica/types.ts';
import { LevelOf } from '../../admin/settings/state/feature-level.ts';
import type { BrokerContext } from '../../context.ts';
import { refusalCode } from '../../context.ts';
import type { Lifecycle } from '../../lifecycle.ts';
import { type DeliveryReference, encodeDelivery } from '../../sending/references/state/delivery.ts';
import {
  type Command,
  type Envelope,
  encodeCommand,
  levelOf,
  type Once,
  type PlainCommand,
} from '../../state/commands.ts';
import type { StoredResult } from '../../state/stored-result.ts';
import { isTrim, preparesTrim } from '../../storage/retention/state/commands.ts';
import { ANY_REQUEST, refusalError } from '../refusals/causes.ts';
import type { Session } from '../session.ts';

/**
 * Receives the outcome of a proposed command.
 * @param error null if the command was applied and has succeeded
 * @param results the numbers that the command's handler has returned
 * @param index of the entry; 0 if the command was rejected before the log, or its outcome is unknown
 * @param before the stored answer, if an earlier attempt of the request was applied instead. `index` and `results` are
 *   then those of that attempt, and whatever the leader has prepared for this attempt does not count
 */
export type CommandDone = (
  error: ErrorCode | null,
  results: readonly number[],
  index: number,
  before: StoredResult | null,
) => void;

/** What a proposal needs to know about the request behind its command. */
export interface Asked {
  /** Recognises a repeated attempt of the request (`../../state/result-table.ts`); null: the request has no key. */
  readonly key: RequestKey | null;
  /** Values that the response needs in addition to the command's results. They are stored with the answer. */
  readonly note?: readonly number[];
  /** An earlier attempt was applied, but its effect is no longer of use: apply the command again. */
  readonly redo?: boolean;
  /** The answer is not urgent, as in ReplicaApi.propose(). */
  readonly mayWait?: boolean;
  readonly envelope?: Envelope;
}

/** Names the user of a session in the histories of the jobs that a command changes. */
export const askedIn = ({ identity, clientId }: Session, key: RequestKey | null = null): Asked => ({
  key,
  envelope: { actor: identity?.user ?? clientId, ids: [] },
});

/** A command to propose, and its request. */
export interface Proposed {
  readonly command: PlainCommand;
  readonly done: CommandDone;
  /** The references that the command places. */
  readonly references: readonly DeliveryReference[];
  readonly asked: Asked;
}

/** An entry in flight. */
interface Waiting {
  readonly index: number;
  /** In their order in the entry. */
  readonly commands: readonly Pick<Proposed, 'command' | 'done'>[];
  /** Number of its commands that are applied. */
  applied: number;
}

interface Applied {
  readonly done: CommandDone;
  readonly error: number;
  readonly results: readonly number[];
  readonly index: number;
  readonly before: StoredResult | null;
}

/** A barred leader (see `Leadership`) proposes only these commands. They change nothing that a client sees. */
const PASS_THE_BAR: ReadonlySet<string> = new Set(['historyBegin', 'superseded', 'reinstated', 'takenBack']);
const NOTHING_ASKED: Asked = { key: null };

/**
 * The way by which the leader's services change the replicated state. propose() checks that a command may be written,
 * appends it to the log, and remembers its callback. The state machine reports each result to applied(). The callbacks
 * run later, in afterApply(), when a run of entries has ended and the state may be read. If the leadership ends first,
 * they get OUTCOME_UNKNOWN.
 */
export class PendingCommands implements Lifecycle {
  readonly #context: BrokerContext;
  readonly #hasRoomFor: (command: PlainCommand) => boolean;
  /** Entries that are proposed but not applied yet, in the order of the log. */
  readonly #waiting = new Fifo<Waiting>();
  /** Results whose callbacks wait for afterApply(). */
  #applied: Applied[] = [];
  /** Trims in flight: index of the entry → the log's start after it. */
  readonly #trims = new Map<number, number>();
  /** Changes of extended retentions in flight: indexes of their entries. */
  readonly #retentions = new Set<number>();

  /** @param hasRoomFor whether the disks have room for a command */
  constructor(context: BrokerContext, hasRoomFor: (command: PlainCommand) => boolean) {
    this.#hasRoomFor = hasRoomFor;
    this.#context = context;
  }

  get size(): number {
    return this.#waiting.size;
  }

  /**
   * Whether a command in flight passes the test. On a ready leader, the log has no other commands that are not applied.
   */
  some(test: (command: PlainCommand) => boolean): boolean {
    for (const { commands, applied } of this.#waiting) {
      if (commands.some(({ command }, at) => at >= applied && test(command))) return true;
    }
    return false;
  }

  /**
   * `done` is called exactly once; immediately when the command is rejected.
   * @param references those that the command places, at most MAX_REFERENCES; with references the entry is a delivery
   * @returns the index of the entry; null if the command was rejected
   */
  propose(
    command: PlainCommand,
    done: CommandDone,
    references: readonly DeliveryReference[] = [],
    asked = NOTHING_ASKED,
  ): number | null {
    const index = this.#tryPropose(command, done, references, asked);
    if (typeof index === 'number') return index;
    done(index, [], 0, null);
    return null;
  }

  /**
   * Like propose(), as a promise.
   * @returns the entry's index, and the answer of an earlier attempt if that was applied instead @throws LedgerError
   */
  commit(
    command: PlainCommand,
    references: readonly DeliveryReference[] = [],
    asked = NOTHING_ASKED,
  ): Promise<{ readonly index: number; readonly before: StoredResult | null }> {
    return new Promise((resolve, reject) => {
      const done: CommandDone = (error, _results, index, before) => {
        if (error === null) resolve({ index, before });
        else reject(refusalError(this.#context, error, 'group' in command ? { group: command.group } : ANY_REQUEST));
      };
      this.propose(command, done, references, asked);
    });
  }

  /**
   * Called before a request is examined, because the state may have changed since an earlier attempt was applied.
   * @returns whether there was such an attempt; `done` has received its answer then
   */
  repeated(key: RequestKey | null, done: CommandDone): boolean {
    const before = this.answerOf(key);
    if (before !== null) done(null, before.results, before.index, before);
    return before !== null;
  }

  /** The answer of an earlier attempt; null when there is none, or it is not known yet. */
  answerOf(key: RequestKey | null): StoredResult | null {
    const { leadership, state } = this.#context;
    return key === null || !leadership.ready ? null : state.answers.find(key);
  }

  #tryPropose(
    command: PlainCommand,
    done: CommandDone,
    references: readonly DeliveryReference[],
    asked: Asked,
  ): number | ErrorCode {
    const refusal = this.#needsNoReadiness(command) ? null : this.#context.leadership.refusal();
    if (refusal !== null) return refusal;
    if (this.#waiting.size >= this.#context.limits.maxPendingCommands) return 'BUSY';
    if (!this.#hasRoomFor(command)) return this.#context.replica.handsOverForSpace?.() === true ? 'BUSY' : 'DISK_FULL';
    const conflict = this.#retentionConflict(command);
    if (conflict !== null) return conflict;
    // A replica of an older release could not decode it.
    if (levelOf(command) > this.#context.state.featureLevel && command.type !== 'featureLevelRaise')
      return 'FEATURE_LEVEL';
    const index = this.#append(this.#named(command, asked), references, asked.mayWait === true, asked.envelope);
    if (typeof index === 'string') return index;
    this.#waiting.push({ index, commands: [{ command, done }], applied: 0 });
    if (isTrim(command)) this.#trims.set(index, command.position);
    if (command.type === 'retentionSet') this.#retentions.add(index);
    return index;
  }

  /** A leader that is not ready must still be able to propose the commands that make it ready, or that stop it. */
  #needsNoReadiness({ type }: PlainCommand): boolean {
    const { leadership } = this.#context;
    if (leadership.isEstablished) return PASS_THE_BAR.has(type);
    return leadership.hasAppliedNoop && type === 'featureLevelRaise';
  }

  /**
   * A new extended retention and the deletion of messages are never in flight together. The deletion was planned
   * without that retention, so it could remove messages after an operator was told that they are retained.
   */
  #retentionConflict(command: PlainCommand): ErrorCode | null {
    if (command.type === 'retentionSet')
      return this.#trims.size > 0 || this.some(({ type }) => type === 'thin') ? 'NOT_READY' : null;
    if (this.#retentions.size === 0) return null;
    if (isTrim(command)) return 'NOT_READY';
    return preparesTrim(command) ? 'FENCED' : null;
  }

  /**
   * Proposes the commands of several requests in one entry. They are applied in order, each as if it had an entry of
   * its own. Each `done` is called exactly once. The entry has an envelope only if they share their `asked`.
   */
  proposeTogether(requests: readonly Proposed[]): void {
    if (requests.length <= 1 || !requests.every(({ command }) => this.#hasRoomFor(command))) {
      for (const { command, done, references, asked } of requests) this.propose(command, done, references, asked);
      return;
    }
    const commands = requests.map(({ command, asked }) => this.#named(command, asked));
    const referenceCounts = requests.map(({ references }) => references.length);
    const index =
      this.#context.leadership.refusal() ??
      this.#append(
        { type: 'together', referenceCounts, commands },
        requests.flatMap(({ references }) => references),
        requests.every(({ asked }) => asked.mayWait === true),
        requests.every(({ asked }) => asked === requests[0]?.asked) ? requests[0]?.asked.envelope : undefined,
      );
    if (typeof index === 'number') this.#waiting.push({ index, commands: requests, applied: 0 });
    else for (const { done } of requests) done(index, [], 0, null);
  }

  /** Adds the key by which a repeated attempt of the request is recognised. */
  #named(command: PlainCommand, { key, note = [], redo = false }: Asked): Once | PlainCommand {
    if (key === null) return command;
    return { type: 'once', client: key.client, number: key.number, open: key.open, redo, note, command };
  }

  /** @returns the index of the new entry, or why there is none */
  #append(
    command: Command,
    references: readonly DeliveryReference[],
    mayWait: boolean,
    envelope?: Envelope,
  ): number | ErrorCode {
    const bare = encodeCommand(command, this.#context.state.featureLevel >= LevelOf.jobHistory ? envelope : undefined);
    const body = references.length === 0 ? bare : encodeDelivery(bare, references);
    if (body.length > MAX_ENTRY_BODY_BYTES) return 'BAD_REQUEST';
    const index = this.#context.replica.propose(
      references.length === 0 ? EntryType.command : EntryType.delivery,
      0,
      0,
      readU32(body, 0),
      body,
      mayWait,
    );
    return typeof index === 'string' ? refusalCode(index) : index;
  }

  /**
   * Whether a trim, applied or in flight, removes an entry that one of the references points at. A caller that has
   * found a message in its queue must ask this before it proposes a reference to it. Delayed messages and open
   * transactions need no such check, because their entries are never removed.
   */
  mayBeTrimmed(references: readonly DeliveryReference[]): boolean {
    const { state } = this.#context;
    const begin = Math.max(state.startPosition(), ...this.#trims.values());
    return references.some(({ position }) => state.relocated.placeOf(position) < begin);
  }

  /** Called for each applied command, also for those of other leaders, which it ignores. */
  applied(index: number, error: number, results: readonly number[], before: StoredResult | null): void {
    const waiting = this.#waiting.first;
    if (waiting?.index !== index) return;

    const { done } = waiting.commands[waiting.applied++] as Proposed;
    if (waiting.applied === waiting.commands.length) this.#waiting.shift();
    if (this.#trims.size > 0) this.#trims.delete(index);
    if (this.#retentions.size > 0) this.#retentions.delete(index);
    this.#applied.push({ done, error, results, index: before?.index ?? index, before });
  }

  afterApply(): void {
    if (this.#applied.length === 0) return;
    const run = this.#applied;
    this.#applied = [];
    for (const { done, error, results, index, before } of run)
      done(error === 0 ? null : errorCodeOf(error), results, index, before);
  }

  /**
   * The next leader may still commit these commands. Clients may repeat the request: the answer is remembered, or the
   * command is idempotent.
   */
  leadershipLost(): void {
    this.afterApply();
    const lost = [...this.#waiting].flatMap(({ commands, applied }) => commands.slice(applied));
    this.#waiting.clear();
    this.#trims.clear();
    this.#retentions.clear();
    for (const { done } of lost) done('OUTCOME_UNKNOWN', [], 0, null);
  }
}
