import { AssertionError } from '../../../base/assert.ts';
import { isWithinShare } from '../../../base/fair-share.ts';
import { dedupGroupOf, dedupKeyOf, dedupUntilOf, MAX_DEDUP_BATCH_MESSAGES } from '../../../protocol/dedup.ts';
import { type ErrorCode, LedgerError } from '../../../protocol/errors.ts';
import type { SendRequest } from '../../../protocol/operations/send.ts';
import { batchCount } from '../../../protocol/record-batch.ts';
import type { TopicState } from '../../admin/topics/state/topics.ts';
import type { BrokerContext } from '../../context.ts';
import type { EarlierCopies } from '../../jobs/removal/earlier-copies.ts';
import { possibleRetries, type ReplacedJob } from '../../jobs/removal/replaced-retries.ts';
import { refuse } from '../../requests/answers.ts';
import type { PendingCommands } from '../../requests/proposals/pending-commands.ts';
import { ANY_REQUEST } from '../../requests/refusals/causes.ts';
import type { Session } from '../../requests/session.ts';
import type { Duplicate, FormerHomes } from '../../rescaling/moves/former-homes.ts';
import type { PlainCommand } from '../../state/commands.ts';
import type { ProduceService, RefusedParts } from '../produce/service.ts';
import type { GuardedOp } from './service.ts';
import type { TakenKey } from './state/commands.ts';

/** Memory for the sends that wait, of all connections. */
const MAX_WAITING_BYTES = 64 * 1024 * 1024;
/** What a waiting send costs besides its batches. */
const SEND_BYTES = 1024;
/** Parts of a send whose keys are looked up at a time. Each question to another broker group takes a datagram. */
const ASKED_TOGETHER = 16;

type Kind = 'send' | GuardedOp;

/**
 * Whether a send of this kind may have a key with `dedupUntilFinishedBy`, and so a `Claim`. The retry of a dead letter
 * may.
 */
const mayClaim = (kind: Kind): boolean => kind === 'sendUnique' || kind === 'sendRetries';

interface Send {
  readonly kind: Kind;
  readonly requestId: number;
  readonly request: SendRequest;
  readonly raw: Uint8Array;
}

/** The waiting sends of one connection. */
interface QueuedSends {
  readonly sends: Send[];
  sizeBytes: number;
}

/** One batch of a send. */
interface SentBatch {
  /** Its position in the request. */
  readonly at: number;
  readonly topic: TopicState;
  readonly batch: Uint8Array;
}

/** A taken key that a new message may have if the group has finished the old one. */
interface Claim {
  readonly key: TakenKey;
  readonly group: string;
}

/**
 * Does the lookups that some sends need before they can be proposed. All sends pass here on their way to the produce
 * service, and most go straight on. Three kinds wait:
 *
 * - A key with `dedupUntilFinishedBy`, which also serves groups that consume a stream. If the key is taken, the leader
 *   looks up the job that has it. If that job has ended, a release goes into the log just before the batch, which apply
 *   then judges like any other. So an acknowledgement knows nothing of keys, and of several sends that find the same
 *   ended job, one is stored.
 * - A key in a job queue that has moved. The leader asks the topic's former homes, and logs the duplicates that they
 *   report before the batch.
 * - A job that replaces one that may be the retry of a dead letter. The leader reads the old job, to remove its earlier
 *   copies as well.
 *
 * These lookups take time. Meanwhile the connection's later sends wait here, because their sequences must reach the log
 * in order.
 */
export class UniqueSends {
  readonly #context: BrokerContext;
  readonly #commands: PendingCommands;
  readonly #produce: ProduceService;
  readonly #homes: FormerHomes;
  readonly #copiesOf: (group: string) => EarlierCopies;
  /**
   * The connections that have a send waiting for a lookup. #work() removes an entry when its last send is proposed or
   * refused.
   */
  readonly #bySession = new Map<Session, QueuedSends>();
  #waitingBytes = 0;

  constructor(
    context: BrokerContext,
    commands: PendingCommands,
    produce: ProduceService,
    homes: FormerHomes,
    copiesOf: (group: string) => EarlierCopies,
  ) {
    this.#context = context;
    this.#commands = commands;
    this.#produce = produce;
    this.#homes = homes;
    this.#copiesOf = copiesOf;
  }

  /** All sends pass here. One-way sends have no order, so they never wait. */
  send(kind: Kind, session: Session, requestId: number, request: SendRequest, raw: Uint8Array): void {
    const send = { kind, requestId, request, raw };
    if (request.oneWay || (!this.#mayLookUp(kind) && !this.#bySession.has(session) && !this.#mustAsk(send)))
      this.#propose(session, send);
    else this.#enqueue(session, send);
  }

  #mayLookUp(kind: Kind): boolean {
    return mayClaim(kind) || (kind === 'sendReplacing' && this.#context.state.retries.hasMarks());
  }

  /** Whether this broker group must read its log for a part. */
  #mustLookUp(kind: Kind, part: SentBatch): boolean {
    const jobs = kind === 'sendReplacing' ? this.#replacedBy(part) : this.#claimsOf(part);
    return jobs.length > 0;
  }

  /** Whether other broker groups must be asked about the keys of a send. */
  #mustAsk({ kind, request }: Send): boolean {
    const { moves, topics } = this.#context.state;
    if (kind === 'send' || (kind !== 'sendRetries' && moves.formerHomes.size === 0)) return false;
    return request.parts.some((part) => {
      const topic = topics.named(part.topic);
      return topic !== undefined && this.#homes.peersOf(topic, kind === 'sendRetries').length > 0;
    });
  }

  #propose(session: Session, { kind, requestId, request, raw }: Send, refused?: RefusedParts): void {
    if (kind === 'send') this.#produce.send(session, requestId, request, raw);
    else this.#produce.sendGuarded(kind, session, requestId, request, raw, refused);
  }

  #enqueue(session: Session, send: Send): void {
    const queued = this.#bySession.get(session) ?? { sends: [], sizeBytes: 0 };
    const sizeBytes = SEND_BYTES + send.raw.length;
    if (!isWithinShare(queued.sizeBytes, sizeBytes, this.#waitingBytes, MAX_WAITING_BYTES)) {
      session.refuse(
        send.requestId,
        'BUSY',
        'too many sends wait for the lookup of jobs with their deduplication keys; try again',
      );
      return;
    }
    queued.sizeBytes += sizeBytes;
    this.#waitingBytes += sizeBytes;
    this.#bySession.set(session, queued);
    // The memory of a frame is valid only during the call.
    if (queued.sends.push({ ...send, raw: new Uint8Array(send.raw) }) === 1) void this.#work(session, queued);
  }

  /**
   * Proposes the queued sends of a connection in order. It awaits nothing for a send whose keys are all free, so such a
   * send is proposed within the call that brought it.
   */
  async #work(session: Session, queued: QueuedSends): Promise<void> {
    const { scheduler } = this.#context;
    for (let send = queued.sends[0]; send !== undefined; send = queued.sends[0]) {
      const mustAsk = this.#mustAsk(send);
      const parts = mustAsk || this.#mayLookUp(send.kind) ? this.#partsOf(session, send) : [];
      if (typeof parts === 'string') refuse(this.#context, session, send.requestId, parts, ANY_REQUEST);
      else if (mustAsk || parts.some((part) => this.#mustLookUp(send.kind, part)))
        await this.#lookUpAndPropose(session, send, parts);
      else this.#propose(session, send);
      if (queued.sends.length > 1 && scheduler.shouldYield()) await scheduler.pause('request');
      // The client of a closed connection sends its unanswered batches again.
      for (const { raw } of queued.sends.splice(0, session.closed ? queued.sends.length : 1)) {
        queued.sizeBytes -= SEND_BYTES + raw.length;
        this.#waitingBytes -= SEND_BYTES + raw.length;
      }
    }
    this.#bySession.delete(session);
  }

  /** Leaves out the parts that the produce service is going to refuse. */
  #partsOf(session: Session, { request, raw }: Send): SentBatch[] | ErrorCode {
    const { access, leadership, limits, state } = this.#context;
    const refusal = leadership.refusal();
    if (refusal !== null || request.parts.length > limits.maxPartsPerSend) return refusal ?? [];
    let from = 0;
    return request.parts.flatMap(({ topic: name, sizeBytes }, at) => {
      const topic = state.topics.named(name);
      const batch = raw.subarray(from, from + sizeBytes);
      from += sizeBytes;
      return topic !== undefined && access.maySend(session, name) && this.#produce.isIntact(batch)
        ? { at, topic, batch }
        : [];
    });
  }

  #claimsOf({ topic, batch }: SentBatch): Claim[] {
    const { replica, state } = this.#context;
    const claims: Claim[] = [];
    for (let i = 0; i < Math.min(batchCount(batch, 0), MAX_DEDUP_BATCH_MESSAGES); i++) {
      const bytes = dedupKeyOf(batch, i);
      const group = dedupGroupOf(batch, i);
      const key = bytes && state.dedupKeys.taken(topic.id, bytes, replica.logTimeMs());
      if (key !== null && group !== null && dedupUntilOf(batch, i) === null) claims.push({ key, group });
    }
    return claims;
  }

  #replacedBy({ topic, batch }: SentBatch): ReplacedJob[] {
    return possibleRetries(this.#context, topic, batch);
  }

  async #prepareReplacement(part: SentBatch): Promise<void> {
    await this.#homes.checkReplaceable(part.topic, part.batch);

    for (const [group, jobs] of Map.groupBy(this.#replacedBy(part), (job) => job.group)) {
      const copies = this.#copiesOf(group);
      for (const job of jobs) await copies.add(job);
      await copies.remove();
    }
  }

  /** Does the lookups of a send, logs what they have found, and proposes the send directly behind those commands. */
  async #lookUpAndPropose(session: Session, send: Send, parts: readonly SentBatch[]): Promise<void> {
    const { moves } = this.#context.state;
    const keys: TakenKey[] = [];
    const holders: Duplicate[] = [];
    const refused = new Map<number, LedgerError>();
    const lookUp = async (part: SentBatch): Promise<void> => {
      const { at, topic, batch } = part;
      try {
        if (send.kind === 'sendReplacing') await this.#prepareReplacement(part);
        else holders.push(...(await this.#homes.duplicatesIn(topic, batch, send.kind === 'sendRetries')));
        for (const { key, group } of mayClaim(send.kind) ? this.#claimsOf(part) : [])
          if (await this.#homes.hasEnded(topic, key[2], group)) keys.push(key);
      } catch (error) {
        // A former home does not answer. That refuses only the parts for its topics, and the other parts go on.
        if (error instanceof LedgerError && error.code === 'QUEUES_CLOSED') refused.set(at, error);
        else throw error;
      }
    };

    const versions = parts.map(({ topic }) => topic.version);
    try {
      for (let from = 0; from < parts.length; from += ASKED_TOGETHER)
        await Promise.all(parts.slice(from, from + ASKED_TOGETHER).map(lookUp));
      if (parts.some(({ topic }, i) => topic.version !== versions[i]))
        throw new LedgerError('BUSY', 'its topic has changed');
    } catch (error) {
      if (error instanceof AssertionError) throw error;
      // Producers repeat a send after BUSY. All causes are temporary: damage under repair, a trim, a relocation or a
      // move.
      session.refuse(
        send.requestId,
        'BUSY',
        `the job that has a deduplication key cannot be looked up now: ${String(error)}`,
      );
      return;
    }
    if (session.closed) return;

    let refusal = keys.length === 0 ? null : this.#log({ type: 'dedupRelease', keys });
    if (holders.length > 0 || moves.hasDuplicates) refusal ??= this.#log({ type: 'duplicatesSet', holders });
    if (refusal === null) this.#propose(session, send, refused);
    else refuse(this.#context, session, send.requestId, refusal, ANY_REQUEST);
    // The list of duplicates is emptied behind the batch. A later retry of the same dead letter has the same id, and
    // must not be dropped if its key is free by then.
    if (holders.length > 0) this.#log({ type: 'duplicatesSet', holders: [] });
  }

  /**
   * Proposes a command without waiting for its apply: if its entry is lost later, so is the batch behind it.
   * @returns why the proposal was refused; null if it was not
   */
  #log(command: PlainCommand): ErrorCode | null {
    let refusal: ErrorCode | null = null;
    this.#commands.propose(command, (error) => {
      refusal = error;
    });
    return refusal;
  }
}
