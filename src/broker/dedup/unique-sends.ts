import { AssertionError } from '../../base/assert.ts';
import { isWithinShare } from '../../base/fair-share.ts';
import { dedupGroupOf, dedupKeyOf, dedupUntilOf, MAX_DEDUP_BATCH_MESSAGES } from '../../protocol/dedup.ts';
import type { ErrorCode } from '../../protocol/errors.ts';
import type { SendRequest } from '../../protocol/operations/send.ts';
import { batchCount } from '../../protocol/record-batch.ts';
import { refuse } from '../answers.ts';
import type { BrokerContext } from '../context.ts';
import type { JobService } from '../jobs/service.ts';
import type { ProduceService } from '../produce/service.ts';
import type { PendingCommands } from '../proposals/pending-commands.ts';
import { ANY_REQUEST } from '../refusals/causes.ts';
import type { Session } from '../session.ts';
import { LevelOf } from '../settings/feature-level.ts';
import type { TopicState } from '../topics/state.ts';
import type { HeldKey } from './commands.ts';
import type { GuardedOp } from './service.ts';

/** Memory for the sends that wait, of all connections; and what one costs besides its batches. */
const MAX_WAITING_BYTES = 64 * 1024 * 1024;
const SEND_BYTES = 1024;

type Kind = 'send' | GuardedOp;

/** The retry of a dead letter may have such a key, too. */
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

/** A taken key that a new message may have if the group has finished the old one. */
interface Claim {
  readonly topic: TopicState;
  readonly key: HeldKey;
  readonly group: string;
}

/**
 * Deduplication with `dedupUntilFinishedBy`, which also serves groups that consume a stream. If a key of a `sendUnique` is taken, the leader looks up the job that has it. If that has ended,
 * a release goes into the log just before the batch, which apply then judges like any other. So an acknowledgement knows nothing of keys,
 * and of several sends that find the same ended job, one is stored.
 *
 * The lookup may read files. Meanwhile the connection's later sends wait here, because their sequences must reach the log in order.
 */
export class UniqueSends {
  readonly #context: BrokerContext;
  readonly #commands: PendingCommands;
  readonly #produce: ProduceService;
  readonly #jobs: JobService;
  readonly #bySession = new Map<Session, QueuedSends>();
  #waitingBytes = 0;

  constructor(context: BrokerContext, commands: PendingCommands, produce: ProduceService, jobs: JobService) {
    this.#context = context;
    this.#commands = commands;
    this.#produce = produce;
    this.#jobs = jobs;
  }

  /** All sends pass here. One-way sends have no order, so they never wait. */
  send(kind: Kind, session: Session, requestId: number, request: SendRequest, raw: Uint8Array): void {
    const send = { kind, requestId, request, raw };
    if (request.oneWay || (!mayClaim(kind) && !this.#bySession.has(session))) this.#propose(session, send);
    else this.#enqueue(session, send);
  }

  #propose(session: Session, { kind, requestId, request, raw }: Send): void {
    if (kind === 'send') this.#produce.send(session, requestId, request, raw);
    else this.#produce.sendGuarded(kind, session, requestId, request, raw);
  }

  #enqueue(session: Session, send: Send): void {
    const queued = this.#bySession.get(session) ?? { sends: [], sizeBytes: 0 };
    const sizeBytes = SEND_BYTES + send.raw.length;
    if (!isWithinShare(queued.sizeBytes, sizeBytes, this.#waitingBytes, MAX_WAITING_BYTES)) {
      session.refuse(send.requestId, 'BUSY', 'too many sends wait for the lookup of jobs (dedupUntilFinishedBy); try again');
      return;
    }
    queued.sizeBytes += sizeBytes;
    this.#waitingBytes += sizeBytes;
    this.#bySession.set(session, queued);
    // The memory of a frame is valid only during the call.
    if (queued.sends.push({ ...send, raw: new Uint8Array(send.raw) }) === 1) void this.#work(session, queued);
  }

  /** It awaits nothing while all keys are free, so such a send is proposed in the step of its arrival. */
  async #work(session: Session, queued: QueuedSends): Promise<void> {
    const { scheduler } = this.#context;
    for (let send = queued.sends[0]; send !== undefined; send = queued.sends[0]) {
      const claims = this.#claimsOf(session, send);
      if (typeof claims === 'string') refuse(this.#context, session, send.requestId, claims, ANY_REQUEST);
      else if (claims.length === 0) this.#propose(session, send);
      else await this.#releaseAndPropose(session, send, claims);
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
  #claimsOf(session: Session, { kind, request, raw }: Send): Claim[] | ErrorCode {
    const { access, leadership, limits, replica, state } = this.#context;
    if (!mayClaim(kind) || leadership.refusal() !== null || request.parts.length > limits.maxPartsPerSend) return [];
    if (state.featureLevel < LevelOf.dedupUntilFinishedBy) return 'FEATURE_LEVEL';
    const claims: Claim[] = [];
    let at = 0;
    for (const { topic: name, sizeBytes } of request.parts) {
      const topic = state.topics.named(name);
      const batch = raw.subarray(at, at + sizeBytes);
      at += sizeBytes;
      if (topic === undefined || !access.maySend(session, name) || !this.#produce.isIntact(batch)) continue;
      for (let i = 0; i < Math.min(batchCount(batch, 0), MAX_DEDUP_BATCH_MESSAGES); i++) {
        const [bytes, group] = [dedupKeyOf(batch, i), dedupGroupOf(batch, i)];
        const key = bytes && state.dedupKeys.held(topic.id, bytes, replica.logTimeMs());
        if (key !== null && group !== null && dedupUntilOf(batch, i) === null) claims.push({ topic, key, group });
      }
    }
    return claims;
  }

  async #releaseAndPropose(session: Session, send: Send, claims: readonly Claim[]): Promise<void> {
    const keys: HeldKey[] = [];
    try {
      for (const { topic, key, group } of claims) if (await this.#jobs.hasEnded(topic, key[2], group)) keys.push(key);
    } catch (error) {
      if (error instanceof AssertionError) throw error;
      // Producers repeat a send after BUSY. The causes pass: damage under repair, a trim or a relocation.
      session.refuse(send.requestId, 'BUSY', `the job that has a deduplication key cannot be looked up now: ${String(error)}`);
      return;
    }
    if (session.closed) return;
    const refusal = keys.length === 0 ? null : this.#release(keys);
    if (refusal === null) this.#propose(session, send);
    else refuse(this.#context, session, send.requestId, refusal, ANY_REQUEST);
  }

  /** Only a refusal of the proposal matters: if the entry is lost later, so is the batch behind it. */
  #release(keys: readonly HeldKey[]): ErrorCode | null {
    let refusal: ErrorCode | null = null;
    this.#commands.propose({ type: 'dedupRelease', keys }, (error) => {
      refusal = error;
    });
    return refusal;
  }
}
