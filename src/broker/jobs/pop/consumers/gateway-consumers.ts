import { BoundedMap } from '../../../../base/bounded-map.ts';
import type { Clock } from '../../../../io/clock.ts';
import { POP_CONSUMER_SILENCE_MS, type PopRequest } from '../../../../protocol/operations/pops.ts';
import type { RequestKey } from '../../../../protocol/request-key.ts';
import type { CommandOf } from '../../../state/commands.ts';

/** Consumers, and answers, that are remembered. */
const MAX_REMEMBERED = 100_000;
/** An answer may be on its way to its consumer for this long. */
const IN_TRANSIT_MS = 5_000;
/** Broken connections that are remembered of one consumer. */
const MAX_BREAKS = 8;

/** The messages of one queue in an answer. */
export type Delivered = Omit<CommandOf<'popReturn'>, 'type' | 'invisibleMs'>;

/** An answer with messages. `attempt` is the id that the consumer gave its call, and repeats if it gets no answer. */
interface Answered {
  readonly attempt: number;
  readonly key: RequestKey | null;
  readonly delivered: readonly Delivered[];
}

/** When a gateway last heard from a consumer, and when its connections broke, in monotonic ms. */
interface Consumer {
  readonly heardMs: number;
  readonly breaksMs: readonly number[];
}

/**
 * What the gateways for RocketMQ's clients share about their push consumers: behind a load balancer, each call of a
 * consumer may reach another gateway. ../settling/pop-receipts.ts asks it whether to renew a delivery, and whether an
 * answer was lost, so that its messages must be returned.
 *
 * This is only the leader's memory. A new leader hears from each consumer within seconds.
 */
export class GatewayConsumers {
  readonly #clock: Pick<Clock, 'monotonicMs'>;
  readonly #consumers = new BoundedMap<string, Consumer>(MAX_REMEMBERED);
  /** The last answer with messages, by consumer and the queue that it asked for. */
  readonly #answers = new BoundedMap<string, Answered>(MAX_REMEMBERED);

  constructor(clock: Pick<Clock, 'monotonicMs'>) {
    this.#clock = clock;
  }

  /** A gateway reports that the consumer is alive or, with `isBroken`, that its connection has broken. */
  heard(group: string, consumer: number, isBroken: boolean): void {
    const name = `${consumer} ${group}`;
    const nowMs = this.#clock.monotonicMs();
    const { heardMs = Number.NEGATIVE_INFINITY, breaksMs = [] } = this.#consumers.get(name) ?? {};
    this.#consumers.set(
      name,
      isBroken ? { heardMs, breaksMs: [...breaksMs, nowMs].slice(-MAX_BREAKS) } : { heardMs: nowMs, breaksMs },
    );
  }

  isAlive(group: string, consumer: number): boolean {
    const known = this.#consumers.get(`${consumer} ${group}`);
    return known !== undefined && this.#clock.monotonicMs() - known.heardMs <= POP_CONSUMER_SILENCE_MS;
  }

  /** Whether the consumer's connection broke while an answer of this age may have been on its way. */
  mayHaveMissed(group: string, consumer: number, ageMs: number): boolean {
    const sentMs = this.#clock.monotonicMs() - ageMs;
    const { breaksMs = [] } = this.#consumers.get(`${consumer} ${group}`) ?? {};
    return breaksMs.some((brokenMs) => brokenMs >= sentMs && brokenMs <= sentMs + IN_TRANSIT_MS);
  }

  answered(request: PopRequest, key: RequestKey | null, delivered: readonly Delivered[]): void {
    if (request.attempt !== undefined)
      this.#answers.set(placeOf(request), { attempt: request.attempt.id, key, delivered });
  }

  /**
   * @returns the messages of the last answer, if this pop has the same attempt id: the consumer has not got them. None
   * if the request key is the same, too: then only the gateway has repeated the pop, and it gets the same answer again
   */
  missed(request: PopRequest, key: RequestKey | null): readonly Delivered[] {
    const last = request.attempt === undefined ? undefined : this.#answers.get(placeOf(request));
    if (last === undefined || last.attempt !== request.attempt?.id) return [];
    return key !== null && key.client === last.key?.client && key.number === last.key.number ? [] : last.delivered;
  }
}

const placeOf = ({ attempt, queueId, group, topic }: PopRequest): string =>
  `${attempt?.consumer} ${queueId} ${group} ${topic}`;
