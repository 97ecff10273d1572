/**
 * This client needs feature level 13, and has no fallbacks for lower levels. A broker group below it would ignore parts
 * of requests, so the client checks the level before it sends them.
 *
 * Brokers from 0.8.0 on never serve below that level, and say so in their hello. The hello of 0.7.0 has no level, and
 * equals that of 0.6.0. But their leaders answer `topicList` with `fences` from level 13 on, which needs no
 * permission.
 */
import { seeChangelog } from '../base/changelog.ts';
import type { Clock, Timer } from '../io/clock.ts';
import { LedgerError } from '../protocol/errors.ts';
import {
  isSend,
  Op,
  operationOf,
  type RequestBody,
  type RequestOp,
  type ResponseBody,
} from '../protocol/operations.ts';

/** Only a list of named topics has `fences`. No topic has this name. */
const PROBE: RequestBody<'topicList'> = { topics: ['%'] };
/** A new broker group of 0.7.0 serves at level 1 until its first leader has raised it. */
const RAISE_MS = 2_000;
const AGAIN_MS = 200;

/** Any release answers these well enough to find the leaders. They never wait, since a probed leader may be cut off. */
const BASIC: ReadonlySet<RequestOp> = new Set([Op.ping, Op.route]);

/** Operators must be able to inspect a cluster and to raise its level. Followers cannot be checked. */
function needsLevel(op: RequestOp): boolean {
  const { needs, answeredBy } = operationOf(op) as NonNullable<ReturnType<typeof operationOf>>;
  const isForOperators = typeof needs === 'object' && 'cluster' in needs;
  return isSend(op) || (answeredBy !== 'any' && !isForOperators);
}

export interface CheckedRequest {
  readonly op: RequestOp;
  send(): void;
  refuse(error: LedgerError): void;
}

type Ask = (
  probe: RequestBody<'topicList'>,
  answer: (error: LedgerError | null, body: ResponseBody<'topicList'> | null) => void,
) => void;

/** Holds back the requests of one connection until its broker has shown the level. They keep their order. */
export class LevelCheck {
  readonly #clock: Clock;
  readonly #ask: Ask;
  readonly #brokerName: string;
  /** Before 0.6.0. This client cannot even read all its answers to operators. */
  readonly #isAncient: boolean;
  #held: CheckedRequest[] = [];
  #isPassed = false;
  /** When the leader first showed a lower level, monotonic ms. */
  #lowSinceMs: number | null = null;
  #timer: Timer | null = null;

  /** @param hello one without `enforcesLevel` */
  constructor(clock: Clock, hello: ResponseBody<'hello'>, ask: Ask) {
    this.#clock = clock;
    this.#ask = ask;
    this.#brokerName = hello.brokerName;
    this.#isAncient = hello.routeVersions !== true;
  }

  admit(request: CheckedRequest): void {
    if (BASIC.has(request.op)) request.send();
    else if (this.#isAncient) request.refuse(this.#refusal());
    else if (this.#held.length > 0) this.#held.push(request);
    else if (this.#isPassed || !needsLevel(request.op)) request.send();
    else {
      this.#held.push(request);
      this.#probe();
    }
  }

  /** The connection has ended. */
  close(error: LedgerError): void {
    if (this.#timer !== null) this.#clock.clearTimer(this.#timer);
    for (const request of this.#held.splice(0)) request.refuse(error);
  }

  #probe(): void {
    this.#timer = null;
    this.#ask(PROBE, (error, body) => {
      this.#isPassed = body?.fences === true;
      // An error, such as NOT_LEADER, applies to the held requests, too. The next request asks again.
      if (error !== null || this.#isPassed) return this.#release(error);

      const nowMs = this.#clock.monotonicMs();
      this.#lowSinceMs ??= nowMs;
      if (nowMs - this.#lowSinceMs >= RAISE_MS) this.#release(this.#refusal());
      else this.#timer = this.#clock.setTimer(AGAIN_MS, () => this.#probe());
    });
  }

  #release(error: LedgerError | null): void {
    for (const request of this.#held.splice(0)) {
      if (error !== null && needsLevel(request.op)) request.refuse(error);
      else request.send();
    }
  }

  #refusal(): LedgerError {
    const cause = this.#isAncient
      ? 'runs a release before 0.7.0'
      : 'runs a release before 0.7.0, or is held below feature level 13';
    const raise = this.#isAncient ? '' : ', or run `ledgermq cluster upgrade` if they have 0.7.0';
    return new LedgerError(
      'FEATURE_LEVEL',
      `broker group ${this.#brokerName} ${cause}, but this client needs level 13: upgrade its brokers${raise}. ${seeChangelog('brokers')}`,
    );
  }
}
