import type { Message } from '../../client/types.ts';
import { checkDedupKey, MAX_DEDUP_WINDOW_MS } from '../../protocol/dedup.ts';
import { LedgerError } from '../../protocol/errors.ts';

/**
 * RocketMQ's clients have no fields for deduplication, so they set these user properties. Consumers see them like any
 * other.
 */
const KEY = 'LEDGERMQ_DEDUP_KEY';
const WINDOW = 'LEDGERMQ_DEDUP_WINDOW_MS';
const GROUP = 'LEDGERMQ_DEDUP_UNTIL_FINISHED_BY';

/** @throws LedgerError BAD_REQUEST */
export function dedupOf(
  properties: Readonly<Record<string, string>>,
): Pick<Message, 'dedupKey' | 'dedupWindowMs' | 'dedupUntilFinishedBy'> {
  const { [KEY]: dedupKey, [WINDOW]: text, [GROUP]: group } = properties;
  if (group !== undefined && text === undefined)
    throw new LedgerError('BAD_REQUEST', `the property ${GROUP} needs the property ${WINDOW}`);
  if (dedupKey === undefined) {
    if (text !== undefined) throw new LedgerError('BAD_REQUEST', `the property ${WINDOW} needs the property ${KEY}`);
    return {};
  }
  checkDedupKey(dedupKey, `the property ${KEY}`);
  if (text === undefined) return { dedupKey };
  const dedupWindowMs = /^\d+$/.test(text.trim()) ? Number(text) : 0;
  if (dedupWindowMs >= 1 && dedupWindowMs <= MAX_DEDUP_WINDOW_MS)
    return { dedupKey, dedupWindowMs, ...(group !== undefined && { dedupUntilFinishedBy: group }) };
  const given = JSON.stringify(text.slice(0, 40));
  throw new LedgerError(
    'BAD_REQUEST',
    `the property ${WINDOW} must be a whole number of ms from 1 to ${MAX_DEDUP_WINDOW_MS}, not ${given}`,
  );
}
