/**
 * Reads the deliveries of fair groups from the log of one broker group. It shares no code with the leader's index of
 * keys.
 */

import type { TopicState } from '../../../src/broker/admin/topics/state/topics.ts';
import { type Checkpoint, Phase, releasedId } from '../../../src/broker/jobs/pop/state/checkpoints.ts';
import { type Command, decodeCommand, type PlainCommand } from '../../../src/broker/state/commands.ts';
import type { BrokerStateMachine } from '../../../src/broker/state/state-machine.ts';
import { findMessageProperty } from '../../../src/protocol/batch-keys.ts';
import type { KeyLimit } from '../../../src/protocol/operations/group-controls.ts';
import { Property } from '../../../src/protocol/properties.ts';
import { type AppliedEntry, EntryType } from '../../../src/replica/types.ts';

const FIRST_DELIVERIES: readonly string[] = ['popTake', 'popTakeMany', 'popPick'];
const RETRIES: readonly string[] = ['popRevive', 'popRescue', 'popRescueSome', 'popReviveMany'];
const RESETS: readonly string[] = ['groupResetOffset', 'popForget'];
/** Under a rate, the end of a job's life counts as expired: this fraction, and at most this time. */
const END_OF_LIFE = { fraction: 0.1, maxMs: 100 } as const;

/** An unfinished job before the group's cursor. */
export interface Job {
  readonly queueId: number;
  readonly offset: number;
  /**
   * With its queue, since only there it names one line of jobs. null: the job has no key, or no watched replica has
   * stored it.
   */
  readonly key: string | null;
  /** The log time from which the leader may treat it as expired; Infinity: never. */
  readonly expiresFromMs: number;
  /** null: it was never delivered. */
  readonly checkpoint: Checkpoint | null;
}

/** A group's jobs after an entry. */
export interface Step {
  readonly entry: AppliedEntry;
  /** undefined: the group is not fair. */
  readonly limit: KeyLimit | undefined;
  readonly isReset: boolean;
  /** Retention has deleted unfinished jobs, which `jobs` leaves out. */
  readonly isTrimmed: boolean;
  /** The entry delivers jobs again. */
  readonly isRetry: boolean;
  /** The entry delivers jobs that the leader has chosen by their keys. */
  readonly isByKey: boolean;
  readonly jobs: readonly Job[];
  /** Those that the entry has delivered. */
  readonly delivered: readonly Job[];
  /**
   * The jobs that the entry has returned, except by a back-off. Includes deleted ones, since they are refunded, too.
   */
  readonly returned: readonly Job[];
}

/** @throws Violation */
export type Judge = (step: Step) => void;

/** The log of one topic. */
export class FairLog {
  readonly #topic: string;
  readonly #judges: ReadonlyMap<string, Judge>;
  readonly #fail: (error: unknown) => void;
  readonly #watched = new WeakSet<BrokerStateMachine>();
  /** By queue id, then by offset. */
  readonly #sent: Pick<Job, 'key' | 'expiresFromMs'>[][] = [];
  #judgedIndex = 0;

  /** @param judges by group; each gets the commands that name its group */
  constructor(topic: string, judges: ReadonlyMap<string, Judge>, fail: (error: unknown) => void) {
    this.#topic = topic;
    this.#judges = judges;
    this.#fail = fail;
  }

  /** Safe to repeat. Each entry is judged at the replica that applies it first. */
  watch(state: BrokerStateMachine): void {
    if (this.#watched.has(state)) return;
    this.#watched.add(state);
    const apply = state.apply.bind(state);
    state.apply = (entry) => {
      const topic = state.topics.named(this.#topic);
      const queue = topic?.id === entry.topicId ? topic.queues[entry.queueId] : undefined;
      const from = queue?.nextOffset ?? 0;
      apply(entry);
      if (entry.type === EntryType.batch && queue !== undefined) this.#stored(entry, from, queue.nextOffset);
      if (entry.index <= this.#judgedIndex) return;
      this.#judgedIndex = entry.index;
      try {
        if (entry.type !== EntryType.command || topic === undefined) return;
        for (const command of plainCommands(decodeCommand(entry.body, state.newestFeatureLevel)))
          this.#judge(state, topic, entry, command);
      } catch (error) {
        this.#fail(error);
      }
    };
  }

  #stored({ queueId, body, logTimeMs }: AppliedEntry, from: number, to: number): void {
    this.#sent[queueId] ??= [];
    for (let offset = from; offset < to; offset++) {
      const key = findMessageProperty(body, offset - from, Property.shardingKey);
      const expiry = findMessageProperty(body, offset - from, Property.expiresAtMs);
      const expiresAtMs = expiry === null ? Number.POSITIVE_INFINITY : Number(Buffer.from(expiry).toString());
      const expiresFromMs = expiresAtMs - Math.min(END_OF_LIFE.fraction * (expiresAtMs - logTimeMs), END_OF_LIFE.maxMs);
      this.#sent[queueId][offset] = { key: key && `${Buffer.from(key)} in queue ${queueId}`, expiresFromMs };
    }
  }

  #job(queueId: number, offset: number, checkpoint: Checkpoint | null): Job {
    return { queueId, offset, key: null, expiresFromMs: 0, ...this.#sent[queueId]?.[offset], checkpoint };
  }

  #returned(state: BrokerStateMachine, entry: AppliedEntry, command: PlainCommand): Job[] {
    if (command.type !== 'popReturn' && command.type !== 'popRelease') return [];
    const made =
      command.type === 'popReturn'
        ? [[command.queueId, state.tokens.of(entry.index)] as const]
        : command.jobs.map(([queueId], at) => [queueId, releasedId(entry.position, at)] as const);

    return made.flatMap(([queueId, id]) => {
      const checkpoint = state.pop.queue(command.group, command.topicId, queueId)?.checkpoints.get(id);
      if (checkpoint?.delivery.phase !== Phase.returned) return [];
      return checkpoint.offsetsLeft().map((offset) => this.#job(queueId, offset, checkpoint));
    });
  }

  #judge(state: BrokerStateMachine, topic: TopicState, entry: AppliedEntry, command: PlainCommand): void {
    const group = 'group' in command ? command.group : '';
    const judge = this.#judges.get(group);
    if (judge === undefined) return;
    const jobs = topic.queues.flatMap(({ queueId, minOffset }) => {
      const popped = state.pop.queue(group, topic.id, queueId);
      const open: Job[] = [];
      for (
        let offset = Math.max(minOffset, popped?.doneOffset() ?? 0);
        popped !== undefined && offset < popped.cursor;
        offset++
      ) {
        const checkpoint = popped.waiting.has(offset) ? null : popped.checkpointWith(offset);
        if (checkpoint !== undefined) open.push(this.#job(queueId, offset, checkpoint));
      }
      return open;
    });
    const isRetry = RETRIES.includes(command.type);
    const token = isRetry || FIRST_DELIVERIES.includes(command.type) ? state.tokens.of(entry.index) : null;
    const delivered = jobs.filter(({ checkpoint }) => checkpoint?.id === token);
    const returned = this.#returned(state, entry, command);
    const limit = state.controls.of(group)?.limits.get(topic.name)?.limit.perKey;
    const isTrimmed = topic.queues.some(
      ({ queueId, minOffset }) => (state.pop.queue(group, topic.id, queueId)?.doneOffset() ?? minOffset) < minOffset,
    );
    judge({
      entry,
      isTrimmed,
      limit,
      isReset: RESETS.includes(command.type),
      isRetry,
      isByKey: isByKey(command),
      jobs,
      delivered,
      returned,
    });
  }
}

function isByKey(command: PlainCommand): boolean {
  if (command.type === 'popTakeMany') return command.takes.length === 0;
  // Without picks, it does not show how its retries were chosen.
  if (command.type === 'popReviveMany') return command.picks.length > 0;
  return command.type === 'popPick' || command.type === 'popRescueSome';
}

function plainCommands(command: Command): PlainCommand[] {
  if (command.type === 'together') return command.commands.flatMap(plainCommands);
  return [command.type === 'once' ? command.command : command];
}
