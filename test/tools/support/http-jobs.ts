/** The routes for jobs over HTTP without their sockets, so that they run in simulated time. */
import assert from 'node:assert/strict';
import { routeOf } from '../../../src/gateway/http-jobs/request.ts';
import { JobService } from '../../../src/gateway/http-jobs/service.ts';
import type { HttpAnswer } from '../../../src/gateway/requests/messages.ts';
import type { JobQueue, LedgerClient } from '../../../src/index.ts';
import type { Clock } from '../../../src/io/clock.ts';
import { sleep, within } from '../../../src/io/waits.ts';

export interface TakenJob {
  readonly receipt: string;
  readonly msgId: string;
  readonly attempt: number;
  readonly body: string;
  readonly tag?: string;
  readonly progress?: unknown;
  readonly earlier?: readonly { readonly result?: unknown }[];
}

interface Options {
  readonly headers?: Record<string, string>;
  readonly address?: string;
  /** The client leaves. */
  readonly signal?: AbortSignal;
}

/** What one broker serves to one login. */
export class SocketlessHttp {
  readonly clock: Clock;
  readonly #service: JobService;

  constructor(client: LedgerClient, maxWaiting = 1_000) {
    const queues = new Map<string, JobQueue>();
    const withQueue = <T>(
      _head: unknown,
      name: string,
      group: string,
      action: (queue: JobQueue) => Promise<T>,
    ): Promise<T> => {
      const queue = queues.get(`${name} ${group}`) ?? client.jobs(name, { group });
      queues.set(`${name} ${group}`, queue);
      return action(queue);
    };
    this.clock = client.jobs('any').core.io.clock;
    this.#service = new JobService({ maxBodyBytes: 4 * 1024 * 1024, maxWaiting }, { withQueue }, this.clock);
  }

  /**
   * Leaves the answer unread.
   * @param line such as `POST mails/take?max=2`
   * @param body other values than texts and bytes are sent as JSON
   */
  send(line: string, body: unknown = '', options: Options = {}): Promise<HttpAnswer> {
    const { headers = {}, address = '192.0.2.1:1', signal = new AbortController().signal } = options;
    const [method = '', path] = line.split(' ');
    const route = routeOf(`/v1/queues/${path}`) ?? assert.fail(`${path} is no route`);
    const bytes =
      body instanceof Uint8Array ? body : Buffer.from(typeof body === 'string' ? body : JSON.stringify(body));
    return this.#service.answer(
      { ...route, method, headers, address, isEncrypted: true, body: async () => bytes },
      { signal },
    );
  }

  async call(line: string, body?: unknown, options?: Options) {
    return read(await this.send(line, body, options));
  }
}

export async function read({ status, body }: HttpAnswer) {
  const parts: Uint8Array[] = [];
  for await (const part of body instanceof Uint8Array ? [body] : body) parts.push(part);
  const text = Buffer.concat(parts).toString();
  return { status, text, json: text === '' ? undefined : JSON.parse(text) };
}

/** Resolves to the last request of the attempt, such as `fail?retry=false`, and its body. */
type Handler = (job: TakenJob, closing: AbortSignal) => Promise<readonly [verb: string, body?: unknown]>;

const RENEW_MS = 2_000;

/** Works one job at a time, by the rules of the guide. */
export class HttpWorker {
  readonly #http: SocketlessHttp;
  readonly #queue: string;
  readonly #handler: Handler;
  readonly #closing = new AbortController();
  readonly #ended: Promise<void>;

  constructor(http: SocketlessHttp, queue: string, query: string, handler: Handler) {
    this.#http = http;
    this.#queue = queue;
    this.#handler = handler;
    this.#ended = this.#run(query);
  }

  close(): Promise<void> {
    this.#closing.abort();
    return this.#ended;
  }

  async #run(query: string): Promise<void> {
    const { signal } = this.#closing;
    while (!signal.aborted) {
      const jobs: TakenJob[] = (await this.#post(`take?${query}`, '', { signal })).json.jobs;
      for (let job = jobs.shift(); job !== undefined; job = jobs.shift()) jobs.push(...(await this.#work(job)));
    }
  }

  /** @returns the jobs that its finish has taken */
  async #work(job: TakenJob): Promise<readonly TakenJob[]> {
    const { signal } = this.#closing;
    const { clock } = this.#http;
    const post = (verb: string, body?: unknown) => this.#post(`attempts/${job.receipt}/${verb}`, body);
    const handled = this.#handler(job, signal);
    do {
      const end = await within(clock, RENEW_MS, handled);
      if (end !== undefined) {
        const [verb, body] = end;
        const takesNext = verb === 'finish' && !signal.aborted;
        return (await post(takesNext ? 'finish?take=1' : verb, body)).json?.jobs ?? [];
      }
    } while ((await post('renew')).status === 204);
    return [];
  }

  async #post(path: string, body: unknown, options?: Options) {
    for (; ; await sleep(this.#http.clock, 1_000)) {
      const answer = await this.#http.call(`POST ${this.#queue}/${path}`, body, options);
      if ([200, 204, 410].includes(answer.status)) return answer;
      assert.ok([429, 503, 504].includes(answer.status) && answer.json.code !== 'INTERNAL', answer.text);
    }
  }
}
