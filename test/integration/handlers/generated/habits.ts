/**
 * What handlers do. A generated handler has one habit of each table.
 *
 * Two habits are left out, because a consumer cannot see them: work that is not awaited, and work whose error is
 * swallowed.
 */
import { Readable } from 'node:stream';
import {
  type ConsumeContext,
  NonRetryableError,
  type PoppedMessage,
  type ReceivedMessage,
} from '../../../../src/index.ts';
import type { Loop } from '../kinds.ts';
import type { Order } from './journal.ts';

export type Message = ReceivedMessage<Order>;

/** What it does to each message before its work. */
export const CHANGES = {
  nothing: () => {},
  'a field of data': (message) => {
    message.data.total *= 100;
  },
  'all of data': (message) => {
    Object.assign(message, { data: { ...message.data, total: 0 } });
  },
  body: (message) => {
    message.body.fill(0x20);
  },
  'body, and detaches it': (message) => {
    message.body.fill(0x20);
    message.detach?.();
  },
  'the buffer of its body': (message) => {
    new Uint8Array(message.body.buffer).fill(0x20);
  },
  'body, by a transfer to a thread': (message) => {
    const { buffer } = message.body;
    // A transferred buffer is empty, and cannot be transferred again.
    if (buffer.byteLength > 0) structuredClone(buffer, { transfer: [buffer as ArrayBuffer] });
  },
  properties: (message) => {
    Object.assign(message.properties, { currency: 'cents' });
  },
} satisfies Record<string, (message: Message) => void>;

const amountOf = (message: Message): number => message.json<Order>().total;
const byAmount = (a: Message, b: Message): number => amountOf(a) - amountOf(b);

/** @returns the list with which it goes on */
export const SORTS = {
  never: (list) => list,
  'by amount': (list) => list.sort(byAmount),
  'in reverse': (list) => list.reverse(),
  'a copy': (list) => list.toSorted(byAmount),
  'its list, and goes on with the earlier order': (list) => {
    const earlier = [...list];
    list.sort(byAmount);
    return earlier;
  },
  'into groups': (list) => [...Map.groupBy(list, (message) => amountOf(message) % 2).values()].flat(),
} satisfies Record<string, (list: Message[]) => Message[]>;

/**
 * How it removes the messages that need no work from its list. Without that, or besides, it leaves them out of a copy.
 */
export const FILTERS = {
  never: null,
  'a copy': () => {},
  'with splice()': (list, isNeeded) => {
    for (let at = list.length - 1; at >= 0; at--) if (!isNeeded(list[at] as Message)) list.splice(at, 1);
  },
  'by assignment': (list, isNeeded) => {
    const needed = list.filter(isNeeded);
    Object.assign(list, needed, { length: needed.length });
  },
} satisfies Record<string, ((list: Message[], isNeeded: (message: Message) => boolean) => void) | null>;

function emptying(take: (list: Message[]) => Message | Message[] | undefined) {
  return (list: Message[]): Message[] => {
    const taken: Message[] = [];
    while (list.length > 0) taken.push(...[take(list) ?? []].flat());
    return taken;
  };
}

/** How it gets the messages out of its list. */
export const TAKES = {
  'by reading': (list) => list,
  'chunks with splice()': emptying((list) => list.splice(0, 3)),
  'with shift()': emptying((list) => list.shift()),
  'with pop()': emptying((list) => list.pop()),
  'with pop(), and keeps their order': (list) => emptying(() => list.pop())(list).reverse(),
  'chunks from the end with splice()': emptying((list) => list.splice(-3)),
  'from the end with length--': emptying((list) => {
    const last = list.at(-1);
    list.length--;
    return last;
  }),
  'a copy, and clears the list': (list) => {
    const copy = [...list];
    list.length = 0;
    return copy;
  },
} satisfies Record<string, (list: Message[]) => Message[]>;

/** What it does with a message whose work has succeeded. Only a job has giveBack(). */
export const SETTLES = {
  never: null,
  twice: { isLate: false, settle: (job, row) => [job.ack(row), job.ack(row)] },
  late: { isLate: true, settle: (job, row) => [job.ack(row)] },
  'late, both ways': { isLate: true, settle: (job, row) => [job.ack(row), job.giveBack?.()] },
} satisfies Record<string, { isLate: boolean; settle(job: PoppedMessage, row: object): Promise<void>[] } | null>;

/** What a branch of an ended call does when a later call has begun. */
export const LEAVES_BEHIND = {
  nothing: () => {},
  'a change of data': (messages) => messages.forEach(CHANGES['a field of data']),
  'a change of the body': (messages) => messages.forEach(CHANGES.body),
  'an acknowledgement': (messages, context) => {
    // Nothing can run during a synchronous call.
    void Promise.resolve().then(() => Object.assign(context, { ackIndex: messages.length - 1 }));
  },
  'a transfer of the body': (messages) => messages.forEach(CHANGES['body, by a transfer to a thread']),
  'a failure': (messages) => {
    // It is refused for a finished message.
    void Promise.allSettled(messages.map(async ({ fail }) => fail(new Error('a branch has failed'))));
  },
} satisfies Record<string, (messages: readonly Message[], context: ConsumeContext) => void>;

/**
 * How the first loop over a consumer reads. What it has only buffered is gone when it throws, and a plain loop follows
 * it.
 */
export const READS = {
  'one by one': undefined,
  'without ack()': async (messages, work) => {
    for await (const message of messages) await work(message);
  },
  'three rows, to write them together': async (messages, work) => {
    const rows: ReceivedMessage[] = [];
    for await (const message of messages) {
      if (rows.push(message) < 3) continue;
      for (const row of rows.splice(0)) await work(row).then(row.ack);
    }
  },
  'ahead, as a stream does': async (messages, work) => {
    for await (const message of Readable.from(messages)) await work(message).then(message.ack);
  },
  'with two calls of next() at a time': async (messages, work) => {
    const iterator = messages[Symbol.asyncIterator]();
    for (const { value } of await Promise.all([iterator.next(), iterator.next()])) await work(value).then(value.ack);
  },
} satisfies Record<string, Loop | undefined>;

export const THROWS = {
  'an error': () => new Error('the database is busy'),
  'a NonRetryableError': () => new NonRetryableError('the row is not valid'),
  'a Response': () => new Response(null, { status: 503 }),
  null: () => null,
  undefined: () => undefined,
  'a symbol': () => Symbol('busy'),
  'a long text with half a character': () => `${'x'.repeat(9_999)}\ud800`,
  'an object without a prototype': () => Object.create(null),
  'an error that is its own cause': () => {
    const error = new Error('again');
    return Object.assign(error, { cause: error });
  },
  'an object whose message throws': () => ({
    get message(): string {
      throw new Error('no message');
    },
  }),
} satisfies Record<string, () => unknown>;

/** The means of one call. A row names its order. */
export interface Work {
  readonly messages: readonly Message[];
  readonly context: ConsumeContext;
  /** Writes one message. */
  one(message: Message): Promise<object>;
  /** Writes all messages in one statement. */
  all(sink?: number): Promise<object[]>;
  /** The same without a promise. */
  allAtOnce(): object[];
  /** Writes one message without a promise. */
  oneAtOnce(message: Message): object;
  /** The number of messages that the call has got. */
  readonly size: number;
  /** Records that the call leaves work undone, although no write has failed. */
  neglect(): void;
}

export interface Ending {
  readonly end: (work: Work) => unknown;
  /** Number of places that get each message. Default: 1. */
  readonly sinks?: number;
  /**
   * `methods`: those of messages, which a worker over HTTP lacks. `handler`: a consumer that looks at the value and the
   * context, which a loop lacks, too. `job`: the methods that only jobs have.
   */
  readonly needs?: 'methods' | 'handler' | 'job';
  /** It gives each message its own outcome. So no success is repeated, and no result is lost. */
  readonly isExact?: true;
  /** The caller of a job is not meant to get its row. */
  readonly hasNoRows?: true;
}

/** Like the query of a database client: it runs when it is awaited, and its then() returns nothing. */
const lazy = (run: () => Promise<unknown>) => ({
  // biome-ignore lint/suspicious/noThenProperty: that is the habit
  then: (resolve: (value: unknown) => void, reject: (error: unknown) => void) => void run().then(resolve, reject),
});

class Reminder {
  // biome-ignore lint/suspicious/noThenProperty: that is the habit
  readonly then = 'call again';
  readonly rows: object[];

  constructor(rows: object[]) {
    this.rows = rows;
  }
}

const orRetry = (work: Promise<unknown>) => work.catch(() => 'RECONSUME_LATER');

/** How it works, and what it returns. */
export const RETURNS = {
  nothing: {
    hasNoRows: true,
    async end({ messages, one }) {
      for (const message of messages) await one(message);
    },
  },
  'nothing, without a promise': { hasNoRows: true, end: ({ allAtOnce }) => void allAtOnce() },
  'nothing, and sets ackIndex': {
    hasNoRows: true,
    needs: 'handler',
    async end({ messages, context, one, size, neglect }) {
      if (messages.length > 0 && messages.length < size) neglect();
      for (const [index, message] of messages.entries()) {
        await one(message);
        context.ackIndex = index;
      }
    },
  },
  'nothing, and calls fail()': {
    hasNoRows: true,
    needs: 'methods',
    isExact: true,
    end: ({ messages, one }) => Promise.all(messages.map((message) => one(message).then(() => {}, message.fail))),
  },
  'nothing, and calls ack() or fail()': {
    needs: 'methods',
    isExact: true,
    end: ({ messages, one }) => Promise.all(messages.map((message) => one(message).then(message.ack, message.fail))),
  },
  'nothing, and calls ack() or fail() without a promise': {
    needs: 'methods',
    isExact: true,
    end({ messages, oneAtOnce }) {
      for (const message of messages) {
        try {
          message.ack(oneAtOnce(message)).catch(() => {});
        } catch (error) {
          message.fail(error);
        }
      }
    },
  },
  'nothing, and calls ack() until a write throws': {
    needs: 'methods',
    isExact: true,
    async end({ messages, one }) {
      for (const message of messages) await message.ack(await one(message));
    },
  },
  'nothing, and calls ack() or giveBack()': {
    needs: 'job',
    isExact: true,
    end: ({ messages, one }) =>
      (messages as PoppedMessage<Order>[]).map((job) => one(job).then(job.ack, () => job.giveBack(200))),
  },
  'nothing, and calls ack() or deadLetter()': {
    needs: 'job',
    isExact: true,
    end: ({ messages, one }) =>
      (messages as PoppedMessage<Order>[]).map((job) => one(job).then(job.ack, job.deadLetter)),
  },
  'rows, and calls fail()': {
    needs: 'methods',
    end: ({ messages, one }) => Promise.all(messages.map((message) => one(message).catch(message.fail))),
  },
  rows: { end: ({ all }) => all() },
  "rows in a database's order": { end: async ({ all }) => (await all()).reverse() },
  'outcomes as they finish': {
    needs: 'handler',
    async end({ messages, one }) {
      const outcomes: unknown[] = [];
      for (const message of messages) outcomes.unshift(...(await Promise.allSettled([one(message)])));
      return outcomes;
    },
  },
  'Promise.allSettled() for each chunk': {
    needs: 'handler',
    end: async ({ messages, one }) => [
      await Promise.allSettled(messages.slice(0, 3).map(one)),
      await Promise.allSettled(messages.slice(3).map(one)),
    ],
  },
  'a list of promises for each chunk': {
    needs: 'handler',
    end: ({ messages, one }) => [messages.slice(0, 3).map(one), messages.slice(3).map(one)],
  },
  'a generator': {
    needs: 'handler',
    end({ messages, one, neglect }) {
      neglect();
      return (async function* () {
        for (const message of messages) yield one(message);
      })();
    },
  },
  'rows in an object': { end: async ({ all }) => ({ rows: await all() }) },
  'rows with a status': { end: async ({ all }) => (await all()).map((row) => ({ status: 'rejected', row })) },
  'Promise.all() over messages': { end: ({ messages, one }) => Promise.all(messages.map(one)) },
  'Promise.allSettled() over messages': {
    needs: 'handler',
    end: ({ messages, one }) => Promise.allSettled(messages.map(one)),
  },
  'a promise for each message': { needs: 'handler', end: ({ messages, one }) => messages.map(one) },
  'a query for each message': {
    needs: 'handler',
    end: ({ messages, one }) => messages.map((message) => lazy(() => one(message))),
  },
  'a word for each message': {
    needs: 'handler',
    end: ({ messages, one }) => Promise.all(messages.map(one).map(orRetry)),
  },
  'a word': { needs: 'handler', end: ({ all }) => orRetry(all()) },
  'Promise.all() over sinks': { sinks: 2, end: ({ all }) => Promise.all([all(0), all(1)]) },
  'Promise.allSettled() over sinks': {
    sinks: 2,
    needs: 'handler',
    end: ({ all }) => Promise.allSettled([all(0), all(1)]),
  },
  'a promise for each sink': { sinks: 4, needs: 'handler', end: ({ all }) => [all(0), all(1), all(2), all(3)] },
  'a query': { end: ({ all }) => lazy(all) },
  'an object with a field `then`': { end: ({ allAtOnce }) => new Reminder(allAtOnce()) },
  'an object without a prototype': {
    end: ({ allAtOnce }) => Object.assign(Object.create(null), { rows: allAtOnce() }),
  },
  'a query whose then() runs at once, and can throw': {
    // biome-ignore lint/suspicious/noThenProperty: that is the habit
    end: ({ allAtOnce }) => ({ then: (resolve: (rows: object[]) => void) => resolve(allAtOnce()) }),
  },
} satisfies Record<string, Ending>;

export interface Habits {
  readonly changes: keyof typeof CHANGES;
  readonly sorts: keyof typeof SORTS;
  readonly filters: keyof typeof FILTERS;
  readonly takes: keyof typeof TAKES;
  readonly returns: keyof typeof RETURNS;
  readonly throws: keyof typeof THROWS;
  readonly settles: keyof typeof SETTLES;
  readonly leavesBehind: keyof typeof LEAVES_BEHIND;
  readonly reads: keyof typeof READS;
}

export const endingOf = ({ returns }: Habits): Ending => RETURNS[returns];
