/* Keeps bystanders from the offsets of a job queue, which are the only record of the jobs that have finished. */

import { LedgerError } from '../../protocol/errors.ts';
import { Op } from '../../protocol/operations.ts';
import type { GroupPort } from './group-port.ts';
import { jobQueuesAt } from './topics/queue-moves.ts';

/**
 * Whether a group reads a topic with workers, also if none runs now.
 * @throws LedgerError if no broker group of the topic answers
 */
export async function isGroupOfWorkers(port: GroupPort, group: string, topic: string): Promise<boolean> {
  const { answers } = await port.all(Op.jobQueueList, { from: group }, { topic, needs: 'one' });
  return answers.some(({ body }) => body.queues.some((row) => row.group === group && row.topic === topic));
}

/**
 * A job queue's own group has the name of the topic, or is the topic's only group of workers. The next add() or work()
 * would register it again, at the first stored job.
 * @param topics those in which the group would lose its offsets
 * @throws LedgerError BAD_REQUEST if the group is the own group of one of them
 */
export async function refuseOwnGroup(port: GroupPort, group: string, topics: readonly string[]): Promise<void> {
  const { answers } = await port.each((brokerName) => jobQueuesAt(port, brokerName), { needs: 'all' });
  const rows = answers.flatMap(({ body }) => body);
  const isShared = (topic: string): boolean => rows.some((row) => row.topic === topic && row.group !== group);
  const own = rows
    .filter((row) => row.group === group && topics.includes(row.topic))
    .find(({ topic }) => topic === group || !isShared(topic));
  if (own === undefined) return;

  const cause = `consumer group ${group} records which jobs of ${own.topic} have finished, so its next worker could run all stored jobs again`;
  const remedy =
    'to empty the queue, remove its jobs instead, and to end it, delete its topic first. If no worker of the group will start again, add the option force (--force in commands)';
  throw new LedgerError('BAD_REQUEST', `${cause}: ${remedy}`);
}
