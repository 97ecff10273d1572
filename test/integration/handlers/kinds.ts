/** Every kind of consumer behind one interface, so that one handler can run on all of them. */
import { thrownText } from '../../../src/client/callbacks/thrown.ts';
import { nameOf } from '../../../src/client/typed/typed-topic.ts';
import {
  type ConsumeContext,
  type LedgerClient,
  NonRetryableError,
  type ReceivedMessage,
  type TypedTopic,
} from '../../../src/index.ts';
import { HttpWorker, SocketlessHttp, type TakenJob } from '../../tools/support/http-jobs.ts';

export type Call = (messages: readonly ReceivedMessage[], context: ConsumeContext) => unknown;
/** A loop over a consumer. */
export type Loop = (
  messages: AsyncIterable<ReceivedMessage>,
  work: (message: ReceivedMessage) => Promise<unknown>,
) => Promise<void>;
export type Trait = 'worker' | 'stream' | 'single' | 'batch' | 'loop' | 'ordered' | 'broadcasting' | 'http';

export interface Kind {
  /** Also that of its topic and group. */
  readonly name: string;
  readonly traits: readonly Trait[];
  /** @param firstLoop for the kinds that loop; it reads until it throws */
  start(
    client: LedgerClient,
    topic: TypedTopic | string,
    call: Call,
    options: object,
    firstLoop?: Loop,
  ): Promise<{ close(): Promise<void> }>;
}

export const BATCH_SIZE = 8;

const single = (call: Call) => (message: ReceivedMessage, context: ConsumeContext) => call([message], context);

const oneByOne: Loop = async (messages, work) => {
  for await (const message of messages) {
    await work(message);
    await message.ack();
  }
};

function worker(name: string, shape: 'single' | 'batch', own = {}): Kind {
  return {
    name,
    traits: ['worker', shape],
    start: (client, topic, call, options) =>
      shape === 'single'
        ? client.jobs(topic as TypedTopic).work(single(call), { ...options, ...own })
        : client.jobs(topic as TypedTopic).work({ ...options, ...own, batchSize: BATCH_SIZE, batchHandler: call }),
  };
}

function popConsumer(name: string, own = {}): Kind {
  return {
    name,
    traits: ['worker', 'single'],
    async start(client, topic, call, options) {
      const consumer = client.popConsumer({ ...options, ...own, topic, group: name, handler: single(call) });
      await consumer.start();
      return consumer;
    },
  };
}

function stream(shape: 'single' | 'batch' | 'loop', mode?: 'ordered' | 'broadcasting'): Kind {
  const name = `${mode ?? 'concurrent'}-${shape}`;
  const broadcasting = { messageModel: 'broadcasting', offsetStore: 'broker', instanceName: 'one' } as const;
  const own = {
    group: name,
    consumeFromWhere: 'first',
    ordered: mode === 'ordered',
    ...(mode === 'broadcasting' && broadcasting),
  } as const;
  return {
    name,
    traits: mode === undefined ? ['stream', shape] : ['stream', shape, mode],
    async start(client, topic, call, options, firstLoop = oneByOne) {
      const handlers = {
        single: { handler: single(call) },
        batch: { batchHandler: call, batchSize: BATCH_SIZE },
        loop: {},
      };
      const consumer = client.consumer({ ...options, ...own, ...handlers[shape], topic });
      await consumer.start();

      // As in a program that enters its loop again after an exception. A loop has no context.
      const work = async (message: ReceivedMessage) => call([message], {} as ConsumeContext);
      const run = (loop: Loop): Promise<void> => loop(consumer, work).catch(() => run(oneByOne));
      if (shape === 'loop') void run(firstLoop);
      return consumer;
    },
  };
}

/** The part of a message that the handlers of these tests read. */
function messageOf({ msgId, body, attempt, properties = {} }: TakenJob & { properties?: object }): ReceivedMessage {
  const json = () => JSON.parse(body);
  const message = {
    msgId,
    json,
    text: () => body,
    body: new TextEncoder().encode(body),
    data: json(),
    properties,
    reconsumeTimes: attempt - 1,
  };
  return message as unknown as ReceivedMessage;
}

const overHttp: Kind = {
  name: 'http',
  traits: ['worker', 'single', 'http'],
  async start(client, topic, call, options) {
    const { maxAttempts, onError } = options as { maxAttempts: number; onError(error: unknown, failed: object): void };
    return new HttpWorker(
      new SocketlessHttp(client),
      nameOf(topic),
      `maxAttempts=${maxAttempts}&invisibleMs=10s`,
      async (job, closing) => {
        const messages = [messageOf(job)];
        const context = {} as ConsumeContext;
        try {
          return ['finish', await call(messages, context)];
        } catch (error) {
          onError(error, { messages });
          const retry = !(error instanceof NonRetryableError) && context.delayLevelWhenNextConsume !== -1;
          return closing.aborted
            ? ['return']
            : [`fail?retry=${retry}&delayMs=${context.retryDelayMs ?? 1_000}`, thrownText(error)];
        }
      },
    );
  },
};

export const KINDS: readonly Kind[] = [
  worker('worker', 'single'),
  worker('worker-by-key', 'single', { ordered: 'key' }),
  worker('worker-batch', 'batch'),
  overHttp,
  popConsumer('pop'),
  popConsumer('pop-by-queue', { ordered: true }),
  ...(['single', 'batch', 'loop'] as const).flatMap((shape) => [
    stream(shape),
    stream(shape, 'ordered'),
    stream(shape, 'broadcasting'),
  ]),
];
