import { askAll, type FailedGroup } from '../../client/admin/every-group.ts';
import { errorCodeOf, LedgerError } from '../../protocol/errors.ts';
import { MAX_SENT_BACK } from '../../protocol/operations/retries.ts';
import { Op } from '../../protocol/operations.ts';
import type { Actions, DeadLetterChoice, RemovalPlaces, RemovalResult } from '../api/actions.ts';
import { ACTION_MS, ANSWER_MS, type Cluster } from '../cluster.ts';
import { badRequest, failedGroups } from '../refusal.ts';
import { findDeadLetters } from '../search/find-dead-letters.ts';
import type { Sources } from '../sources.ts';

type Request = Actions['removeDead']['request'];

const PAGE_LETTERS = 256;
/** The letters of one step fit into one request. */
const STEP = {
  pageSize: PAGE_LETTERS,
  enough: MAX_SENT_BACK - PAGE_LETTERS + 1,
  searchTimeoutMs: 1_000,
  timeoutMs: ANSWER_MS,
} as const;

export const previewRemoveDead = (sources: Sources, request: Request): Promise<RemovalResult> =>
  removalStep(sources, request, true);
export const removeDead = (sources: Sources, request: Request): Promise<RemovalResult> =>
  removalStep(sources, request, false);

async function removalStep(sources: Sources, request: Request, isPreview: boolean): Promise<RemovalResult> {
  const { letters, next, failed } = await chosenBy(sources, request);
  const dead = letters.filter(({ replays }) => replays === 0);
  const step = { replayed: letters.length - dead.length, next };
  if (isPreview) return { ...step, removed: dead.length, failed };
  const byGroup = Map.groupBy(dead, ({ brokerName }) => brokerName);
  let removed = 0;
  const asked = await askAll([...byGroup.keys()], async (brokerName) => {
    const errors = await remove(sources.cluster, request.group, brokerName, byGroup.get(brokerName) ?? []);
    removed += errors.filter((error) => error === 0).length;
    const refusal = errors.find((error) => error !== 0 && errorCodeOf(error) !== 'MESSAGE_NOT_FOUND');
    const remedy = `\`ledgermq dlq purge ${request.group}\` deletes all of them`;
    if (refusal !== undefined)
      throw new LedgerError(errorCodeOf(refusal), `it cannot mark more dead letters as removed: ${remedy}`);
  });
  sources.lists.groups.forget();
  return { ...step, removed, failed: [...failed, ...failedGroups(asked.failed)], next: without(next, asked.failed) };
}

async function remove(
  cluster: Cluster,
  group: string,
  brokerName: string,
  letters: readonly DeadLetterChoice[],
): Promise<readonly number[]> {
  const offsets = letters.map(({ offset }) => offset);
  return (await cluster.askLeader(brokerName, Op.deadLetterRemove, { group, offsets }, ACTION_MS)).body.errors;
}

/** The search is that of the list. @throws Refusal BAD_REQUEST */
async function chosenBy(
  sources: Sources,
  { group, letters, filter, places = [] }: Request,
): Promise<Pick<RemovalResult, 'next' | 'failed'> & { readonly letters: readonly DeadLetterChoice[] }> {
  if (letters !== undefined && letters.length <= MAX_SENT_BACK) return { letters, next: [], failed: [] };
  if (letters !== undefined || filter === undefined)
    throw badRequest(`letters: choose at most ${MAX_SENT_BACK}, or give a filter`);
  const before = places.map(({ brokerName, after: [offset = 0] }) => ({ brokerName, offset }));
  const found = await findDeadLetters(sources, group, filter, { ...STEP, before });
  const next = (found.next ?? []).map(({ brokerName, offset }) => ({ brokerName, after: [offset] }));
  return { letters: found.letters, next: without(next, found.failed), failed: failedGroups(found.failed) };
}

/** Further steps leave out the broker groups that have failed. Without a place, such a group would begin again. */
function without(next: RemovalPlaces, failed: readonly FailedGroup[]): RemovalPlaces {
  const ended = failed.map(({ brokerName }) => ({ brokerName, after: [0] }));
  return next.length === 0
    ? next
    : [...next.filter((place) => !ended.some(({ brokerName }) => brokerName === place.brokerName)), ...ended];
}
