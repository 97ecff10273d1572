/**
 * What handlers do. A generated handler has one habit of each table.
 *
 * These habits are left out, because a consumer cannot see them. The guide names each one:
 *  - It returns results in another order than its list has: as they finish, by group, as a database's rows, as a sorted
 *    copy, or as the list was before it sorted.
 *  - It works from the end of its list, and shortens it with `length--`.
 *  - It hides a failure: it catches the error, does not await the work, nests `Promise.allSettled()`, or returns that
 *    for a single message.
 *  - It returns one promise for each sink, and its consumer has had only batches of that size. See `byChance` in
 *    handler.ts.
 */
import {
  type ConsumeContext,
  NonRetryableError,
  type PoppedMessage,
  type ReceivedMessage,
} from '../../../../src/index.ts';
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
  properties: (message) => {
    Object.assign(message.properties, { currency: 'cents' });
  },
} satisfies Record<string, (message: Message) => void>;

export const SORTS = {
  never: () => {},
  'by amount': (list) => list.sort((a, b) => a.json<Order>().total - b.json<Order>().total),
  'in reverse': (list) => list.reverse(),
} satisfies Record<string, (list: Message[]) => unknown>;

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
  'a copy, and clears the list': (list) => {
    const copy = [...list];
    list.length = 0;
    return copy;
  },
} satisfies Record<string, (list: Message[]) => Message[]>;

/** What it does with a job of a worker whose work has succeeded. */
export const SETTLES = {
  never: null,
  twice: { isLate: false, settle: (job, row) => [job.ack(row), job.ack(row)] },
  late: { isLate: true, settle: (job, row) => [job.ack(row)] },
  'late, both ways': { isLate: true, settle: (job, row) => [job.ack(row), job.giveBack()] },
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
} satisfies Record<string, (messages: readonly Message[], context: ConsumeContext) => void>;

export const THROWS = {
  'an error': () => new Error('the database is busy'),
  'a NonRetryableError': () => new NonRetryableError('the row is not valid'),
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
}

export interface Ending {
  readonly end: (work: Work) => unknown;
  /** Number of places that get each message. Default: 1. */
  readonly sinks?: number;
  /** It has a meaning only for a batchHandler. */
  readonly needsBatches?: true;
  /** A loop and a worker over HTTP have no `ackIndex`, and none of RocketMQ's words. */
  readonly needsContext?: true;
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
    needsContext: true,
    async end({ messages, context, one }) {
      for (const [index, message] of messages.entries()) {
        await one(message);
        context.ackIndex = index;
      }
    },
  },
  rows: { end: ({ all }) => all() },
  'rows in an object': { end: async ({ all }) => ({ rows: await all() }) },
  'rows with a status': { end: async ({ all }) => (await all()).map((row) => ({ status: 'rejected', row })) },
  'Promise.all() over messages': { end: ({ messages, one }) => Promise.all(messages.map(one)) },
  'Promise.allSettled() over messages': {
    needsBatches: true,
    end: ({ messages, one }) => Promise.allSettled(messages.map(one)),
  },
  'a promise for each message': { needsBatches: true, end: ({ messages, one }) => messages.map(one) },
  'a query for each message': {
    needsBatches: true,
    end: ({ messages, one }) => messages.map((message) => lazy(() => one(message))),
  },
  'a word for each message': {
    needsBatches: true,
    end: ({ messages, one }) => Promise.all(messages.map(one).map(orRetry)),
  },
  'a word': { needsContext: true, end: ({ all }) => orRetry(all()) },
  'Promise.all() over sinks': { sinks: 2, end: ({ all }) => Promise.all([all(0), all(1)]) },
  'Promise.allSettled() over sinks': {
    sinks: 2,
    needsBatches: true,
    end: ({ all }) => Promise.allSettled([all(0), all(1)]),
  },
  'a promise for each sink': { sinks: 4, needsBatches: true, end: ({ all }) => [all(0), all(1), all(2), all(3)] },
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
}

export const endingOf = ({ returns }: Habits): Ending => RETURNS[returns];
