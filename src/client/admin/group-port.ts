/**
 * The one way from administration to the broker groups, for the library, the commands, the dashboard and the gateways.
 *
 * A port says which broker groups a call concerns, how long a request waits for a leader, and how it is sent. It never
 * changes: within(), only() and through() return a port that differs in one of the three.
 *
 *     const port = new GroupPort(core);
 *     const { answers, failed } = await port.all(Op.delayCount, { topic }, { topic });
 *     const backlogOfA = await backlog(port.only(['a']).within(2_000), group, topic);
 */
import { type ErrorCode, LedgerError } from '../../protocol/errors.ts';
import { operationOf, type RequestOp, type Requests, type Responses } from '../../protocol/operations.ts';
import { Perm } from '../../protocol/perm.ts';
import type { ClientCore, Reply } from '../client-core.ts';
import type { FailedGroup, GroupAnswer, GroupAnswers, GroupOutcome } from './every-group.ts';
import { nextRequest, type PagedOp } from './paging.ts';
import { routedGroups } from './topics/topic-route.ts';

/** Long enough for an election to complete. */
export const ADMIN_TIMEOUT_MS = 15_000;
const BRIEF_MS = 2_000;

/** A request on its way to the leader of a broker group. */
export interface GroupRequest {
  readonly brokerName: string;
  readonly op: RequestOp;
  readonly body: object;
  readonly timeoutMs: number;
  /** The data of the frame. */
  readonly sent: Uint8Array | undefined;
}

type Send = (request: GroupRequest) => Promise<Reply<RequestOp>>;

/** Passes a request on to `send`. It may change or refuse the request, and sees the reply. */
export type Interceptor = (request: GroupRequest, send: Send) => Promise<Reply<RequestOp>>;

/** Which broker groups a call asks, and which of their errors it throws. By default, it lists them all in `failed`. */
export interface Asking {
  /** Asks only the broker groups of this topic. */
  readonly topic?: string | undefined;
  /** 'all': the first error is thrown at once. 'one': an error is thrown if no broker group answers. */
  readonly needs?: 'all' | 'one' | undefined;
  /**
   * Means that a broker group has nothing of the requested kind, so it has neither answered nor failed. With `needs`,
   * it is thrown if all groups return it.
   */
  readonly absent?: ErrorCode | undefined;
  /** Errors that concern the request and not a broker group. They are thrown at once. */
  readonly fatal?: readonly ErrorCode[];
}

interface Settings {
  readonly timeoutMs: number;
  /** null: the whole cluster. */
  readonly names: readonly string[] | null;
  readonly send: Send;
}

export class GroupPort {
  readonly core: ClientCore;
  readonly #firstAnswerMs: number;
  #settings: Settings;

  /** @param timeoutMs how long to wait for the first answer of any broker, and in each request for a leader */
  constructor(core: ClientCore, timeoutMs = ADMIN_TIMEOUT_MS) {
    this.core = core;
    this.#firstAnswerMs = timeoutMs;
    this.#settings = { timeoutMs, names: null, send: (request) => sendToLeader(core, request) };
  }

  /** A port whose requests wait this long for a leader. A client that is still connecting keeps its time for that. */
  within(timeoutMs: number): GroupPort {
    return this.#with({ timeoutMs });
  }

  /** A port that takes these broker groups for the whole cluster, and for those of every topic. */
  only(names: Iterable<string>): GroupPort {
    return this.#with({ names: [...names] });
  }

  /** A port whose requests pass the interceptor first. */
  through(interceptor: Interceptor): GroupPort {
    const { send } = this.#settings;
    return this.#with({ send: (request) => interceptor(request, send) });
  }

  #with(change: Partial<Settings>): GroupPort {
    const port = new GroupPort(this.core, this.#firstAnswerMs);
    port.#settings = { ...this.#settings, ...change };
    return port;
  }

  get timeoutMs(): number {
    return this.#settings.timeoutMs;
  }

  /** Whether only() has left broker groups out. Changes must not reach those. */
  get isPartial(): boolean {
    return this.#settings.names !== null;
  }

  /**
   * All broker groups of the cluster, including those that are down.
   * @param topic only the groups in its route, so that an outage of another one does not delay a call. All, if its
   * route is unknown
   */
  async brokerNames(topic = ''): Promise<readonly string[]> {
    if (this.#settings.names !== null) return this.#settings.names;

    const all = await this.core.router.findBrokerNames(this.#firstAnswerMs);
    return topic === '' || all.length === 1 ? all : ((await routedGroups(this.core, topic)) ?? all);
  }

  /** Like brokerNames(), without the broker groups that only the placement of a topic still names. */
  async knownNames(): Promise<readonly string[]> {
    if (this.#settings.names !== null) return this.#settings.names;

    return (await this.core.router.findBrokers(this.#firstAnswerMs)).map(({ brokerName }) => brokerName);
  }

  /** Whether a topic's queues in a broker group are closed, and that group cannot be reached now. */
  isFormerAndAway(topic: string, brokerName: string): boolean {
    const { router } = this.core;
    const place = router.topic(topic)?.route.placement.find((each) => each.brokerName === brokerName);
    return place?.perm === Perm.read && router.leader(brokerName)?.ready !== true;
  }

  /**
   * Follows redirects and elections until the timeout.
   * @param sent the data of the frame
   * @throws LedgerError
   */
  askLeader<O extends RequestOp>(brokerName: string, op: O, body: Requests[O], sent?: Uint8Array): Promise<Reply<O>> {
    const { timeoutMs, send } = this.#settings;
    return send({ brokerName, op, body, timeoutMs, sent }) as Promise<Reply<O>>;
  }

  /** Like askLeader(), for a caller that needs only the body of the reply. */
  async ask<O extends RequestOp>(brokerName: string, op: O, body: Requests[O]): Promise<Responses[O]> {
    return (await this.askLeader(brokerName, op, body)).body;
  }

  /** Asks one broker group for a list, page by page, because a long answer would hold up the broker. */
  async *pages<O extends PagedOp>(brokerName: string, op: O, first: Requests[O]): AsyncGenerator<Reply<O>> {
    for (let request: Requests[O] | null = first; request !== null;) {
      const reply: Reply<O> = await this.askLeader(brokerName, op, request);
      yield reply;
      request = nextRequest(op, request, reply.body);
    }
  }

  /** The rows of all pages(). */
  async rows<O extends PagedOp, T>(
    brokerName: string,
    op: O,
    first: Requests[O],
    rowsOf: (page: Responses[O]) => readonly T[],
  ): Promise<T[]> {
    return (await Array.fromAsync(this.pages(brokerName, op, first), ({ body }) => rowsOf(body))).flat();
  }

  /** Sends a request to all broker groups at once, since each has only its own part of the answer. */
  all<O extends RequestOp>(op: O, body: Requests[O], asking?: Asking): Promise<GroupAnswers<Responses[O]>> {
    return this.each((brokerName) => this.ask(brokerName, op, body), asking);
  }

  /** Like all(), for work that is more than one request, or that differs between the broker groups. */
  async each<T>(work: (brokerName: string) => Promise<T>, asking: Asking = {}): Promise<GroupAnswers<T>> {
    const { topic, needs, absent, fatal = [] } = asking;
    const answers: GroupAnswer<T>[] = [];
    const failed: FailedGroup[] = [];
    let absence: LedgerError | undefined;

    const workAt = async (brokerName: string): Promise<void> => {
      try {
        answers.push({ brokerName, body: await work(brokerName) });
      } catch (error) {
        if (!(error instanceof LedgerError)) throw error;
        if (error.code === absent) absence ??= error;
        else if (needs === 'all' || fatal.includes(error.code)) throw error;
        else failed.push({ brokerName, error });
      }
    };
    await Promise.all((await this.brokerNames(topic)).map(workAt));
    answers.sort(byBrokerName);
    failed.sort(byBrokerName);

    const error = failed[0]?.error ?? absence;
    if (needs !== undefined && answers.length === 0 && error !== undefined) throw error;
    return { answers, done: answers.map(({ brokerName }) => brokerName), failed };
  }

  /**
   * Changes a setting that each broker group stores by itself.
   * @throws LedgerError BAD_REQUEST if any group returns it
   */
  async change<O extends RequestOp>(op: O, body: Requests[O]): Promise<GroupOutcome> {
    const { done, failed } = await this.all(op, body, { fatal: ['BAD_REQUEST'] });
    return { done, failed };
  }
}

/**
 * For a change of a consumer group that a job queue asks for. It goes to all broker groups, because the consumer group
 * may read further topics, but waits only briefly for those in which the queue has no part.
 */
export function briefBeyond(own: readonly string[]): Interceptor {
  return (request, send) => send(own.includes(request.brokerName) ? request : { ...request, timeoutMs: BRIEF_MS });
}

function sendToLeader(core: ClientCore, request: GroupRequest): Promise<Reply<RequestOp>> {
  const { brokerName, op, body, timeoutMs, sent } = request;
  const options = { final: finalError(op, body), ...(sent && { sent }) };
  return core.askLeader(brokerName, op, body as Requests[RequestOp], timeoutMs, options);
}

/** The error of an administrative request that is not worth another attempt. */
function finalError(op: RequestOp, body: object): ErrorCode {
  // Only a person makes room for a creation. A deletion waits for other broker groups to confirm earlier ones, which
  // takes moments.
  if (operationOf(op)?.isCreation && !('deleted' in body && body.deleted === true)) return 'TOO_MANY';
  // A person has named the queue, so no outdated route can be the reason why it does not exist.
  return 'QUEUE_NOT_FOUND';
}

const byBrokerName = (a: { brokerName: string }, b: { brokerName: string }): number =>
  a.brokerName < b.brokerName ? -1 : 1;
