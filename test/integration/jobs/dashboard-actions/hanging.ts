/** Streams whose consumer runs, with handlers that hang. The brokers do not know what it has finished behind them. */

import { expect } from 'vitest';
import type { Consumer, ReceivedMessage } from '../../../../src/index.ts';
import { GROUP, TOPIC } from './operator.ts';
import type { Scene } from './scene.ts';

const STYLES = ['handler', 'ordered', 'batches', 'orderedBatches', 'loops'] as const;
/** Longer than a consumer waits between two commits. */
const COMMITTED_MS = 8_000;
const LOOPS = 3;

interface Sent {
  readonly body: string;
  readonly brokerName: string;
  readonly queueId: number;
  readonly offset: number;
  readonly sentMs: number;
  hangs: boolean;
  finishes: number;
}

/** “Skip this message” on a message that hangs. */
export async function skipHangingMessage(scene: Scene): Promise<void> {
  const stream = await HangingStream.start(scene);
  const [first, second] = stream.hanging as [Sent, Sent?];
  await scene.openPage();

  const { brokerName, queueId, offset } = first;
  const dialog = scene.operator.skipMessage({ brokerName, queueId, offset });
  const { report } = await scene.confirm(dialog, { 'messages arrive': () => stream.send(10) });
  await scene.sleep(COMMITTED_MS);

  expect(bodiesOf(stream.all.filter(({ finishes }) => finishes > 1)), 'repeated').toEqual([]);
  const committed = await scene.app.pullConsumer().committed(GROUP, { topic: TOPIC, brokerName, queueId });
  const end = stream.all.filter((sent) => isInQueueOf(first, sent)).length;
  if (report !== null) expect(committed, 'the place of the group').toBe(second?.offset ?? end);

  await stream.finishAll();
  const lost = stream.all.filter((sent) => sent.finishes === 0 && sent !== first);
  expect(bodiesOf(lost), 'skipped without an announcement').toEqual([]);
}

/** A reset to a time after the message that hangs, or to the time of that message. */
export async function resetHangingStream(scene: Scene): Promise<void> {
  const stream = await HangingStream.start(scene);
  await scene.openPage();

  const timeMs = scene.prng.pick(stream.all).sentMs - 500;
  const finished = stream.all.filter(({ finishes }) => finishes > 0);
  const dialog = await scene.operator.move({ to: { timeMs } });
  scene.note('plan', dialog);
  const { report, isChanged } = await scene.confirm(dialog, { 'time passes': () => scene.sleep(1_000) });
  await scene.sleep(COMMITTED_MS);
  const repeated = finished.filter(({ finishes }) => finishes > 1);

  await stream.finishAll();
  const lost = stream.all.filter(({ finishes }) => finishes === 0);
  expect(repeated.length, 'repeated').toBeLessThanOrEqual(dialog?.repeats ?? 0);
  expect(lost.length, 'skipped').toBeLessThanOrEqual(dialog?.skips ?? 0);
  if (dialog?.isComplete !== true || report?.isComplete !== true || isChanged) return;

  expect(dialog.isExact, 'the dialog says “up to”').toBe(false);
  const ahead = finished.filter(({ sentMs }) => sentMs >= timeMs);
  expect(bodiesOf(ahead.filter(({ finishes }) => finishes < 2)), 'not repeated').toEqual([]);
}

const bodiesOf = (some: readonly Sent[]): string[] => some.map(({ body }) => body);

const isInQueueOf = (one: Sent, other: Sent): boolean =>
  one.brokerName === other.brokerName && one.queueId === other.queueId;

/** A topic and its consumer, which hangs in one or two messages of the same queue. */
class HangingStream {
  readonly all: Sent[] = [];
  readonly #scene: Scene;
  readonly #style: (typeof STYLES)[number];
  readonly #released = Promise.withResolvers<void>();

  private constructor(scene: Scene) {
    this.#scene = scene;
    this.#style = scene.prng.pick(STYLES);
  }

  static async start(scene: Scene): Promise<HangingStream> {
    const { prng } = scene;
    const stream = new HangingStream(scene);
    await scene.app.admin().createTopic(TOPIC, { queues: prng.between(1, 2) });
    await scene.app.admin().setGroupSettings(GROUP, { retryDelaysMs: [1_000] });
    for (let round = 0; round < 3; round++) await stream.send(prng.between(8, 16));

    const first = prng.pick(stream.all.slice(0, 8));
    const behind = stream.all.filter((sent) => isInQueueOf(first, sent) && sent.offset > first.offset);
    first.hangs = true;
    const hasBatches = stream.#style === 'batches' || stream.#style === 'orderedBatches';
    if (!hasBatches && behind.length > 0 && prng.chance(0.4)) prng.pick(behind).hangs = true;
    scene.note('stream', { style: stream.#style, hanging: stream.hanging });

    await stream.#consume();
    await scene.sleep(COMMITTED_MS);
    return stream;
  }

  /** In the order of their queue. */
  get hanging(): Sent[] {
    return this.all.filter(({ hangs }) => hangs).sort((a, b) => a.offset - b.offset);
  }

  async send(count: number): Promise<void> {
    await this.#scene.sleep(2_000);
    const producer = this.#scene.app.producer();
    const sentMs = this.#scene.wallMs();
    for (let sent = 0; sent < count; sent++) {
      // The consumer may get the message before the producer knows its place.
      const body = `message ${this.all.length}`;
      const message = { body, brokerName: '', queueId: 0, offset: 0, sentMs, hangs: false, finishes: 0 };
      this.all.push(message);
      Object.assign(message, await producer.send({ topic: TOPIC, body }));
    }
    await producer.close();
  }

  /** Ends the hangs, and lets the group read all that is left for it. */
  async finishAll(): Promise<void> {
    for (const sent of this.all) sent.hangs = false;
    this.#released.resolve();
    await this.#scene.sleep(COMMITTED_MS);
  }

  async #consume(): Promise<void> {
    const style = this.#style;
    const client = this.#scene.client('consumer');
    const options = { group: GROUP, topics: [TOPIC], consumeFromWhere: 'first', onError: () => {} } as const;
    const ordered = style === 'ordered' || style === 'orderedBatches';

    if (style === 'loops') {
      const consumer = client.consumer(options);
      for (let loop = 0; loop < LOOPS; loop++) void this.#loop(consumer);
    } else if (style === 'handler' || style === 'ordered') {
      await client.consumer({ ...options, ordered, handler: (message) => this.#handle([message]) }).start();
    } else {
      const batchHandler = (messages: readonly ReceivedMessage[]) => this.#handle(messages);
      await this.#beginAtHang();
      await client.consumer({ ...options, ordered, batchSize: 3, batchHandler }).start();
    }
  }

  /** Makes the first message that hangs the first of its batch, because only a queue's next message can be skipped. */
  async #beginAtHang(): Promise<void> {
    const first = this.hanging[0] as Sent;
    const { brokerName, queueId, offset } = first;
    await this.#scene.app.pullConsumer().commit(GROUP, { topic: TOPIC, brokerName, queueId }, offset);
    for (const sent of this.all) if (isInQueueOf(first, sent) && sent.offset < offset) sent.finishes++;
  }

  async #loop(consumer: Consumer): Promise<void> {
    for await (const message of consumer) await this.#handle([message]).catch(message.fail);
  }

  async #handle(messages: readonly ReceivedMessage[]): Promise<void> {
    for (const message of messages) {
      const sent = this.all.find(({ body }) => body === message.text()) as Sent;
      if (sent.hangs) {
        await this.#released.promise;
        // The call may have been given up, so the rest of its batch must come in another call to count.
        throw new Error('the hang has ended');
      }
      sent.finishes++;
      await message.ack();
    }
  }
}
