import { removalOf } from '../../client/admin/dead-letters.ts';
import { errorCodeOf, LedgerError } from '../../protocol/errors.ts';
import { MAX_SENT_BACK } from '../../protocol/operations/retries.ts';
import { Op } from '../../protocol/operations.ts';
import type { Actions, RemovalResult } from '../api/actions.ts';
import { ANSWER_MS, actionPort } from '../cluster.ts';
import { badRequest, failedGroups } from '../refusal.ts';
import { findDeadLetters } from '../search/find-dead-letters.ts';
import type { Sources } from '../sources.ts';
import { checkCounted } from './whole-count.ts';

/** One step of a search whose progress the page shows. */
const STEP = { pageSize: 256, enough: 768, searchTimeoutMs: 1_000, timeoutMs: ANSWER_MS } as const;

export async function previewRemoveDead(
  sources: Sources,
  { group, filter, cursor }: Actions['previewRemoveDead']['request'],
): Promise<Actions['previewRemoveDead']['answer']> {
  const found = await findDeadLetters(sources, group, filter, { ...STEP, cursor: cursor ?? null });
  checkCounted(found.failed);
  const letters = found.letters.map(({ brokerName, offset, replays }) => ({ brokerName, offset, replays }));
  return { letters, next: found.next };
}

export async function removeDead(
  { cluster, lists }: Sources,
  { group, letters }: Actions['removeDead']['request'],
): Promise<RemovalResult> {
  if (letters.length > MAX_SENT_BACK)
    throw badRequest(`letters: choose at most ${MAX_SENT_BACK}, not ${letters.length}`);
  const byGroup = Map.groupBy(letters, ({ brokerName }) => brokerName);
  let removed = 0;

  const port = actionPort(cluster);
  const { failed } = await port.only(byGroup.keys()).each(async (brokerName) => {
    const request = removalOf(group, byGroup.get(brokerName) ?? []);
    const { errors } = await port.ask(brokerName, Op.deadLetterRemove, request);
    removed += errors.filter((error) => error === 0).length;
    const refusal = errors.find((error) => error !== 0 && errorCodeOf(error) !== 'MESSAGE_NOT_FOUND');
    const remedy = `\`ledgermq dlq purge ${group}\` deletes all of them`;
    if (refusal !== undefined)
      throw new LedgerError(errorCodeOf(refusal), `it cannot mark more dead letters as removed: ${remedy}`);
  });

  lists.groups.forget();
  return { removed, ...(failed.length > 0 && { isLowerBound: true }), failed: failedGroups(failed) };
}
