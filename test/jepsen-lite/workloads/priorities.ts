import { setTimeout as sleep } from 'node:timers/promises';
import type { LedgerClient, PopConsumer } from '../../../src/index.ts';
import { codeOf, type Lane, Pace } from './lane.ts';
import { drainGroup, readWholeTopic, runsOf } from './reading.ts';
import { send } from './sending.ts';
import { ensureTopic, queueName, type Stage, type Workload } from './workload.ts';

/** Also the name of the consumer group. */
const TOPIC = 'chaos-priorities';
const PRIORITIES = 4;
const POP_LANE = 100;
const DRAIN_LANE = 101;
const DEFAULT_RATE = 100;
const BODY_BYTES = 64;
const BATCH = 16;
const INVISIBLE_MS = 5_000;
/** Pause after a pop without messages, so that several priorities wait at the next one. */
const REST_MS = 300;
const TIMEOUT_MS = 120_000;
/**
 * After so many messages the producers wait for an empty pop. On a slow machine, retention would otherwise delete the
 * low priorities unread.
 */
const MAX_AHEAD = 2_000;

/** One consumer pops from a topic with priorities: it gets every message, and none while a higher one is free. */
export class PrioritiesWorkload implements Workload {
  readonly #stage: Stage;
  readonly #client: LedgerClient;
  readonly #consumer: PopConsumer;
  readonly #sending: Promise<void>[] = [];
  #popping: Promise<void> = Promise.resolve();
  #isDrained = false;
  #sentSinceEmpty = 0;

  constructor(stage: Stage) {
    this.#stage = stage;
    this.#client = stage.client();
    const options = { consumeFromWhere: 'first', invisibleMs: INVISIBLE_MS, maxAttempts: 0xffff } as const;
    this.#consumer = stage.client().popConsumer({ group: TOPIC, topic: TOPIC, ...options });
  }

  async start(): Promise<void> {
    await ensureTopic(this.#client, TOPIC, { priorities: PRIORITIES });
    for (let priority = 0; priority < PRIORITIES; priority++) this.#sending.push(this.#produce(priority));
    this.#popping = this.#pop(this.#stage.lane(POP_LANE));
  }

  async drain(): Promise<void> {
    await Promise.all(this.#sending);
    const lane = this.#stage.lane(DRAIN_LANE);
    await drainGroup(lane, this.#client, TOPIC, TOPIC, TIMEOUT_MS);
    this.#isDrained = true;
    await this.#popping;
    await this.#consumer.close();
    await readWholeTopic(lane, this.#client, TOPIC, { timeoutMs: TIMEOUT_MS });
  }

  async #produce(priority: number): Promise<void> {
    const { stop, rate, id, prng } = this.#stage;
    const lane = this.#stage.lane(priority);
    const producer = this.#client.producer();
    const pace = new Pace((Number.isFinite(rate) ? rate : DEFAULT_RATE) / PRIORITIES);
    const plan = {
      topic: TOPIC,
      mode: 'async',
      stream: `priorities.w${id}.${priority}/-`,
      key: '',
      sizeBytes: BODY_BYTES,
      priority,
    } as const;
    for (let first = 0; !stop.aborted;) {
      if (this.#sentSinceEmpty >= MAX_AHEAD) {
        await sleep(REST_MS);
        continue;
      }
      const count = prng.between(1, BATCH / 2);
      await pace.next(count);
      await send(lane, producer, { ...plan, first, count });
      first += count;
      this.#sentSinceEmpty += count;
    }
  }

  async #pop(lane: Lane): Promise<void> {
    const said = { group: TOPIC, topic: TOPIC };
    while (!this.#isDrained) {
      let got = 0;
      await lane.run('pop', said, async () => {
        try {
          const popped = await this.#consumer.pop(BATCH, 0);
          got = popped.length;
          if (got === 0) this.#sentSinceEmpty = 0;
          // A message whose acknowledgement fails comes again, and is not free for certain before that.
          await Promise.allSettled(popped.map(({ ack }) => ack()));
          const byQueue = Map.groupBy(popped, ({ queue }) => queueName(queue));
          const polls = Array.from(byQueue, ([queue, messages]) => ({ queue, runs: runsOf(messages) }));
          return { type: 'ok', value: { ...said, polls } };
        } catch (error) {
          return { type: 'info', value: said, error: codeOf(error) };
        }
      });
      if (got === 0) await sleep(REST_MS);
    }
  }
}
