import { Op, type RequestBody, type ResponseBody } from '../../protocol/operations.ts';
import { registerWorkers } from '../jobs/register-workers.ts';
import { isFromOlderBroker } from '../older-brokers.ts';
import { ADMIN_TIMEOUT_MS, type GroupPort } from './every-group.ts';
import { assertEverywhere } from './group-controls.ts';
import { homeOf } from './topic-home.ts';
import { type DescribedTopic, isOnlyOpenIn, newestRecord, planUpdate } from './topic-plan.ts';
import { TopicSpread } from './topic-spread.ts';

/** A topic, and one of its groups of workers. */
export type JobQueueRow = ResponseBody<'jobQueueList'>['queues'][number];

/** The job queues in one broker group. An earlier release has none. */
export async function jobQueuesAt(port: GroupPort, brokerName: string, timeoutMs: number): Promise<JobQueueRow[]> {
  let rows: JobQueueRow[] = [];
  try {
    for (let from: string | undefined = ''; from !== undefined; ) {
      const { queues, next }: ResponseBody<'jobQueueList'> = (await port.askLeader(brokerName, Op.jobQueueList, { from }, timeoutMs)).body;
      [rows, from] = [rows.concat(queues), next];
    }
  } catch (error) {
    if (!isFromOlderBroker(error)) throw error;
  }
  return rows;
}

/** Gives a job queue another broker group for its next jobs. Those that it has stay where they are, until workers have finished them. */
export interface QueueMove {
  readonly from: string;
  readonly to: string;
  /** With open queues in both groups. It is never applied like this: keys would move twice. */
  readonly record: RequestBody<'topicPut'>;
  readonly described: readonly DescribedTopic[];
  readonly workers: readonly string[];
  readonly spread: TopicSpread;
}

/**
 * Plans a move for each job queue that takes jobs only in one broker group. Changes nothing.
 * @param others the broker groups that take queues @throws LedgerError BAD_REQUEST if a limit cannot be divided between two groups
 */
export async function planMoves(
  port: GroupPort,
  from: string,
  others: readonly string[],
  byTopic: ReadonlyMap<string, readonly DescribedTopic[]>,
): Promise<QueueMove[]> {
  const confined = new Map([...byTopic].filter(([topic, described]) => isOnlyOpenIn(newestRecord(topic, described), from)));
  if (confined.size === 0 || others.length === 0) return [];
  const rows = (await jobQueuesAt(port, from, ADMIN_TIMEOUT_MS)).filter(({ topic }) => confined.has(topic));
  const moves = Array.from(
    Map.groupBy(rows, ({ topic }) => topic),
    ([topic, ofTopic]) => {
      const described = confined.get(topic) as readonly DescribedTopic[];
      const to = homeOf(topic, others);
      const queues = Math.max(...newestRecord(topic, described).placement.map((place) => place.queues));
      return { from, to, record: planUpdate(topic, described, { queues }, [to]), described, workers: ofTopic.map(({ group }) => group) };
    },
  );
  const records = moves.map(({ record }) => record);
  const spreads = moves.length === 0 ? [] : await TopicSpread.read(port, records, [from]);
  return moves.map((move, at) => ({ ...move, spread: spreads[at] as TopicSpread }));
}

/** Gives the new broker group the queue's settings and workers. It must have the queues, closed for sends. Safe to repeat. */
export async function prepareMove(port: GroupPort, { to, record: { topic }, workers, spread }: QueueMove): Promise<void> {
  await spread.copyTo([to]);
  for (const group of workers)
    assertEverywhere(await registerWorkers(port, [to], { topic, group, consumeFromWhere: 'first' }, ADMIN_TIMEOUT_MS));
}
