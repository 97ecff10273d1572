import { abandonmentOf } from '../client/consuming/abandonment.ts';
import { isPromiseLike } from '../client/consuming/handler-result.ts';
import type { LedgerClient } from '../client/ledger-client.ts';
import { withDefaults } from '../client/options.ts';
import type { PopConsumer } from '../client/pop/pop-consumer.ts';
import { isTypedTopic } from '../client/typed/typed-topic.ts';
import type { ConsumeContext, Handler, HandlerResult } from '../client/types.ts';
import { LedgerError } from '../protocol/errors.ts';
import { type JobDeclaration, naming, type OnJobOptions } from './decorators.ts';
import { type DecoratedMethod, queueOf } from './discovery.ts';

/** The part of an observable that is needed here, so that this module does not depend on RxJS. */
interface Subscribable {
  subscribe(observer: { next(value: unknown): void; error(error: unknown): void; complete(): void }): { unsubscribe(): void };
}

/** The pop consumers of an application's decorated methods. */
export class Workers {
  readonly #client: LedgerClient;
  readonly #consumers: PopConsumer[] = [];

  constructor(client: LedgerClient) {
    this.#client = client;
  }

  /** @throws LedgerError with the name of the method */
  async start(methods: readonly DecoratedMethod[]): Promise<void> {
    const plain = methods.filter(({ job }) => job === undefined);
    const queues = [
      ...Map.groupBy(
        methods.filter(({ job }) => job !== undefined),
        queueOf,
      ).values(),
    ].map(queueWorker);
    await forEach(plain, async (method) =>
      this.#consumers.push(this.#client.popConsumer({ ...method.consumer, handler: handlerOf(method) })),
    );
    await forEach(plain, async (_method, at) => this.#consumers[at]?.start());
    await forEach(queues, async ({ start }) => this.#consumers.push(await start(this.#client)));
    // Last, because a new group may begin at the end of its topic.
    await forEach(plain, async ({ schedule }) => schedule && this.#client.admin().setSchedule(schedule.name, schedule.definition));
  }

  /** Resolves when the handlers have finished, or after their releaseTimeoutMs. Safe to repeat. */
  async stop(): Promise<void> {
    await Promise.all(this.#consumers.map((consumer) => consumer.close()));
  }
}

function handlerOf({ call }: DecoratedMethod): Handler {
  return (popped, context) => completed(call(popped, context), context);
}

/** One worker for the methods of a job queue. @throws LedgerError BAD_REQUEST if they give an option different values */
function queueWorker(methods: readonly DecoratedMethod[]): { readonly name: string; start(client: LedgerClient): Promise<PopConsumer> } {
  const jobs = methods.map((method) => ({ ...(method.job as JobDeclaration), name: method.name, handler: handlerOf(method) }));
  const merged: OnJobOptions = Object.assign({}, ...jobs.map(({ options }) => withDefaults({}, options)));
  const name = jobs.map((job) => job.name).join(', ');
  const given = jobs.flatMap(({ options }) => Object.entries(withDefaults({}, options)));
  const conflict = given.find(([option, value]) => Reflect.get(merged, option) !== value)?.[0];
  if (conflict !== undefined)
    throw new LedgerError('BAD_REQUEST', `${name} share a worker, but differ in ${conflict}: give it to one of them`);
  const { group, consumeFromWhere, ...options } = merged;
  const { topic, tag, handler } = jobs.find((job) => isTypedTopic(job.topic)) ?? (jobs[0] as (typeof jobs)[number]);
  const start = (client: LedgerClient): Promise<PopConsumer> => {
    const queue = client.jobs(topic, { ...(group !== undefined && { group }), ...(consumeFromWhere && { consumeFromWhere }) });
    return tag === undefined
      ? queue.work(handler, options)
      : queue.work(Object.fromEntries(jobs.map((job) => [job.tag as string, job.handler])), options);
  };
  return { name, start };
}

async function forEach<M extends { readonly name: string }>(
  methods: readonly M[],
  work: (method: M, at: number) => Promise<unknown>,
): Promise<void> {
  await Promise.all(methods.map((method, at) => work(method, at).catch((error: unknown) => Promise.reject(naming(method.name, error)))));
}

/** Subscribes to an observable, also to one that a promise gives. Otherwise its work would never run, and the message would count as done. */
function completed(result: unknown, context: ConsumeContext): HandlerResult {
  if (isPromiseLike(result)) return result.then((value) => completed(value, context));
  if (!isSubscribable(result)) return result as HandlerResult;
  return new Promise<void>((complete, error) => {
    const abandonment = abandonmentOf(context);
    abandonment.throwIfAborted();
    const subscription = result.subscribe({ next: () => undefined, error, complete });
    abandonment.addEventListener('abort', () => {
      error(abandonment.reason);
      subscription.unsubscribe();
    });
  });
}

function isSubscribable(value: unknown): value is Subscribable {
  const { subscribe, pipe } = (value ?? {}) as { subscribe?: unknown; pipe?: unknown };
  return typeof subscribe === 'function' && typeof pipe === 'function';
}
