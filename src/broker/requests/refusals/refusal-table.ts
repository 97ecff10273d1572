import type { Clock } from '../../../io/clock.ts';
import { ERRORS, type ErrorCode, errorCodeOf } from '../../../protocol/errors.ts';
import type { ItemErrors } from '../../../protocol/item-errors.ts';
import { isReservedTopic, noTopicText } from '../../../protocol/names.ts';
import { DASHBOARD_AGENT, isNewSequence, type Refused } from '../../../protocol/operations/diagnosis.ts';
import type { RouteResponse } from '../../../protocol/operations/routes.ts';
import {
  Op,
  operationOf,
  type RequestBody,
  type RequestOp,
  type Requests,
  type ResponseBody,
} from '../../../protocol/operations.ts';
import { Episodes } from '../../admin/diagnosis/episodes.ts';

/** A row is dropped after this time without a further refusal. */
const KEPT_MS = 600_000;
/**
 * A refusal is *ongoing* if one client has got it `count` times, over at least `forMs`, with no pause above `pauseMs`.
 * A client that retries does so within that pause. Its periodic refresh of routes, which may name a deleted topic, is
 * less frequent, and so does not count.
 */
const ONGOING = { count: 3, forMs: 3_000, pauseMs: 15_000 } as const;
const MAX_DETAIL_CHARACTERS = 600;
/** Bounds the work for one request, which may name thousands of topics. */
const MAX_TOPICS = 16;

const NAMES: ReadonlyMap<number, string> = new Map(Object.entries(Op).map(([name, op]) => [op, name]));
/** *Traffic* is what an application needs to run: these operations, and those that move messages. */
const TRAFFIC: ReadonlySet<number> = new Set([
  Op.hello,
  Op.route,
  Op.pull,
  Op.groupJoin,
  Op.groupLock,
  // A starting consumer checks its permissions with it.
  Op.popEnd,
  Op.transactionEnd,
  Op.transactionOutcomes,
  Op.transactionJoin,
  Op.transactionPass,
]);

/** A request without its raw bytes. */
export interface Asked {
  readonly op: RequestOp;
  readonly body: object;
}

/** A session, or a connection that has none yet. */
export interface Asker {
  readonly clientId: string;
  readonly address: string;
  readonly agent: string;
  readonly identity: { readonly user: string } | null;
}

/**
 * The types that a field has in all operations, so that the compiler notices an operation that uses its name for
 * something else.
 */
type Field<Name extends string, Body = Requests[RequestOp]> = Body extends unknown ? Body[Name & keyof Body] : never;

/** The fields by which requests name their subjects. */
type Subjects = { readonly [Name in 'group' | 'topic' | 'topics' | 'parts']?: Field<Name> };

type Last = Omit<Refused, 'count' | 'forMs' | 'agoMs' | 'isOngoing'>;

/**
 * Lets the diagnosis show which requests of clients fail, and why.
 *
 * Counts the refusals of the last minutes by code, topic, consumer group and user. The gateway reports them as it sends
 * the answers, so no service can forget to. At the limit, the row that has been quiet for longest is dropped.
 */
export class RefusalTable {
  readonly #clock: Clock;
  readonly #rows: Episodes<Last>;
  /** The same refusals by row and client, to tell which rows are ongoing. The event is the key of the row. */
  readonly #streaks: Episodes<string>;

  constructor(clock: Clock) {
    this.#clock = clock;
    this.#rows = new Episodes(clock, KEPT_MS);
    this.#streaks = new Episodes(clock, ONGOING.pauseMs);
  }

  /** @param request null: it could not be decoded @param part the refused part of a send; default: the whole request */
  refused(
    asker: Asker,
    request: Asked | null,
    code: ErrorCode,
    detail: string = ERRORS[code].text,
    part?: number,
  ): void {
    // A redirect is no refusal, and a failover causes thousands.
    if (code === 'NOT_LEADER' || code === 'ROUTE_CHANGED' || isNewSequence(code)) return;
    for (const topic of topicsOf(request?.body ?? {}, part)) this.#add(asker, request, topic, code, detail);
  }

  /** Counts the items that a successful response refuses. */
  answered(asker: Asker, request: Asked, response: object): void {
    if (request.op === Op.route) this.#routed(asker, request, response as RouteResponse);
    const { errors, causes } = itemErrorsOf(request, response);
    if (errors === undefined || errors.every((error) => error === 0)) return;
    for (const error of new Set(errors.filter((each, at) => !isNotYetCreated(request, each, at))))
      if (error !== 0)
        this.refused(asker, request, errorCodeOf(error), causes?.find((cause) => cause.error === error)?.text);
  }

  rows(): Refused[] {
    const nowMs = this.#clock.monotonicMs();
    const streaks = this.#streaks
      .current()
      .filter(({ count, firstMs, lastMs }) => count >= ONGOING.count && lastMs - firstMs >= ONGOING.forMs);
    const ongoing = new Set(streaks.map(({ last }) => last));
    return this.#rows
      .current()
      .map(({ last, count, firstMs, lastMs }) => ({
        ...last,
        count,
        forMs: Math.floor(nowMs - firstMs),
        agoMs: Math.floor(nowMs - lastMs),
        isOngoing: ongoing.has(keyOf(last)),
      }))
      .filter((row) => !isNewEpoch(row) && !isLostRace(row));
  }

  /**
   * Counts a route request that has not found its only topic. A client asks for a topic alone when it wants to use it.
   * Without a route it fails the send itself, so the broker would see no refusal.
   */
  #routed(asker: Asker, request: Asked, { topics, refused }: RouteResponse): void {
    const [topic, other] = (request.body as { readonly topics: readonly string[] }).topics;
    if (topic === undefined || other !== undefined || topics.length > 0) return;
    const reason = refused?.[0]?.reason;
    this.#add(
      asker,
      request,
      topic,
      reason === undefined ? 'TOPIC_NOT_FOUND' : 'NO_PERMISSION',
      reason ?? noTopicText(topic),
    );
  }

  #add(
    { clientId, address, agent, identity }: Asker,
    request: Asked | null,
    topic: string,
    code: ErrorCode,
    detail: string,
  ): void {
    // The dashboard shows its own errors. Looking at it must not add to the problems that it reports.
    if (agent === DASHBOARD_AGENT) return;
    const isTraffic = request !== null && (TRAFFIC.has(request.op) || operationOf(request.op)?.movesMessages === true);
    // Look-ups go to all broker groups, and internal topics exist from their first message on. There, "not found" is an
    // ordinary answer.
    if (code.endsWith('_NOT_FOUND') && (!isTraffic || isReservedTopic(topic))) return;
    // A classic consumer that one broker group has accepted may ask the others for locks before its first heartbeat
    // reaches them.
    if (code === 'GROUP_NOT_FOUND' && request?.op === Op.groupLock) return;
    const last: Last = {
      code,
      topic,
      group: (request?.body as Subjects | undefined)?.group ?? '',
      user: identity?.user ?? '',
      isTraffic,
      operation: NAMES.get(request?.op ?? -1) ?? 'unknown',
      client: clientId || address,
      detail: detail.slice(0, MAX_DETAIL_CHARACTERS).toWellFormed().trimStart(),
    };
    const key = keyOf(last);
    this.#rows.add(key, last);
    this.#streaks.add(`${key} ${clientId}`, key);
  }
}

const keyOf = ({ code, topic, group, user, isTraffic }: Last): string =>
  JSON.stringify([code, topic, group, user, isTraffic]);

/**
 * A seal or a reset renews epochs under waiting pulls. FENCED makes their owner fetch its assignment, and is a fault
 * only if it lasts.
 */
const isNewEpoch = ({ code, operation, isOngoing }: Refused): boolean =>
  code === 'FENCED' && operation === 'pull' && !isOngoing;

/** Of clients that create a topic at once, all but one get TOPIC_CONFLICT, and then use the topic of the winner. */
const isLostRace = ({ code, operation, isOngoing }: Refused): boolean =>
  code === 'TOPIC_CONFLICT' && operation === 'topicPut' && !isOngoing;

function itemErrorsOf({ op }: Asked, response: object): Partial<ItemErrors> {
  if (op !== Op.transactionOutcomes) return response;
  return { errors: (response as ResponseBody<'transactionOutcomes'>).results.filter((_, at) => at % 2 === 0) };
}

/**
 * Whether an item failed for want of an internal topic. Classic consumers lock and commit its queue as soon as it has a
 * route.
 */
function isNotYetCreated({ op, body }: Asked, error: number, at: number): boolean {
  if (error !== ERRORS.TOPIC_NOT_FOUND.number && error !== ERRORS.QUEUE_NOT_FOUND.number) return false;
  if (op === Op.groupLock) return isReservedTopic((body as RequestBody<'groupLock'>).queues[at]?.topic ?? '');
  return op === Op.offsetCommit && isReservedTopic((body as RequestBody<'offsetCommit'>).offsets[at]?.topic ?? '');
}

function topicsOf({ topic = '', topics, parts }: Subjects, part: number | undefined): string[] {
  const sent = typeof parts === 'object' ? parts : undefined;
  if (part !== undefined) return [sent?.[part]?.topic ?? topic];
  const named = sent?.map((each) => each.topic) ?? (typeof topics === 'object' ? topics.slice(0, MAX_TOPICS) : []);
  return named.length === 0 ? [topic] : [...new Set(named)].slice(0, MAX_TOPICS);
}
