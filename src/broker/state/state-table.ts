import type { Budget, Task } from '../../base/task.ts';
import { ERRORS, type ErrorCode } from '../../protocol/errors.ts';
import type { AppliedEntry } from '../../replica/types.ts';
import type { QueueState, TopicState } from '../admin/topics/state/topics.ts';
import type { DeliveryReference } from '../sending/references/state/delivery.ts';
import type { CommandsIn } from './command.ts';
import type { PackedReader } from './packed-reader.ts';
import type { CapturedTable } from './packed-writer.ts';

/**
 * A part of the replicated state that is saved under its own name. The packed form contains everything on which the
 * table's decisions depend, and equal tables have equal packed forms. It consists of plain arrays, strings, numbers and
 * bytes.
 */
export interface StateTable {
  /** Stored on disk, so a name is never reused. */
  readonly name: string;
  /** Feature level that introduced the table; default: `v3`. */
  readonly level?: number;
  clear(): void;
  /** @returns the packed form */
  pack(): unknown;
  /** Restores an empty table. Topics and groups are restored already. */
  unpack(packed: unknown): void;
  /**
   * Called before a topic is removed with all its queues.
   * @param index of the entry, if it is a command for this topic
   */
  topicDropped?(topic: TopicState, index?: number): void;
  /** Long work that makes topicDropped() quick for the entry with this index. It must not change the state. */
  prepareDrop?(topic: TopicState, index: number, budget: Budget): Task;
  /**
   * Frees the result of prepareDrop(). Called after the entry, which may not have deleted the topic: a repeated request
   * does not.
   */
  discardDrop?(): void;
}

/** A table that can be too large to be packed in one turn of the event loop. */
export interface LargeStateTable extends Omit<StateTable, 'pack'> {
  /** No entry is applied between the steps, so they should only copy, and leave the packing to the result. */
  capture(budget: Budget): Task<CapturedTable>;
  /**
   * Takes the place of unpack() if the decoded form needs far more memory than the table: it decodes a few rows at a
   * time.
   */
  restore?(from: PackedReader): void;
}

export type AnyStateTable = StateTable | LargeStateTable;

/**
 * `error` is a number from protocol/errors.ts, 0 = success. Error and results are returned to the proposer of the
 * command. They are also mixed into the checksum by which replicas compare their states (digest.ts), so they must be
 * equal on all replicas.
 */
export interface CommandResult {
  readonly error: number;
  readonly results: readonly number[];
}

const NO_RESULTS: readonly number[] = [];

/** The result of a command that was not carried out. */
export function refused(code: ErrorCode): CommandResult {
  return resultOf(code);
}

/** @param code null if the command was carried out */
export function resultOf(code: ErrorCode | null, results = NO_RESULTS): CommandResult {
  return { error: code === null ? 0 : ERRORS[code].number, results };
}

/**
 * Applies the commands of a feature. `S` is the set of their definitions, from the feature's `commands.ts`. `placed` is
 * empty except for a delivery entry.
 */
export interface CommandHandler<S> {
  handle(command: CommandsIn<S>, entry: AppliedEntry, placed: PlacedReferences): CommandResult;
  /**
   * Long work that makes handle() quick. It must not change the state, and handle() must have the same result without
   * it.
   * @param index of the entry
   */
  prepare?(command: CommandsIn<S>, index: number, budget: Budget, logTimeMs: number): Task | null;
}

/** The references of a delivery entry, which the handler of its command places in queues. */
export interface PlacedReferences {
  readonly references: readonly DeliveryReference[];
  /** Position of reference `i` in the log. The ConsumeQueue unit of the placed messages refers to it. */
  referencePosition(i: number): number;
}

/**
 * A table that receives stored batches which must not enter their queue yet: delayed messages and half messages. Apply
 * has already checked the producer's sequence number, so the batch is no duplicate.
 */
export interface DeferredBatches {
  /** @param flag the BatchFlag of the deferral @returns an error number, 0 = accepted */
  defer(flag: number, entry: AppliedEntry, queue: QueueState, count: number): number;
}
