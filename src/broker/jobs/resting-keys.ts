import { LedgerError } from '../../protocol/errors.ts';
import type { QueueState } from '../admin/topics/state/topics.ts';
import type { BrokerContext } from '../context.ts';
import type { Reader } from '../streams/pull/reader.ts';
import { NO_KEY } from './pop/by-key/key.ts';
import { keyHashesOf, readForKeys } from './pop/by-key/key-hashes.ts';
import { OwnKeys } from './pop/by-key/own-keys.ts';
import { Phase } from './pop/state/checkpoints.ts';

const PER_READ = 1_024;

/**
 * Returns the offsets of the jobs that make the ordering key of a job *rest*. In a fair group, a handler's backOff()
 * returns its job for a time, and no job of that key starts meanwhile. `runNow()` has to end the rest, so `service.ts`
 * makes these jobs due. There can be several, and the key rests until the last one is due.
 *
 * The keys are read from the log, because a new leader has no index of keys before the group's next pop.
 * @throws LedgerError NOT_READY, and the errors of reads
 */
export async function restingWith(
  context: BrokerContext,
  reader: Reader,
  group: string,
  queue: QueueState,
  offset: number,
): Promise<number[]> {
  const { replica, scheduler, state } = context;
  const limit = state.controls.keyLimit(group, queue.topic);
  if (limit === undefined) return [];
  const resting = new Set<number>();
  for (const checkpoint of state.pop.queue(group, queue.topic.id, queue.queueId)?.visibleAfter(replica.logTimeMs()) ??
    [])
    if (checkpoint.delivery.phase === Phase.resting) resting.add(checkpoint.firstLeft());
  if (resting.size === 0) return [];
  const hashes = new Map<number, number>();
  let unread = [...Float64Array.from(new Set(resting).add(offset)).sort()].filter((each) => each >= queue.minOffset);
  while (unread[0] !== undefined) {
    const read = await readForKeys(reader, queue, unread.slice(0, PER_READ));
    if (read === null || read.nextOffset <= unread[0])
      throw new LedgerError('NOT_READY', 'the keys of the jobs cannot be read yet; try again');
    const hashOf = keyHashesOf(read, OwnKeys.of(limit));
    for (const each of unread.slice(0, PER_READ)) if (each < read.nextOffset) hashes.set(each, hashOf(each));
    unread = unread.filter((each) => !hashes.has(each));
    if (scheduler.shouldYield()) await scheduler.pause('request');
  }
  const hash = hashes.get(offset) ?? NO_KEY;
  return hash === NO_KEY ? [] : [...resting].filter((each) => hashes.get(each) === hash);
}
