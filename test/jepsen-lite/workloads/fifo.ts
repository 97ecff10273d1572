import type { Consumer, Producer } from '../../../src/index.ts';
import { Pace } from './lane.ts';
import { drainGroup, PollRecorder, readWholeTopic } from './reading.ts';
import { type SendMode, type SendPlan, send } from './sending.ts';
import { ensureTopic, type Stage, type Workload } from './workload.ts';

const TOPIC = 'chaos-fifo';
const QUEUES = 8;
/** Shared by all workers, so that several producers send under one key. */
const KEYS = 32;
/** How each lane sends. The keys of a worker are divided among its keyed lanes. */
const LANES: readonly { readonly mode: SendMode; readonly keyed: boolean; readonly messages: number }[] = [
  { mode: 'async', keyed: true, messages: 128 },
  { mode: 'async', keyed: true, messages: 128 },
  { mode: 'batch', keyed: true, messages: 32 },
  { mode: 'batch', keyed: false, messages: 32 },
  { mode: 'async', keyed: false, messages: 128 },
  { mode: 'single', keyed: true, messages: 1 },
];
const KEYED = LANES.flatMap(({ keyed }, at) => (keyed ? [at] : []));
/**
 * Single sends have a pace of their own. In the shared one, each would wait for hundreds of messages of the other
 * lanes.
 */
const SINGLE_SENDS_PER_S = 50;
const CONSUMER_LANE = 900;
const DRAIN_LANE = 901;
const MIN_BODY_BYTES = 64;
const MAX_BODY_BYTES = 1_024;

/** Includes pending sends, which end by their delivery deadline of 30 s. */
const CONSUMED_TIMEOUT_MS = 120_000;
const READ_TIMEOUT_MS = 300_000;

/**
 * Accounts for every message sent and checks FIFO order per key. Several producers use all send modes, with and without
 * keys. Two groups consume everything: one in order, one with concurrent handlers.
 */
export class FifoWorkload implements Workload {
  readonly #stage: Stage;
  readonly #producer: Producer;
  readonly #consumer: Consumer;
  readonly #recorder: PollRecorder;
  readonly #group: string;
  readonly #next = new Map<string, number>();
  readonly #sending: Promise<void>[] = [];

  constructor(stage: Stage) {
    this.#stage = stage;
    this.#producer = stage.client().producer();
    const ordered = stage.id % 3 !== 2;
    this.#group = ordered ? 'chaos-fifo-ordered' : 'chaos-fifo-shared';
    this.#recorder = new PollRecorder(stage.lane(CONSUMER_LANE), this.#group, `w${stage.id}`);
    this.#consumer = stage.client().consumer({
      group: this.#group,
      topics: [TOPIC],
      consumeFromWhere: 'first',
      ordered,
      consumeMessageBatchMaxSize: 256,
      batchHandler: this.#recorder.take,
    });
  }

  async start(): Promise<void> {
    await ensureTopic(this.#stage.client(), TOPIC, { queues: QUEUES });
    await this.#consumer.start();
    // Each lane waits for its answers. With one pace for all, those with large sends make up for the others when
    // answers are slow.
    const shared = new Pace(this.#stage.rate);
    LANES.forEach(({ mode }, at) => {
      this.#sending.push(this.#produce(at, mode === 'single' ? new Pace(SINGLE_SENDS_PER_S) : shared));
    });
  }

  async drain(): Promise<void> {
    await Promise.all(this.#sending);
    const lane = this.#stage.lane(DRAIN_LANE);
    const client = this.#stage.client();
    await drainGroup(lane, client, this.#group, TOPIC, CONSUMED_TIMEOUT_MS);
    await this.#consumer.close();
    this.#recorder.flush();
    if (this.#stage.id === 0) await readWholeTopic(lane, client, TOPIC, { timeoutMs: READ_TIMEOUT_MS });
  }

  async #produce(at: number, pace: Pace): Promise<void> {
    const { stop } = this.#stage;
    const lane = this.#stage.lane(at);
    while (!stop.aborted) {
      const plan = this.#plan(at);
      await pace.next(plan.count);
      if (stop.aborted) break;
      this.#next.set(plan.stream, plan.first + plan.count);
      await send(lane, this.#producer, plan);
    }
  }

  #plan(at: number): SendPlan {
    const { id, prng } = this.#stage;
    const { mode, keyed, messages } = LANES[at] as (typeof LANES)[number];
    // Each key belongs to one lane of a worker, so that its messages are sent in the order of their numbers.
    const share = KEYED.indexOf(at);
    const key = keyed
      ? `k${share + KEYED.length * prng.between(0, Math.floor((KEYS - 1 - share) / KEYED.length))}`
      : '';
    const stream = keyed ? `fifo.w${id}/${key}` : `fifo.w${id}.${at}/-`;
    const count = prng.between(1, messages);
    return {
      topic: TOPIC,
      mode,
      stream,
      first: this.#next.get(stream) ?? 0,
      count,
      key,
      sizeBytes: prng.between(MIN_BODY_BYTES, MAX_BODY_BYTES),
    };
  }
}
