import type { LedgerClient, PopConsumer } from '../../../src/index.ts';
import { codeOf, Pace } from './lane.ts';
import { ensureTopic, type Stage, type Workload, waitFor } from './workload.ts';

const TOPIC = 'chaos-dedup';
const GROUP = 'chaos-dedup-readers';
const LANES = 4;
const READ_LANE = 100;
const KEYS = 50;
const WINDOWS_MS = [200, 2_000, 15_000];
const DEFAULT_RATE = 40;
const DRAIN_TIMEOUT_MS = 30_000;

/** Several producers send with few deduplication keys, and a consumer records when each message was stored. */
export class DedupWorkload implements Workload {
  readonly #stage: Stage;
  readonly #client: LedgerClient;
  readonly #consumer: PopConsumer;
  readonly #sending: Promise<void>[] = [];

  constructor(stage: Stage) {
    this.#stage = stage;
    this.#client = stage.client();
    const lane = stage.lane(READ_LANE);
    this.#consumer = this.#client.popConsumer({
      group: GROUP,
      topic: TOPIC,
      consumeFromWhere: 'first',
      invisibleMs: 3_000,
      handler: ({ message }) => {
        const value = { id: message.text(), logMs: message.storeTimeMs };
        lane.begin('dedup-read', value)({ type: 'ok', value });
      },
    });
  }

  async start(): Promise<void> {
    await ensureTopic(this.#client, TOPIC, { queues: 4 });
    await this.#consumer.start();
    for (let at = 0; at < LANES; at++) this.#sending.push(this.#produce(at));
  }

  async drain(): Promise<void> {
    await Promise.all(this.#sending);
    const admin = this.#client.admin();
    await waitFor(async () => (await admin.lag(GROUP).catch(() => -1)) === 0, DRAIN_TIMEOUT_MS, 200);
    await this.#consumer.close();
  }

  async #produce(at: number): Promise<void> {
    const { stop, rate, prng } = this.#stage;
    const lane = this.#stage.lane(at);
    const producer = this.#client.producer();
    const pace = new Pace((Number.isFinite(rate) ? rate : DEFAULT_RATE) / LANES);
    for (let n = 0; !stop.aborted; n++) {
      const value = {
        id: `w${this.#stage.id}.${at}:${n}`,
        key: `k${prng.between(1, KEYS)}`,
        windowMs: prng.pick(WINDOWS_MS),
      };
      await lane.run('dedup-send', value, async () => {
        try {
          const { duplicate } = await producer.send({
            topic: TOPIC,
            body: value.id,
            dedupKey: value.key,
            dedupWindowMs: value.windowMs,
          });
          return { type: 'ok', value: { ...value, duplicate } };
        } catch (thrown) {
          const error = codeOf(thrown);
          return { type: error === 'OUTCOME_UNKNOWN' ? 'info' : 'fail', value, error };
        }
      });
      await pace.next();
    }
  }
}
