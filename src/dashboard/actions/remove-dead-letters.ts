import { removalOf } from '../../client/admin/dead-letters.ts';
import { errorCodeOf, LedgerError } from '../../protocol/errors.ts';
import { MAX_SENT_BACK } from '../../protocol/operations/retries.ts';
import { Op } from '../../protocol/operations.ts';
import type { Actions, DeadLetterChoice, RemovalResult } from '../api/actions.ts';
import { actionPort } from '../cluster.ts';
import { badRequest, failedGroups } from '../refusal.ts';
import { visitOldestLetters } from '../search/find-dead-letters.ts';
import type { Sources } from '../sources.ts';

export async function previewRemoveDead(
  sources: Sources,
  search: Actions['previewRemoveDead']['request'],
): Promise<Actions['previewRemoveDead']['answer']> {
  const letters: DeadLetterChoice[] = [];
  const next = await visitOldestLetters(sources, search, ({ brokerName, offset, replays }) =>
    letters.push({ brokerName, offset, replays }),
  );
  return { letters, next };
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
