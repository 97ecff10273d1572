import { hostOf } from '../../base/host-port.ts';
import type { JobQueue } from '../../client/jobs/job-queue.ts';
import type { AddedJob, JobOutcome } from '../../client/results/types.ts';
import type { Clock } from '../../io/clock.ts';
import { LedgerError } from '../../protocol/errors.ts';
import type { HttpAnswer, Wait, WithBody } from '../requests/messages.ts';
import { errorOf, HttpRefusal, json, NO_CONTENT, outcomeUnknown, problem } from './answers.ts';
import type { HttpClients } from './clients.ts';
import { HostShares } from './host-shares.ts';
import type { HttpJobsData, JobHead } from './request.ts';
import { addOptionsOf, type QUERIES, type Query, queryOf, unescaped, waitMsOf } from './request-options.ts';

type JobRequest = JobHead & WithBody;

/** A request whose user has logged in. */
interface Call {
  readonly queue: JobQueue;
  /** In upper case; empty for POST. */
  readonly msgId: string;
  readonly options: Omit<Query, 'group'>;
  /** Monotonic ms until which it waits for the job to end; null: it does not wait. */
  readonly untilMs: number | null;
  readonly wait: Wait;
}

/** Adds, looks up and removes jobs for HTTP clients. */
export class JobService {
  readonly #clients: HttpClients;
  readonly #clock: Clock;
  readonly #maxBodyBytes: number;
  readonly #waiting: HostShares;

  constructor({ maxBodyBytes, maxWaiting }: Pick<HttpJobsData, 'maxBodyBytes' | 'maxWaiting'>, clients: HttpClients, clock: Clock) {
    this.#clients = clients;
    this.#clock = clock;
    this.#maxBodyBytes = maxBodyBytes;
    this.#waiting = new HostShares(maxWaiting);
  }

  /** Never rejects. */
  answer(request: JobRequest, wait: Wait): Promise<HttpAnswer> {
    return this.#answer(request, wait).catch((error: unknown) => problem(errorOf(error)));
  }

  async #answer(request: JobRequest, wait: Wait): Promise<HttpAnswer> {
    const method = methodOf(request);
    const name = unescaped(request.queue, 'the name of the queue');
    const { group = name, ...options } = queryOf(request.query, method, this.#clock.wallMs());
    const waitMs = method === 'DELETE' ? 0 : waitMsOf(request.headers);
    const untilMs = waitMs === 0 ? null : this.#clock.monotonicMs() + waitMs;
    const msgId = (request.id ?? '').toUpperCase();
    return this.#clients.withQueue(request, name, group, async (queue) => {
      const call = { queue, msgId, options, untilMs, wait };
      if (method === 'DELETE') return remove(call);
      const host = hostOf(request.address);
      // Before the job is added: a refusal must mean that nothing was stored.
      if (untilMs !== null && !this.#waiting.take(host))
        throw new LedgerError('TOO_MANY', `too many requests wait for a result at this broker, which allows ${this.#waiting.capacity}`);
      try {
        return await (method === 'POST' ? this.#add(request, call) : this.#lookUp(call));
      } finally {
        if (untilMs !== null) this.#waiting.give(host);
      }
    });
  }

  async #add(request: JobRequest, call: Call): Promise<HttpAnswer> {
    const { queue, untilMs } = call;
    const options = addOptionsOf(call.options, request.headers, untilMs !== null);
    const body = await request.body(this.#maxBodyBytes);
    if (body === null) throw new LedgerError('BAD_REQUEST', 'the body has not arrived whole');
    const added = await queue.add(body, options).catch((thrown: unknown) => {
      const error = errorOf(thrown);
      throw error.retry === 'unknown' ? outcomeUnknown(error.causes.at(-1)?.message ?? error.message) : error;
    });
    const { msgId, duplicate = false } = added;
    // Relative, because a proxy may have removed a prefix.
    const query = queue.group === queue.name ? '' : `?group=${encodeURIComponent(queue.group)}`;
    const headers = { location: `${request.id === undefined ? 'jobs/' : ''}${msgId}${query}` };
    if (untilMs === null) return json(duplicate ? 200 : 201, { msgId, duplicate }, headers);
    try {
      const outcome = await this.#outcome(call, added, untilMs);
      return json(outcome === null ? 202 : 200, { msgId, duplicate, ...(outcome ?? (await knownState(call, msgId))) }, headers);
    } catch (thrown) {
      // The job is stored, so the status of an error would make the client add it again.
      const { code, detail } = errorOf(thrown);
      return json(202, { msgId, duplicate, waitError: { code, detail } }, headers);
    }
  }

  async #lookUp(call: Call): Promise<HttpAnswer> {
    const { queue, msgId, untilMs } = call;
    if (untilMs === null) {
      const state = await stateOf(queue, msgId);
      if (state === null) throw notFound(queue, msgId);
      return json(200, { msgId, ...state });
    }
    const outcome = await this.#outcome(call, msgId, untilMs);
    if (outcome?.state === 'unknown') throw notFound(queue, msgId);
    return outcome === null ? json(202, { msgId, ...(await knownState(call, msgId)) }) : json(200, outcome);
  }

  /** @returns null if the job has not ended in time */
  #outcome({ queue, wait: { signal } }: Call, job: AddedJob | string, untilMs: number): Promise<JobOutcome | null> {
    const timeoutMs = Math.max(1, Math.ceil(untilMs - this.#clock.monotonicMs()));
    return queue.outcome(job, { timeoutMs, signal }).catch((error: unknown) => {
      if (signal.aborted || errorOf(error).code === 'DEADLINE_EXCEEDED') return null;
      throw error;
    });
  }
}

/** Only an addition to a 202: it needs another permission than the wait, and a broker that answers. */
async function knownState({ queue, wait }: Call, msgId: string): Promise<object | null> {
  return wait.signal.aborted ? null : stateOf(queue, msgId).catch(() => null);
}

function methodOf({ method, id = '' }: JobHead): keyof typeof QUERIES {
  if (id === '' && method === 'POST') return method;
  if (id !== '' && (method === 'GET' || method === 'HEAD')) return 'GET';
  if (id !== '' && method === 'DELETE') return method;
  const remedy = 'POST …/jobs adds a job, GET …/jobs/MSGID looks it up, and DELETE …/jobs/MSGID removes it';
  throw new HttpRefusal(405, 'BAD_REQUEST', `this path has no ${method}: ${remedy}`, { allow: id === '' ? 'POST' : 'GET, HEAD, DELETE' });
}

async function stateOf(queue: JobQueue, msgId: string): Promise<object | null> {
  const found = await queue.state(msgId);
  if (found === null) return null;
  const { state, attempts, dueAtMs, reason, progress, result, waitsFor } = found;
  return { state, attempts, dueAtMs, reason, progress, result, waitsFor };
}

async function remove({ queue, msgId, options }: Call): Promise<HttpAnswer> {
  if (await queue.remove(msgId, options)) return NO_CONTENT;
  throw new LedgerError('MESSAGE_NOT_FOUND', `queue ${queue.name} has no job ${msgId} that can be removed: it has ended, or there is none`);
}

const notFound = (queue: JobQueue, msgId: string): LedgerError =>
  new LedgerError('MESSAGE_NOT_FOUND', `queue ${queue.name} has no job ${msgId}, or retention has deleted it`);
