import { sleep, within } from '../../../io/waits.ts';
import { LedgerError } from '../../../protocol/errors.ts';
import type { JobsRevoked } from '../../../protocol/operations/forced-removal.ts';
import { PushKind } from '../../../protocol/operations.ts';
import type { BrokerContext } from '../../context.ts';
import type { Lifecycle } from '../../lifecycle.ts';
import { refusalError } from '../../requests/refusals/causes.ts';
import type { Session } from '../../requests/session.ts';
import type { Candidate } from '../lists/candidates.ts';
import type { ConsumerRegistry } from '../pop/consumers/consumer-registry.ts';
import type { Checkpoint } from '../pop/state/checkpoints.ts';

/** How long a request waits for the workers. With `RECONNECT_MS`, it stays below the timeout of its client. */
const CONFIRM_MS = 8_000;
/** Workers renew their jobs as soon as they find a new leader, and need up to this time to find it. */
const RECONNECT_MS = 3_000;
/**
 * The default time for which a worker has a job without renewing it. After it, each job that a worker still holds has
 * been renewed at the new leader, which then knows the job's worker.
 */
const RESERVATION_MS = 70_000;
/** The most notices that may be open. A notice stays open until its worker confirms it or loses its connection. */
const MAX_OPEN = 100_000;
/** The clients that answer a notice: ours, after 0.8. Brokers refuse clients before 0.8.0, so those need no test. */
const CONFIRMING_AGENT = /^ledgermq-node\/(?!0\.8\.)/;

const listens = ({ closed, agent }: Session): boolean => !closed && CONFIRMING_AGENT.test(agent);

/** Which jobs a removal is about. */
type Subject = Omit<JobsRevoked, 'notice' | 'proposed'>;

/** A push that its worker has not confirmed yet. */
interface Notice {
  readonly subject: Subject;
  readonly session: Session;
  readonly end: PromiseWithResolvers<void>;
}

/**
 * Tells workers that jobs were removed by force, and waits until they have stopped the handlers.
 *
 * The worker learns by a renewal which jobs it has lost. So a push is safe to repeat, and none of this is replicated.
 * A new leader does not know whom its predecessor has told, and therefore tells all workers of the queue.
 */
export class WorkerNotices implements Lifecycle {
  readonly #context: BrokerContext;
  readonly #registry: ConsumerRegistry;
  /** The notices that workers have not confirmed yet, by their ids. */
  readonly #open = new Map<string, Notice>();
  /** One for each removal whose entries are not applied yet. Each collects the workers whose jobs apply revokes. */
  readonly #observers = new Set<(group: string, checkpoint: Checkpoint) => void>();
  #count = 0;
  /** When this leader took over from one that may have had workers, monotonic. */
  #tookOverMs = Number.NEGATIVE_INFINITY;

  constructor(context: BrokerContext, registry: ConsumerRegistry) {
    this.#context = context;
    this.#registry = registry;
    context.state.pop.onRevoked = (group, checkpoint) => {
      for (const observe of this.#observers) observe(group, checkpoint);
    };
  }

  /**
   * Runs a removal, and tells the workers that have lost jobs by it. Only apply knows them, because a job can go to
   * another worker between the proposal and its entry.
   * @param needsAnswers confirmed() will wait for these workers
   * @throws LedgerError BUSY, and as `revoke`
   */
  async telling<T>(subject: Subject, needsAnswers: boolean, revoke: () => Promise<T>): Promise<T> {
    if (needsAnswers) this.#checkRoom();
    const holders = new Set<Session>();
    const observe = (group: string, checkpoint: Checkpoint): void => {
      const session = group === subject.group ? this.#registry.holderOf(checkpoint)?.session : null;
      if (session) holders.add(session);
    };

    this.#observers.add(observe);
    try {
      return await revoke();
    } finally {
      this.#observers.delete(observe);
      for (const session of holders) this.#tell(session, subject, needsAnswers);
    }
  }

  /**
   * Tells workers early that a removal by key is proposed, so that their handlers add no further jobs with that key. If
   * they heard of it only after the commit, a chain of jobs that are quicker than a commit would always be one job
   * ahead.
   */
  proposed(subject: Subject, jobs: readonly Candidate[]): void {
    if (subject.key === undefined) return;
    const { pop } = this.#context.state;

    const sessionOf = ({ queue, offset }: Candidate): Session | null => {
      const checkpoint = pop.queue(subject.group, queue.topic.id, queue.queueId)?.checkpointWith(offset as number);
      return (checkpoint && this.#registry.holderOf(checkpoint)?.session) ?? null;
    };
    for (const [session, own] of Map.groupBy(jobs, sessionOf)) {
      const proposed = own.map(({ queue, offset }) => ({ queueId: queue.queueId, offset: offset as number }));
      if (session !== null && listens(session)) session.push(PushKind.jobsRevoked, { ...subject, proposed });
    }
  }

  /**
   * Resolves when the workers have stopped the handlers of all removals with this subject, also of earlier requests.
   * @throws LedgerError JOB_RUNNING, BUSY, or that of a lost leadership
   */
  async confirmed(subject: Subject): Promise<void> {
    const { clock, leadership } = this.#context;
    const { signal } = leadership;
    const { group, topic, key } = subject;

    const leadingMs = clock.monotonicMs() - this.#tookOverMs;
    if (leadingMs < RECONNECT_MS) await sleep(clock, RECONNECT_MS - leadingMs);
    this.#checkRoom();
    for (const { session, topics } of leadingMs < RESERVATION_MS ? this.#registry.withPaused(group) : [])
      if (session !== null && topics.has(topic)) this.#tell(session, subject, true);

    const awaited = [...this.#open].filter(
      ([, { subject: other }]) => other.group === group && other.topic === topic && other.key === key,
    );
    await within(clock, CONFIRM_MS, Promise.all(awaited.map(([, { end }]) => end.promise)));
    if (signal.aborted || !leadership.ready)
      throw refusalError(this.#context, leadership.refusal() ?? 'NOT_READY', subject);

    const [, late] = awaited.find(([id]) => this.#open.has(id)) ?? [];
    if (late === undefined) return;
    const cause = `worker ${late.session.clientId} has not confirmed within ${CONFIRM_MS / 1_000} s that its removed jobs of ${topic} have stopped`;
    throw new LedgerError(
      'JOB_RUNNING',
      `${cause}: it is blocked, or waits for a send or a transaction. Repeat the call, and restart that worker if this lasts`,
    );
  }

  /** A worker has stopped the handlers that a notice was about. */
  confirm(session: Session, id: string): void {
    if (this.#open.get(id)?.session === session) this.#end(id);
  }

  becameReady(): void {
    const { clock, state } = this.#context;
    this.#tookOverMs = state.pop.queueCount > 0 ? clock.monotonicMs() : Number.NEGATIVE_INFINITY;
  }

  closed(session: Session): void {
    for (const [id, notice] of this.#open) if (notice.session === session) this.#end(id);
  }

  leadershipLost(): void {
    this.close();
  }

  close(): void {
    for (const id of this.#open.keys()) this.#end(id);
  }

  #tell(session: Session, subject: Subject, needsAnswer: boolean): void {
    if (!listens(session)) return;

    // The term keeps a late answer to an earlier leader from confirming this notice.
    const notice = `${this.#context.replica.role().term}.${this.#count++}`;
    if (needsAnswer) this.#open.set(notice, { subject, session, end: Promise.withResolvers() });
    session.push(PushKind.jobsRevoked, { ...subject, ...(needsAnswer && { notice }) });
  }

  /** @throws LedgerError BUSY */
  #checkRoom(): void {
    if (this.#open.size >= MAX_OPEN)
      throw new LedgerError('BUSY', `${MAX_OPEN} removals wait for their workers, the maximum; try again`);
  }

  #end(id: string): void {
    this.#open.get(id)?.end.resolve();
    this.#open.delete(id);
  }
}
