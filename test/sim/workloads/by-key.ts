import type { PoppedMessage } from '../../../src/client/pop/popped-message.ts';
import type { Io } from '../../../src/io/io.ts';
import { LedgerError } from '../../../src/protocol/errors.ts';
import type { Stage } from '../actors.ts';
import { Violation } from '../checkers/violation.ts';
import { Prng } from '../prng.ts';
import { clientOf, ensureTopic, finishing, insist, type Retained, sleep, type Workload } from './workload.ts';

const TOPIC = 'keyed';
const GROUP = 'by-key';
const QUEUES = 2;
/** No message of this key ever succeeds. */
const STUCK = 'stuck';
const KEYS = [STUCK, 'a', 'a', 'a', 'b', 'b', 'c', 'd', 'e', 'f', 'g'];
const HOUR_MS = 3_600_000;

type Place = Parameters<Retained>[0];

interface SeenDelivery {
  /** Orders the deliveries of a broker group, even if their answers arrive in another order. */
  readonly token: number;
  /** Its handler has succeeded, so it may have been acknowledged. */
  isDone: boolean;
}

interface Known {
  readonly key: string;
  readonly place: Place;
  readonly deliveries: SeenDelivery[];
}

const nameOf = ({ key, place }: Known): string =>
  `the message of key ${key} at ${place.brokerName}/${place.queueId}@${place.offset}`;

/**
 * Checks order by key. A message is delivered only if the last delivery of the one before it has succeeded, and that
 * one never comes again unless the group is reset. All messages succeed at some time, except those of the stuck key.
 */
class KeyReferee {
  /** By key and queue, then by offset. */
  readonly #known = new Map<string, Map<number, Known>>();
  /** Thrown later: the consumer would catch an error of its handler. */
  #violation: Violation | null = null;
  mayBeReset = false;

  /** @returns the known messages of its key and queue */
  stored(key: string, place: Place): ReadonlyMap<number, Known> {
    const name = `${key} ${place.brokerName} ${place.queueId}`;
    const ofKey = this.#known.get(name) ?? new Map<number, Known>();
    this.#known.set(name, ofKey);
    if (!ofKey.has(place.offset)) ofKey.set(place.offset, { key, place, deliveries: [] });
    return ofKey;
  }

  /** Call it when a handler begins. */
  given({ orderingKey = '', queue, offset }: PoppedMessage, token: number, retained: Retained): SeenDelivery {
    const ofKey = this.stored(orderingKey, { ...queue, offset });
    const given = ofKey.get(offset) as Known;
    let earlier: Known | undefined;
    for (const [at, other] of ofKey) {
      if (at < offset && at > (earlier?.place.offset ?? -1)) earlier = other;
      if (at > offset && !this.mayBeReset && other.deliveries.some((delivery) => delivery.token <= token))
        this.#violation ??= new Violation('key order', `${nameOf(given)} was delivered with or after ${nameOf(other)}`);
    }
    const [last] =
      earlier?.deliveries.filter((delivery) => delivery.token < token).sort((a, b) => b.token - a.token) ?? [];
    if (earlier !== undefined && last?.isDone !== true && retained(earlier.place))
      this.#violation ??= new Violation(
        'key order',
        `${nameOf(given)} was delivered before ${nameOf(earlier)} was done`,
      );
    const delivery = { token, isDone: false };
    given.deliveries.push(delivery);
    return delivery;
  }

  unfinished(retained: Retained): string | null {
    if (this.#violation !== null) throw this.#violation;
    for (const ofKey of this.#known.values()) {
      for (const known of ofKey.values())
        if (known.key !== STUCK && !known.deliveries.some(({ isDone }) => isDone) && retained(known.place, GROUP))
          return `${nameOf(known)} was stored, and no handler has succeeded with it`;
    }
    return null;
  }
}

async function produce(io: Io, stage: Stage, referee: KeyReferee): Promise<void> {
  const prng = new Prng(io.random.u32());
  const client = clientOf(io, stage);
  await ensureTopic(io, client, TOPIC, QUEUES);
  const producer = client.producer();
  while (stage.open) {
    for (let burst = prng.pick([1, 1, 8]); burst > 0; burst--) {
      const orderingKey = prng.pick(KEYS);
      const settled = stage.begin();
      producer
        .send({ topic: TOPIC, body: 'x', orderingKey })
        .then(({ brokerName, topic, queueId, offset }) => {
          if (offset !== null) referee.stored(orderingKey, { brokerName, topic, queueId, offset });
        })
        .catch(() => {})
        .finally(settled);
    }
    await sleep(io, prng.exponential(400));
  }
}

async function consume(io: Io, stage: Stage, referee: KeyReferee): Promise<void> {
  const prng = new Prng(io.random.u32());
  const client = clientOf(io, stage);
  await ensureTopic(io, client, TOPIC, QUEUES);
  const consumer = client.popConsumer({
    group: GROUP,
    topic: TOPIC,
    ordered: 'key',
    consumeFromWhere: 'first',
    concurrency: prng.pick([1, 3, 20]),
    invisibleMs: prng.between(500, 3_000),
    maxAttempts: 0xffff,
    retryBackoffBaseMs: 100,
    retryBackoffCapMs: 500,
    onError: () => {},
    handler: async (message, context) => {
      const delivery = referee.given(message, context.fencingToken, stage.retained);
      await sleep(io, prng.exponential(stage.open ? 50 : 2));
      // The log must come to rest at the end of the run.
      if (message.orderingKey === STUCK && !stage.open) context.retryDelayMs = HOUR_MS;
      if (message.orderingKey === STUCK || (stage.open && prng.chance(0.15))) throw new Error('the handler fails');
      delivery.isDone = true;
    },
  });
  await insist(io, () => consumer.start());
  await new Promise<void>(() => {});
}

async function reset(io: Io, stage: Stage, referee: KeyReferee): Promise<void> {
  const prng = new Prng(io.random.u32());
  const client = clientOf(io, stage);
  for (await sleep(io, prng.exponential(8_000)); stage.open; await sleep(io, prng.exponential(8_000))) {
    referee.mayBeReset = true;
    try {
      await client.admin().resetOffsets(GROUP, TOPIC, 'first');
    } catch (error) {
      if (!(error instanceof LedgerError)) throw error;
    }
  }
}

export function makeByKey(prng: Prng): Workload {
  const referee = new KeyReferee();
  const actors = [
    produce,
    ...Array.from({ length: prng.between(1, 3) }, () => consume),
    ...(prng.chance(0.5) ? [reset] : []),
  ];
  return { actors: actors.map((actor) => (io, stage) => actor(io, stage, referee)), ...finishing(referee) };
}
