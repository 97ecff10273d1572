import type { ErrorCode } from '../../../protocol/errors.ts';
import { ERRORS } from '../../../protocol/errors.ts';
import { causesOf } from '../../../protocol/item-errors.ts';
import { checkGroupName } from '../../../protocol/names.ts';
import { MAX_OFFSETS_PER_COMMIT } from '../../../protocol/operations/offsets.ts';
import { Op, type RequestBody } from '../../../protocol/operations.ts';
import type { RequestKey } from '../../../protocol/request-key.ts';
import { queueKey } from '../../admin/topics/state/topics.ts';
import type { BrokerContext } from '../../context.ts';
import type { Lifecycle } from '../../lifecycle.ts';
import { MAX_MEMBER_NAME_CHARACTERS } from '../../limits.ts';
import { type Answer, refuse } from '../../requests/answers.ts';
import type { Deadline } from '../../requests/deadlines.ts';
import type { CommandDone, PendingCommands } from '../../requests/proposals/pending-commands.ts';
import { ANY_REQUEST, causeFor } from '../../requests/refusals/causes.ts';
import type { Session } from '../../requests/session.ts';
import { nameRefusal } from '../../state/name-refusal.ts';
import type { GatheredCommit, QueueOffset } from '../groups/state/commands.ts';
import { isClaimed } from '../groups/state/groups.ts';

interface WaitingCommit {
  readonly session: Session;
  readonly requestId: number;
  readonly request: RequestBody<'offsetCommit'>;
  readonly commit: GatheredCommit;
  /** For each offset of the request: its index in the commit, or, negated, the error that it already has. */
  readonly places: readonly number[];
}

function commitRefusal({ group, member, offsets, epoch }: RequestBody<'offsetCommit'>): ErrorCode | null {
  if (offsets.length > MAX_OFFSETS_PER_COMMIT || !Number.isSafeInteger(epoch)) return 'BAD_REQUEST';
  if (member.length > MAX_MEMBER_NAME_CHARACTERS) return 'BAD_NAME';
  return nameRefusal(() => checkGroupName(group))?.code ?? null;
}

/**
 * Stores and returns the offsets of consumer groups, at the leader. It gathers the commits of all consumers into at
 * most one entry per 100 ms, however many there are. A commit is acknowledged when it is applied.
 */
export class OffsetService implements Deadline, Lifecycle {
  readonly #context: BrokerContext;
  readonly #commands: PendingCommands;
  /** The commits for the next entry, and their number of offsets. */
  #waiting: WaitingCommit[] = [];
  #waitingOffsets = 0;
  /** The monotonic time at which the last gathered entry was proposed. */
  #lastMs = Number.NEGATIVE_INFINITY;
  dueMs = 0;
  slot = -1;

  constructor(context: BrokerContext, commands: PendingCommands) {
    this.#context = context;
    this.#commands = commands;
  }

  /**
   * A member's commit is fenced by its epoch and never moves an offset back, so it may be gathered with others and
   * applied twice. A commit without a member, or one that rewinds, lacks that protection: a late repetition could undo
   * what has happened since. So it is proposed alone, and its answer is remembered under the request's `key`.
   */
  commit(session: Session, requestId: number, request: RequestBody<'offsetCommit'>, key: RequestKey | null): void {
    const { leadership, limits, clock, deadlines } = this.#context;
    const respond = (error: ErrorCode | null, results: readonly number[], all: readonly number[]): void => {
      if (error !== null) refuse(this.#context, session, requestId, error, request);
      else
        this.#respond(
          session,
          requestId,
          request,
          all.map((place) => (place < 0 ? -place : (results[place] ?? 0))),
        );
    };
    if (this.#commands.repeated(key, (error, results, _index, before) => respond(error, results, before?.note ?? [])))
      return;
    const refusal = leadership.refusal() ?? commitRefusal(request);
    if (refusal !== null) {
      if (refusal === 'BAD_REQUEST')
        session.refuse(
          requestId,
          refusal,
          `a commit has at most ${MAX_OFFSETS_PER_COMMIT} offsets, not ${request.offsets.length}: divide it`,
        );
      else refuse(this.#context, session, requestId, refusal, request);
      return;
    }
    const { offsets, places, isRewind } = this.#resolve(request);
    // There is nothing to store. Gathering the request would only make the shared entry longer.
    if (offsets.length === 0) {
      this.#respond(
        session,
        requestId,
        request,
        places.map((place) => -place),
      );
      return;
    }
    if (isRewind || (request.member === '' && key !== null)) {
      const { group, member } = request;
      const command = isRewind
        ? ({ type: 'offsetRewind', group, member, offsets } as const)
        : ({ type: 'offsetCommit', commits: [[group, '', offsets]] } as const);
      const done: CommandDone = (error, results, _index, before) => respond(error, results, before?.note ?? places);
      this.#commands.propose(command, done, [], { key, note: places });
      return;
    }
    this.#waiting.push({ session, requestId, request, commit: [request.group, request.member, offsets], places });
    this.#waitingOffsets += offsets.length;
    const sinceMs = clock.monotonicMs() - this.#lastMs;
    if (this.#waitingOffsets >= limits.maxGatheredCommits) this.due();
    else if (this.slot < 0) deadlines.set(this, Math.max(0, limits.offsetCommitIntervalMs - sinceMs));
  }

  /** Finds the queues of a request. @returns `places` as in WaitingCommit */
  #resolve(request: RequestBody<'offsetCommit'>): { offsets: QueueOffset[]; places: number[]; isRewind: boolean } {
    const { state } = this.#context;
    const rewindable = request.rewinds === true ? state.groups.named(request.group)?.offsets : undefined;
    const offsets: QueueOffset[] = [];
    let isRewind = false;
    const places = request.offsets.map(({ topic: topicName, queueId, offset }) => {
      const topic = state.topics.named(topicName);
      if (topic === undefined) return -ERRORS.TOPIC_NOT_FOUND.number;
      const queue = topic.queues[queueId];
      if (queue === undefined) return -ERRORS.QUEUE_NOT_FOUND.number;
      if (!(Number.isSafeInteger(offset) && offset >= 0)) return -ERRORS.BAD_REQUEST.number;
      const key = queueKey(topic.id, queueId);
      if (Math.max(offset, queue.minOffset) < (rewindable?.get(key) ?? 0)) {
        if (this.#wouldPopsIgnore(request.group, key, offset)) return -ERRORS.GROUP_MODE_CONFLICT.number;
        isRewind = true;
      }
      return offsets.push([topic.id, queueId, offset, request.epoch]) - 1;
    });
    return { offsets, places, isRewind };
  }

  /**
   * Whether the group's workers would go on at their cursor after a commit has lowered the offset. Only a reset moves
   * them back, so the jobs in between would seem to wait, and never be delivered.
   */
  #wouldPopsIgnore(group: string, key: number, offset: number): boolean {
    const { groups, pop } = this.#context.state;
    const popped = pop.queuesOf(group)?.get(key);
    if (popped === undefined) return false;
    return popped.isPopping() || (offset < popped.cursor && !isClaimed(groups.named(group)));
  }

  due(): void {
    this.#context.deadlines.remove(this);
    if (this.#waiting.length === 0) return;
    const gathered = this.#waiting;
    this.#waiting = [];
    this.#waitingOffsets = 0;
    this.#lastMs = this.#context.clock.monotonicMs();
    this.#commands.propose(
      { type: 'offsetCommit', commits: gathered.map(({ commit }) => commit) },
      (error, results) => {
        let at = 0;
        for (const { session, requestId, request, commit, places } of gathered) {
          const first = at;
          at += commit[2].length;
          const full =
            results[first] === ERRORS.TOO_MANY.number ? this.#context.state.groups.fullText(commit[0]) : undefined;
          if (error !== null) refuse(this.#context, session, requestId, error, request);
          else if (full !== undefined) session.refuse(requestId, 'TOO_MANY', full);
          else
            this.#respond(
              session,
              requestId,
              request,
              places.map((place) => (place < 0 ? -place : (results[first + place] ?? 0))),
            );
        }
      },
    );
  }

  #respond(session: Session, requestId: number, request: RequestBody<'offsetCommit'>, errors: readonly number[]): void {
    const causes = causesOf(errors, (code, at) =>
      causeFor(this.#context, session, code, { ...request, ...request.offsets[at] }),
    );
    session.respond(Op.offsetCommit, requestId, { errors, ...causes });
  }

  fetch(request: RequestBody<'offsetFetch'>): Answer<'offsetFetch'> {
    const { topics, groups } = this.#context.state;
    const group = groups.named(request.group);
    const offsets = request.queues.map(({ topic: name, queueId }) => {
      const topic = topics.named(name);
      return topic === undefined ? -1 : (group?.offsets.get(queueKey(topic.id, queueId)) ?? -1);
    });
    return { offsets };
  }

  leadershipLost(): void {
    this.#context.deadlines.remove(this);
    const lost = this.#waiting;
    this.#waiting = [];
    this.#waitingOffsets = 0;
    // These commits were never proposed, so they are certainly not stored.
    for (const { session, requestId } of lost) refuse(this.#context, session, requestId, 'NOT_LEADER', ANY_REQUEST);
  }
}
