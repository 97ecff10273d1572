/** A deduplication key names its newest job, in the client, in the commands and over HTTP. */
import { LedgerError } from '../../protocol/errors.ts';
import { Op } from '../../protocol/operations.ts';
import { deadLetterWithKey, type WantedKey } from './dead-by-key.ts';
import { findDedupKey } from './dedup-keys.ts';
import { lacksTopic } from './every-group.ts';
import type { GroupPort } from './group-port.ts';

/**
 * Finds the newest job with a key. The index of keys knows it until retention deletes it. After that, only a job that
 * still has the key, or a dead letter, is found. Brokers of 0.8.0 also deny the index to a user without `Sub`.
 * @returns its id; null if there is none
 * @throws LedgerError TOPIC_NOT_FOUND; the error of a broker group that does not answer, unless a job has the key
 */
export async function jobWithKey(port: GroupPort, wanted: WantedKey): Promise<string | null> {
  const { topic, group, key } = wanted;
  const holder = (await findDedupKey(port, topic, key, group))?.msgId;
  const brokerNames = await port.brokerNames(topic);

  // The index needs all broker groups, and the job that has the key must stay reachable during an outage of another.
  const isAway = (brokerName: string): boolean => port.core.router.leader(brokerName)?.ready !== true;
  if (holder !== undefined && brokerNames.some(isAway)) return holder;

  const newest = await newestIndexed(port.only(brokerNames), wanted).catch(nullIfDenied);
  return newest?.msgId ?? holder ?? deadLetterWithKey(port, wanted);
}

/**
 * Finds the last job that has taken a key. An ordering key or an earlier placement may have chosen any broker group, so
 * all must answer.
 * @returns null if there is none, or retention may have deleted a newer one @throws LedgerError of any broker group
 */
export async function newestIndexed(
  port: GroupPort,
  { topic, group, key }: WantedKey,
): Promise<{ readonly brokerName: string; readonly msgId: string } | null> {
  const { answers, failed } = await port.all(Op.dedupKeyNewest, { topic, group, key }, { topic });
  const failure = failed.find((each) => !lacksTopic(each));
  if (failure !== undefined) throw failure.error;

  const found = answers.flatMap(({ brokerName, body: { job } }) => (job === undefined ? [] : [{ brokerName, ...job }]));
  const [newest] = found.sort((a, b) => b.storedMs - a.storedMs);
  if (newest === undefined || answers.some(({ body }) => body.deletedUntilMs > newest.hadKeyMs)) return null;
  return { brokerName: newest.brokerName, msgId: newest.msgId };
}

export function nullIfDenied(error: unknown): null {
  if (error instanceof LedgerError && error.code === 'NO_PERMISSION') return null;
  throw error;
}
