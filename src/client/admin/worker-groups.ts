/* Keeps bystanders from the offsets of a job queue, which are the only record of the jobs that have finished. */

import { LedgerError } from '../../protocol/errors.ts';
import { Op } from '../../protocol/operations.ts';
import type { GroupPort } from './group-port.ts';

/**
 * Whether a group reads a topic with workers, also if none runs now.
 * @throws LedgerError if no broker group of the topic answers
 */
export async function isGroupOfWorkers(port: GroupPort, group: string, topic: string): Promise<boolean> {
  const { answers } = await port.all(Op.jobQueueList, { from: group }, { topic, needs: 'one' });
  return answers.some(({ body }) => body.queues.some((row) => row.group === group && row.topic === topic));
}

/**
 * The next add() or work() registers a queue's own group again, at the first stored job.
 * @throws LedgerError BAD_REQUEST if the group is that of the job queue with its name
 */
export async function refuseOwnGroup(port: GroupPort, group: string): Promise<void> {
  if (!(await isGroupOfWorkers(port, group, group))) return;

  const cause = `consumer group ${group} records which jobs of the queue ${group} have finished, so the next worker would run all stored jobs again`;
  const remedy =
    'to retire the queue, delete its topic first; to empty it, remove its jobs; to go on all the same, add the option force (--force in commands)';
  throw new LedgerError('BAD_REQUEST', `${cause}: ${remedy}`);
}
