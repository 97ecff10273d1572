import { LedgerError } from '../../../protocol/errors.ts';
import { formatMessageId, parseMessageId } from '../../../protocol/message-id.ts';
import { checkUserGroupName, topicNotFound } from '../../../protocol/names.ts';
import type { EndOfJob } from '../../../protocol/operations/notes.ts';
import type { RequestBody, ResponseBody } from '../../../protocol/operations.ts';
import type { BrokerContext } from '../../context.ts';
import type { EndReader } from './end-reader.ts';
import type { EndWatches, WatchedJob } from './end-watches.ts';

/** An answer ends with the job that reaches one of these limits. */
const MAX_ANSWER = { bytes: 256 * 1024, ms: 500 } as const;
/** Requests that read the log at a time. Clients repeat the others. */
const MAX_READING = 256;
/** Requests that wait at a time. The others are answered at once. */
const MAX_WAITING = 10_000;

type Request = RequestBody<'jobOutcomes'>;
type Answer = ResponseBody<'jobOutcomes'>;

/**
 * Serves `jobOutcomes`, which clients send for `result()` and `outcome()`, and workers for the parts of a job. The
 * answer has the ends of the jobs in the order of the request, up to the first unfinished one. If the very first job is
 * unfinished, the request waits for its end, for up to `waitMs`.
 */
export class Outcomes {
  readonly #context: BrokerContext;
  readonly #ends: EndReader;
  readonly #watches: EndWatches;
  #reading = 0;
  #waiting = 0;

  constructor(context: BrokerContext, ends: EndReader, watches: EndWatches) {
    this.#context = context;
    this.#ends = ends;
    this.#watches = watches;
  }

  /** @throws LedgerError TOPIC_NOT_FOUND, BAD_NAME, BAD_REQUEST, BUSY, and as Tracer.follow() */
  async of(request: Request): Promise<Answer> {
    const { topic, group, waitMs } = request;
    checkUserGroupName(group);
    const ids = request.ids.map((id) => formatMessageId(parseMessageId(id)));
    const answer = await this.#answer(request, ids);

    const [msgId] = ids;
    if (answer.ends.length > 0 || msgId === undefined || waitMs === 0 || this.#waiting >= MAX_WAITING) return answer;
    return (await this.#endsWithin({ topic, group, msgId }, waitMs)) ? this.#answer(request, ids) : answer;
  }

  async #endsWithin(job: WatchedJob, waitMs: number): Promise<boolean> {
    const { deadlines } = this.#context;
    const { promise, resolve } = Promise.withResolvers<boolean>();
    const deadline = { dueMs: 0, slot: -1, due: () => resolve(false) };
    deadlines.set(deadline, waitMs);
    const unwatch = this.#watches.watch(job, (news) => {
      if (news !== 'unfinished') resolve(news === 'ended');
    });

    this.#waiting++;
    const hasEnded = await promise;
    this.#waiting--;
    unwatch();
    deadlines.remove(deadline);
    return hasEnded;
  }

  async #answer({ topic: name, group, wantsResults }: Request, ids: readonly string[]): Promise<Answer> {
    const { clock, scheduler, state } = this.#context;
    const topic = state.topics.named(name);
    if (topic === undefined) throw topicNotFound(name);

    const endMs = clock.monotonicMs() + MAX_ANSWER.ms;
    const ends: EndOfJob[] = [];
    let bytes = 0;
    for (const id of ids) {
      if (scheduler.shouldYield()) await scheduler.pause('request');
      let end = this.#ends.known(topic, group, id, wantsResults);
      if (end === undefined && this.#reading < MAX_READING) {
        this.#reading++;
        end = await this.#ends.read(topic, group, id, wantsResults).finally(() => this.#reading--);
      }
      if (end === undefined && ends.length > 0) break;
      if (end === undefined)
        throw new LedgerError('BUSY', `${MAX_READING} outcomes are being looked up, the maximum; try again`);
      if (end.state === 'unfinished') return { ends, isUnfinished: true };

      ends.push(end);
      bytes += (end.json ?? end.reason ?? '').length;
      if (bytes >= MAX_ANSWER.bytes || clock.monotonicMs() >= endMs) break;
    }
    return { ends, isUnfinished: false };
  }
}
