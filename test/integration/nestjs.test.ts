/**
 * The module in this process. Node has no decorator syntax, so they are applied as functions; test/external/package
 * compiles an application.
 */
import { once } from 'node:events';
import { type AddressInfo, connect, createServer } from 'node:net';
import {
  type DynamicModule,
  type INestApplicationContext,
  Inject,
  Injectable,
  Logger,
  Module,
  type ModuleMetadata,
  Scope,
  type Type,
} from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { defer, Observable, of, throwError } from 'rxjs';
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from 'vitest';
import { z } from 'zod';
import {
  type ConsumeContext,
  defineJobs,
  defineTopic,
  type JobContext,
  type JobQueue,
  LedgerClient,
  type PoppedMessage,
  type TaggedJobQueue,
} from '../../src/index.ts';
import { InjectJobs, jobsToken, LedgerModule, OnJob, OnMessage, OnSchedule } from '../../src/nestjs.ts';
import { startTestBroker, type TestBroker } from '../../src/testing.ts';

const WAIT = { timeout: 30_000, interval: 20 };

let broker: TestBroker;
let client: LedgerClient;
let topics = 1;
beforeAll(async () => {
  broker = await startTestBroker({ topics: { t0: 1 } });
  client = new LedgerClient({ endpoints: broker.endpoint });
});
afterAll(async () => {
  await client.close();
  await broker.stop();
});

/** A topic with these messages, and a group of the same name. */
async function topicWith(...bodies: string[]) {
  const topic = `t${topics++}`;
  await client.admin().createTopic(topic, { queues: 1 });
  await client.producer().sendBatch(bodies.map((body) => ({ topic, body })));
  return { topic, group: topic, consumeFromWhere: 'first', retryBackoffBaseMs: 1 } as const;
}

/** Applies a decorator the way the compiler does, with the same check of the method's type. */
function decorate<I extends object, K extends keyof I & string>(
  type: Type<I>,
  name: K,
  decorator: NoInfer<(prototype: object, name: K, descriptor: TypedPropertyDescriptor<I[K]>) => void>,
): void {
  decorator(
    type.prototype,
    name,
    Object.getOwnPropertyDescriptor(type.prototype, name) as TypedPropertyDescriptor<I[K]>,
  );
}

function moduleOf(metadata: ModuleMetadata): Type {
  class TestModule {}
  Module(metadata)(TestModule);
  return TestModule;
}

const ledger = (): DynamicModule => LedgerModule.forRoot({ endpoints: broker.endpoint });

async function start({ imports = [ledger()], ...rest }: ModuleMetadata): Promise<INestApplicationContext> {
  const app = await NestFactory.createApplicationContext(moduleOf({ imports, ...rest }), {
    logger: false,
    abortOnError: false,
  });
  onTestFinished(() => app.close());
  return app;
}

test('methods of providers and controllers get typed messages and reply; an alias adds no consumer', async () => {
  const [one, two] = [await topicWith(), await topicWith('b')];
  const topic = defineTopic(one.topic, z.number(), { reply: z.string() });
  const seen: string[] = [];
  class Base {
    prefix = 'base';
    answer({ data, reply }: PoppedMessage<number, string>, { attempt }: ConsumeContext): Promise<boolean> {
      return reply(`${this.prefix} ${data} ${attempt}`);
    }
  }
  decorate(Base, 'answer', OnMessage({ ...one, topic }));
  class Service extends Base {
    override prefix = 'service';
  }
  class Controller {
    take(popped: PoppedMessage): void {
      seen.push(popped.text());
    }
  }
  decorate(Controller, 'take', OnMessage(two));
  const providers = [Service, { provide: 'alias', useExisting: Service }, { provide: 'nothing', useValue: null }];
  const app = await start({ providers, controllers: [Controller] });
  expect((await app.get(LedgerClient).producer().request({ topic, body: 5 })).data).toBe('service 5 1');
  await vi.waitFor(() => expect(seen).toEqual(['b']), WAIT);
  // @ts-expect-error: nothing checks the messages of a name
  void (() => decorate(Base, 'answer', OnMessage(one)));
  // @ts-expect-error: the method expects numbers
  void (() => decorate(Base, 'answer', OnMessage({ ...one, topic: defineTopic('words', z.string()) })));
});

test.each<[string, (work: () => Promise<void>) => unknown]>([
  ['a promise', (work) => work()],
  ['an observable', (work) => defer(work)],
  ['a promise of an observable', async (work) => defer(work)],
])('%s is awaited, and its failure is logged and retried', async (_what, run) => {
  const place = await topicWith('a');
  const warn = vi.spyOn(Logger.prototype, 'warn');
  onTestFinished(() => warn.mockRestore());
  const attempts: number[] = [];
  class Service {
    take(_popped: PoppedMessage, { attempt }: ConsumeContext): unknown {
      if (attempt === 2) return throwError(() => new Error('second'));
      return run(async () => {
        if (attempts.push(attempt) === 1) throw new Error('first');
      });
    }
  }
  decorate(Service, 'take', OnMessage(place));
  await start({ providers: [Service] });
  await vi.waitFor(() => expect(attempts).toEqual([1, 3]), WAIT);
  await vi.waitFor(async () => expect(await client.admin().lag(place.group)).toBe(0), WAIT);
  expect(warn).toHaveBeenCalledWith(expect.stringContaining('Error: first'));
});

test('consumers start after all providers and finish before any is destroyed; the client closes last', async () => {
  const place = await topicWith('a');
  const events: string[] = [];
  const began = Promise.withResolvers<void>();
  const hooksOf = (name: string): Type => {
    class Hooks {
      readonly own: LedgerClient;
      constructor(own: LedgerClient) {
        this.own = own;
      }
      /** Each takes a round trip, in which a running consumer would get its message. */
      async note(event: string): Promise<void> {
        await this.own.producer().send({ topic: 'hooks', body: name });
        events.push(event);
      }
      onApplicationBootstrap = (): Promise<void> => this.note('bootstrap');
      onModuleDestroy = (): void => void events.push('destroy');
      onApplicationShutdown = (): Promise<void> => this.note('shutdown');
    }
    Inject(LedgerClient)(Hooks, undefined, 0);
    return Hooks;
  };
  class Service {
    async take(_popped: PoppedMessage, { signal }: ConsumeContext): Promise<void> {
      events.push('began');
      began.resolve();
      await new Promise((resolve) => signal.addEventListener('abort', resolve));
      await client.admin().topics();
      events.push('finished');
    }
  }
  decorate(Service, 'take', OnMessage({ ...place, releaseTimeoutMs: 30_000 }));
  const global = (name: string): DynamicModule => ({ module: moduleOf({ providers: [hooksOf(name)] }), global: true });
  const deep = moduleOf({ imports: [moduleOf({ providers: [Service, hooksOf('deep')] })] });
  const app = await start({
    imports: [global('before'), ledger(), deep, global('after')],
    providers: [hooksOf('root')],
  });
  await began.promise;
  await app.close();
  const four = (event: string): string[] => Array(4).fill(event);
  expect(events).toEqual([...four('bootstrap'), 'began', 'finished', ...four('destroy'), ...four('shutdown')]);
  expect(() => app.get(LedgerClient).producer()).toThrow('CLOSED');
  expect(await client.admin().lag(place.group)).toBe(0);
  // The test's own end closes the application once more.
  app.close = async () => undefined;
});

test('forRootAsync takes the options from other providers', async () => {
  const config = moduleOf({ providers: [{ provide: 'BROKERS', useValue: broker.endpoint }], exports: ['BROKERS'] });
  const useFactory = async (endpoints: string) => ({ endpoints, clientId: 'configured' });
  const app = await start({
    imports: [LedgerModule.forRootAsync({ imports: [config], inject: ['BROKERS'], useFactory })],
  });
  await app.get(LedgerClient).connect();
  expect(app.get(LedgerClient).clientId).toBe('configured');
});

test('instances share one schedule for each method, and a method gets only the messages of its own', async () => {
  const place = await topicWith('{"what":"not scheduled"}');
  const topic = defineTopic(place.topic, z.object({ what: z.string().toUpperCase() }));
  const runs: string[] = [];
  class Service {
    sweep({ data, schedule }: PoppedMessage<{ what: string }>): void {
      runs.push(`sweep: ${schedule?.name} ${data.what}`);
    }
    dust({ data, schedule }: PoppedMessage<{ what: string }>): void {
      runs.push(`dust: ${schedule?.name} ${data.what}`);
    }
  }
  const common = { ...place, topic, startAt: new Date('2999-01-01') };
  decorate(
    Service,
    'sweep',
    OnSchedule('floor', { ...common, group: 'sweep', cron: '@daily', message: { body: { what: 'hall' } } }),
  );
  decorate(
    Service,
    'dust',
    OnSchedule('shelf', { ...common, group: 'dust', everyMs: 60_000, message: { body: { what: 'books' } } }),
  );
  await Promise.all([start({ providers: [Service] }), start({ providers: [Service] })]);
  const admin = client.admin();
  expect((await admin.listSchedules(topic)).schedules).toMatchObject([
    { name: 'floor', cron: '@daily' },
    { name: 'shelf', everyMs: 60_000 },
  ]);
  for (const name of ['floor', 'shelf']) await admin.runSchedule(topic, name);
  await vi.waitFor(() => expect(runs.length).toBeGreaterThanOrEqual(2), WAIT);
  await vi.waitFor(async () => expect([await admin.lag('sweep'), await admin.lag('dust')]).toEqual([0, 0]), WAIT);
  expect(runs.toSorted((a, b) => a.localeCompare(b))).toEqual(['dust: shelf BOOKS', 'sweep: floor HALL']);
  // @ts-expect-error: the body of another topic
  void (() => OnSchedule('floor', { ...common, cron: '@daily', message: { body: { what: 5 } } }));
});

function scheduledWith(options: object): Type {
  class Service {
    take(): void {}
  }
  decorate(Service, 'take', OnSchedule('daily', { cron: '@daily', topic: 't0', group: 'g', ...options }));
  return Service;
}

function serviceWith(options: object, scope = Scope.DEFAULT, injected?: string): Type {
  class Service {
    take(): void {}
  }
  Injectable({ scope })(Service);
  if (injected !== undefined) Inject(injected)(Service, undefined, 0);
  decorate(Service, 'take', OnMessage({ topic: 't0', group: 'g', ...options }));
  return Service;
}

test.each<[string, () => ModuleMetadata]>([
  [
    'TOPIC_NOT_FOUND: Service.take(): no topic "%DLQ%missing"',
    () => ({ providers: [serviceWith({ topic: '%DLQ%missing' })] }),
  ],
  ['BAD_NAME: Service.take(): the group name', () => ({ providers: [serviceWith({ group: 'no name' })] })],
  [
    'Service.take() and Service.take() both consume topic t0 in group g',
    () => ({
      providers: [
        serviceWith({}),
        serviceWith({ topic: undefined, subscriptions: [{ topic: defineTopic('t0', z.null()) }] }),
      ],
    }),
  ],
  ['Service.take() needs a singleton', () => ({ providers: [serviceWith({}, Scope.REQUEST)] })],
  ['Service.take() needs a singleton', () => ({ providers: [serviceWith({}, Scope.TRANSIENT)] })],
  [
    'Service.take() needs a singleton',
    () => ({
      providers: [
        serviceWith({}, Scope.DEFAULT, 'user'),
        { provide: 'user', scope: Scope.REQUEST, useFactory: () => ({}) },
      ],
    }),
  ],
  ['both set schedule daily of topic t0', () => ({ providers: [scheduledWith({}), scheduledWith({ group: 'h' })] })],
  ['BAD_REQUEST: Service.take(): ', () => ({ providers: [scheduledWith({ cron: '61 * * * *' })] })],
])('the start fails, and closes its connections: %s', async (text, metadata) => {
  const close = vi.spyOn(LedgerClient.prototype, 'close');
  onTestFinished(() => close.mockRestore());
  await expect(start(metadata())).rejects.toThrow(text);
  expect(close).toHaveBeenCalledOnce();
});

test('a process without workers sends, but neither consumes nor sets schedules', async () => {
  const { topic } = await topicWith('a');
  const popConsumer = vi.spyOn(LedgerClient.prototype, 'popConsumer');
  onTestFinished(() => popConsumer.mockRestore());
  const app = await start({
    imports: [LedgerModule.forRoot({ endpoints: broker.endpoint, workers: false })],
    providers: [scheduledWith({ topic })],
  });
  expect(await app.get(LedgerClient).producer().send({ topic, body: 'b' })).toMatchObject({ offset: 1 });
  expect(popConsumer).not.toHaveBeenCalled();
  expect(await client.admin().schedule(topic, 'daily')).toBeNull();
});

test('the observable of an attempt that has timed out is unsubscribed', async () => {
  const unsubscribed = vi.fn();
  class Service {
    take(): Observable<never> {
      return new Observable(() => unsubscribed);
    }
  }
  decorate(Service, 'take', OnMessage({ ...(await topicWith('a')), consumeTimeoutMs: 100, maxAttempts: 1 }));
  await start({ providers: [Service] });
  await vi.waitFor(() => expect(unsubscribed).toHaveBeenCalledOnce(), WAIT);
});

test('a second import of the module is refused', async () => {
  await expect(start({ imports: [ledger(), moduleOf({ imports: [ledger()] })] })).rejects.toThrow(
    'LedgerModule is imported twice',
  );
});

test.each<[string, () => unknown]>([
  ['Service.take(): concurrency must be a whole number', () => serviceWith({ concurrency: 0 })],
  ['Service.take(): filter cannot be used here', () => scheduledWith({ filter: 'a' })],
  ['Service.take(): message.tag cannot be used here', () => scheduledWith({ message: { tag: 'a' } })],
  ['Service.take(): a schedule needs either cron or everyMs', () => scheduledWith({ everyMs: 1_000 })],
  [
    'timezone: options of @OnSchedule() have no such field; did you mean timeZone?',
    () => scheduledWith({ timezone: 'UTC' }),
  ],
  [
    'INVALID_BODY: Service.take(): the body for t0 is not valid',
    () => scheduledWith({ topic: defineTopic('t0', z.string()) }),
  ],
  ['Service.take(): handler cannot be used here', () => serviceWith({ handler: () => undefined })],
  [
    '@OnMessage() can only decorate a method that is not static',
    () => OnMessage({ group: 'g' })(class {}, 'take', { value: () => 1 }),
  ],
  [
    'Service.take(): the method is a generator',
    () => OnMessage({ group: 'g', topic: 't0' })(class Service {}.prototype, 'take', { value: function* () {} }),
  ],
  ['@OnMessage() can only decorate a method', () => OnMessage({ group: 'g' })({}, 'field', undefined as never)],
  [
    'useClass: options of forRootAsync() have no such field; use useFactory',
    () => LedgerModule.forRootAsync({ useClass: Object } as never),
  ],
])('a declaration is refused: %s', (text, declare) => {
  expect(declare).toThrow(text);
});

test('an injected queue adds jobs, and the methods for its tags share one worker', async () => {
  const topic = defineTopic('tagged', z.object({ to: z.string() }));
  const seen: string[] = [];
  class Mailer {
    readonly mails: JobQueue;
    constructor(mails: JobQueue) {
      this.mails = mails;
    }
    welcome({ data }: PoppedMessage<{ to: string }>, { closing }: JobContext): void {
      seen.push(`welcome ${data.to} ${closing.aborted}`);
    }
    receipt({ data }: PoppedMessage<{ to: string }>): void {
      seen.push(`receipt ${data.to}`);
    }
  }
  InjectJobs(topic)(Mailer, undefined, 0);
  decorate(Mailer, 'welcome', OnJob(topic, { tag: 'welcome', ordered: 'key' }));
  decorate(Mailer, 'receipt', OnJob(topic, { tag: 'receipt' }));
  const app = await start({
    imports: [ledger(), LedgerModule.forJobs(topic), LedgerModule.forJobs('other')],
    providers: [Mailer],
  });
  await app
    .get(Mailer)
    .mails.addMany(['welcome', 'receipt'].map((tag) => ({ body: { to: 'ann' }, tag, orderingKey: 'ann' })));
  await vi.waitFor(() => expect(seen).toEqual(['welcome ann false', 'receipt ann']), WAIT);
});

test('an injected queue replaces a reminder, which runs once when the time has advanced', async () => {
  await using own = await startTestBroker();
  const seen: string[] = [];
  class Reminders {
    remind(job: PoppedMessage): void {
      job.log('reminding');
      seen.push(job.text());
    }
  }
  decorate(Reminders, 'remind', OnJob('reminders'));
  const app = await start({
    imports: [LedgerModule.forRoot({ endpoints: own.endpoint }), LedgerModule.forJobs('reminders')],
    providers: [Reminders],
  });

  const reminders = app.get<JobQueue>(jobsToken('reminders'));
  await reminders.add('old', { dedupKey: 'k', delayMs: 3_600_000 });
  const added = await reminders.add('new', { dedupKey: 'k', delayMs: 7_200_000, replace: true });
  await own.advance(7_200_000);
  expect(seen).toEqual(['new']);
  expect((await reminders.history(added))?.events).toContainEqual(
    expect.objectContaining({ type: 'log', text: 'reminding' }),
  );
  await app.close();
});

test('a queue that is created in onModuleInit has its options before its worker starts', async () => {
  const seen: (number | undefined)[] = [];
  class Notices {
    readonly queue: JobQueue;
    constructor(queue: JobQueue) {
      this.queue = queue;
    }
    async onModuleInit(): Promise<void> {
      await this.queue.create({ priorities: 3 });
      for (const priority of [0, 2]) await this.queue.add('x', { priority });
    }
    send({ priority }: PoppedMessage): void {
      seen.push(priority);
    }
  }
  InjectJobs('notices')(Notices, undefined, 0);
  decorate(Notices, 'send', OnJob('notices', { concurrency: 1 }));
  await start({ imports: [ledger(), LedgerModule.forJobs('notices')], providers: [Notices] });
  await vi.waitFor(() => expect(seen).toEqual([2, 0]), WAIT);
});

test('a method whose job is cancelled by its key cannot add that key, even through another client', async () => {
  const jobs = client.jobs('documents');
  const { promise: started, resolve } = Promise.withResolvers<void>();
  const refusals: string[] = [];
  class Splitter {
    split(_: PoppedMessage, { signal }: JobContext): Observable<unknown> {
      resolve();
      const add = () => jobs.add('page', { keys: ['report'] }).catch(({ code }) => refusals.push(code));
      return defer(() => once(signal, 'abort').then(add));
    }
  }
  decorate(Splitter, 'split', OnJob('documents'));
  await jobs.create();
  await start({ providers: [Splitter] });
  await jobs.add('split', { keys: ['report'] });
  await started;

  expect((await jobs.removeAll({ key: 'report', force: true })).removed).toBe(1);
  await vi.waitFor(() => expect(refusals).toEqual(['RECEIPT_EXPIRED']), WAIT);
});

test('the value of a method, or the last one of its observable, is the result of its job', async () => {
  const Sums = defineJobs<{ part: { result: number }; total: { result: unknown[] } }>('sums');
  class Adder {
    part(): Observable<number> {
      return of(1, 2);
    }
    async total(job: PoppedMessage): Promise<unknown[]> {
      return (await job.earlier()).map(({ result }) => result);
    }
  }
  decorate(Adder, 'part', OnJob(Sums.queue, { tag: 'part' }));
  decorate(Adder, 'total', OnJob(Sums.queue, { tag: 'total' }));
  const app = await start({
    imports: [ledger(), LedgerModule.forJobs(Sums, { keepResult: true })],
    providers: [Adder],
  });
  const sums = app.get<TaggedJobQueue<{ part: object; total: object }>>(jobsToken(Sums));
  const total = await sums.add({}, { tag: 'total', after: [await sums.add({}, { tag: 'part' })] });
  expect((await sums.outcome(total)).result).toEqual([2]);
  expect(await sums.result(await sums.add({}, { tag: 'part', keepResult: 'state' }))).toBeUndefined();
});

test('a method may return a query that is no promise, or a row with a field `then`', async () => {
  const Rows = defineJobs<{ query: object; row: object }>('rows');
  const withThen = (then: unknown): object => ({ then });
  class Reader {
    query(): object {
      return withThen((resolve: (value: string) => void) => void setImmediate(resolve, 'read'));
    }
    row(): object {
      return withThen('call again');
    }
  }
  decorate(Reader, 'query', OnJob(Rows.queue, { tag: 'query' }));
  decorate(Reader, 'row', OnJob(Rows.queue, { tag: 'row' }));
  const app = await start({
    imports: [ledger(), LedgerModule.forJobs(Rows, { keepResult: true })],
    providers: [Reader],
  });

  const rows = app.get<TaggedJobQueue<{ query: object; row: object }>>(jobsToken(Rows));
  expect(await rows.result(await rows.add({}, { tag: 'query' }))).toBe('read');
  expect(await rows.result(await rows.add({}, { tag: 'row' }))).toEqual(withThen('call again'));
});

test.each([
  [{ tag: 'a' }, { tag: 'a' }, 'both handle tag a'],
  [{ tag: 'a' }, {}, 'give each its own tag'],
  [{}, { tag: 'a' }, 'give each its own tag'],
  [{ tag: 'a', concurrency: 1 }, { tag: 'b', concurrency: 2 }, 'differ in concurrency'],
  [{ tag: 'a', sql: "region = 'eu'" }, { tag: 'b' }, 'differ in sql'],
])('two methods of a queue with %j and %j are refused', async (first, second, text) => {
  class Rivals {
    one(): void {}
    two(): void {}
  }
  decorate(Rivals, 'one', OnJob('rivals', first));
  decorate(Rivals, 'two', OnJob('rivals', second));
  await expect(start({ providers: [Rivals] })).rejects.toThrow(text);
});

test.each([
  [{ tag: 'receipt' }, {}],
  [{ tag: 'receipt', group: 'named' }, { group: 'named' }],
  [{}, {}],
])('a schedule shares the queue of a method with %j', async (ofJob, ofSchedule) => {
  const { topic } = await topicWith();
  const seen: string[] = [];
  class Mailer {
    digest({ tag }: PoppedMessage): void {
      seen.push(`digest: ${tag}`);
    }
    receipt({ tag }: PoppedMessage): void {
      seen.push(`receipt: ${tag}`);
    }
  }
  decorate(
    Mailer,
    'digest',
    OnSchedule('daily', { cron: '@daily', startAt: new Date('2999-01-01'), topic, ...ofSchedule }),
  );
  decorate(Mailer, 'receipt', OnJob(topic, { ...ofJob, concurrency: 1 }));
  await start({ providers: [Mailer] });
  await client.admin().runSchedule(topic, 'daily');
  // The brokers store its message after the answer.
  await vi.waitFor(() => expect(seen).toHaveLength(1), WAIT);
  await client.producer().send({ topic, body: {}, tag: 'receipt' });
  await vi.waitFor(() => expect(seen).toEqual(['digest: daily', 'receipt: receipt']), WAIT);
});

test.each([{ tag: 'mail' }, {}])(
  "a method with %j does not get another one's attempts or time limit",
  async (ofMail) => {
    const { topic } = await topicWith();
    class Jobs {
      ping(): Promise<void> {
        return new Promise(() => {});
      }
      async mail(_: PoppedMessage, { attempt }: JobContext): Promise<void> {
        await new Promise((resolve) => setTimeout(resolve, 60));
        if (attempt === 1) throw new Error('status 503');
      }
    }
    const never = { cron: '@daily', startAt: new Date('2999-01-01') };
    decorate(Jobs, 'ping', OnSchedule('ping', { ...never, topic, maxAttempts: 1, consumeTimeoutMs: 20 }));
    decorate(Jobs, 'mail', OnJob(topic, { ...ofMail, maxAttempts: 2, retryBackoffBaseMs: 1, onError: () => {} }));
    await start({ providers: [Jobs] });

    const queue = client.jobs(topic, { keepResult: true });
    const endOf = async (tag: string) => (await queue.outcome(await queue.add({}, { tag }))).state;
    expect([await endOf('ping'), await endOf('mail')]).toEqual(['deadLetter', 'finished']);
  },
);

test('the brokers get the attempts of the methods, which also limit the runs after a crash', async () => {
  const { topic } = await topicWith();
  class Payments {
    charge(): void {}
    refund(): void {}
  }
  decorate(Payments, 'charge', OnJob(topic, { tag: 'charge', maxAttempts: 1 }));
  decorate(Payments, 'refund', OnJob(topic, { tag: 'refund', maxAttempts: 2 }));
  using popConsumer = vi.spyOn(LedgerClient.prototype, 'popConsumer');
  await start({ providers: [Payments] });
  expect(popConsumer.mock.calls).toMatchObject([[{ maxAttempts: 2 }]]);
});

test("a schedule that names its queue's own group discards no other job", async () => {
  const { topic } = await topicWith('other');
  const onError = vi.fn();
  class Jobs {
    run(): void {}
  }
  decorate(Jobs, 'run', OnSchedule('daily', { cron: '@daily', topic, group: topic, onError }));
  await start({ providers: [Jobs] });
  await vi.waitFor(() => expect(onError.mock.calls[0]?.[0]).toMatchObject({ code: 'UNKNOWN_TAG' }), WAIT);
});

test('a method with the decorator of a second copy of the package gets its jobs', async () => {
  const second = await import(`${new URL('../../src/nestjs/decorators.ts', import.meta.url).href}?second`);
  const { topic } = await topicWith('job');
  const seen: string[] = [];
  class Jobs {
    run(job: PoppedMessage): void {
      seen.push(job.text());
    }
  }
  decorate(Jobs, 'run', second.OnJob(topic));
  await start({ providers: [Jobs] });
  await vi.waitFor(() => expect(seen).toEqual(['job']), WAIT);
});

test("a schedule whose body does not match its queue's schema is refused", async () => {
  const { topic } = await topicWith();
  class Mailer {
    receipt(): void {}
  }
  decorate(Mailer, 'receipt', OnJob(defineTopic(topic, z.string())));
  await expect(start({ providers: [Mailer, scheduledWith({ topic, group: topic })] })).rejects.toThrow(
    'INVALID_BODY: Service.take()',
  );
});

/** The module for an address that refuses connections until `open()`. */
async function brokersAway() {
  let isOpen = false;
  const server = createServer((socket) => {
    if (!isOpen) return void socket.destroy();
    const far = connect(Number(new URL(broker.endpoint).port), '127.0.0.1');
    for (const each of [socket, far]) each.on('error', () => {});
    socket.pipe(far).pipe(socket);
  }).listen(0, '127.0.0.1');
  onTestFinished(() => void server.close());
  await once(server, 'listening');
  const warnings: string[] = [];
  const logger = { warn: (text: string): void => void warnings.push(text) };
  const endpoints = `ws://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const open = (): void => {
    isOpen = true;
  };
  return { imports: [LedgerModule.forRoot({ endpoints, logger, requestTimeoutMs: 500 })], warnings, open };
}

test('while the brokers are away, the application starts; its workers and schedules follow, and a refusal is logged', async () => {
  const [jobs, messages, ticks] = [await topicWith('job'), await topicWith('message'), await topicWith()];
  const seen = new Set<string>();
  class Service {
    take({ topic }: PoppedMessage): void {
      seen.add(topic);
    }
  }
  decorate(Service, 'take', OnJob(jobs.topic));
  decorate(Service, 'take', OnMessage(messages));
  decorate(Service, 'take', OnSchedule('tick', { ...ticks, everyMs: 1_000 }));
  const { imports, warnings, open } = await brokersAway();
  await start({ imports, providers: [Service, serviceWith({ topic: '%DLQ%missing' })] });
  expect(warnings).toContainEqual(expect.stringMatching(/NO_ROUTE: Service.take\(\).*repeated in the background/s));
  open();
  await vi.waitFor(() => expect(seen).toEqual(new Set([jobs.topic, messages.topic, ticks.topic])), WAIT);
  await vi.waitFor(
    () => expect(warnings).toContainEqual(expect.stringContaining('TOPIC_NOT_FOUND: Service.take()')),
    WAIT,
  );
  await client.admin().removeSchedule(ticks.topic, 'tick');
});

test('without brokers, the start fails if a method asks for that', async () => {
  const { imports } = await brokersAway();
  await expect(start({ imports, providers: [serviceWith({ waitsForBrokers: false })] })).rejects.toThrow('NO_ROUTE');
});
