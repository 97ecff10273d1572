import { JobLists } from '../../client/admin/job-lists.ts';
import { JobRemoval } from '../../client/admin/job-removal.ts';
import { JobAdmin } from '../../client/admin/jobs.ts';
import { MAX_CHOSEN_RETRIES } from '../../protocol/operations/jobs.ts';
import type { Actions, Done } from '../api/actions.ts';
import { ACTION_MS } from '../cluster.ts';
import { badRequest, changed, failedGroups } from '../refusal.ts';
import { partsOfKind } from '../search/error-kinds.ts';
import { findJobs, tidied } from '../search/find-jobs.ts';
import type { Sources } from '../sources.ts';

/** One step of a search whose progress the page shows. */
const STEP = { state: 'retrying', enough: 5_000, searchTimeoutMs: 1_000 } as const;

type Answer<A extends keyof Actions> = Promise<Actions[A]['answer']>;

export async function previewRun(
  { cluster }: Sources,
  request: Actions['previewRun']['request'],
): Answer<'previewRun'> {
  const { jobs, next, failed } = await findJobs(cluster, { ...request, cursor: request.cursor ?? null, ...STEP });
  const places = jobs.flatMap(({ brokerName, queueId, offset }) =>
    offset === null ? [] : { brokerName, queueId, offset },
  );
  return { places, next, failed: failedGroups(failed) };
}

export async function runRetries(
  { cluster }: Sources,
  { group, topic, only }: Actions['runRetries']['request'],
): Answer<'runRetries'> {
  if (only !== undefined && only.length > MAX_CHOSEN_RETRIES)
    throw badRequest(`only has ${only.length} jobs; one request runs at most ${MAX_CHOSEN_RETRIES}.`);
  const lists = new JobLists(cluster, ACTION_MS);
  const { started, failed } = await (only === undefined
    ? lists.runRetries(group, topic)
    : lists.runChosenRetries(group, topic, only));
  return { started, failed: failedGroups(failed) };
}

export async function runJob(
  { cluster }: Sources,
  { group, topic, msgId }: Actions['runJob']['request'],
): Promise<Done> {
  if (!(await new JobAdmin(cluster, ACTION_MS).runNow(group, topic, msgId)))
    throw changed('The job no longer waits for its time.');
  return { message: 'The job can run now.' };
}

export async function removeJob(
  { cluster }: Sources,
  { group, topic, msgId }: Actions['removeJob']['request'],
): Promise<Done> {
  if (!(await new JobAdmin(cluster, ACTION_MS).remove(group, topic, msgId)))
    throw changed('The job has ended meanwhile.');
  return { message: `The job is removed: ${group} will not get it.` };
}

export async function endJob(
  { cluster }: Sources,
  { group, topic, msgId }: Actions['endJob']['request'],
): Promise<Done> {
  if (!(await new JobAdmin(cluster, ACTION_MS).remove(group, topic, msgId, { force: true })))
    throw changed('The job has ended meanwhile.');
  return { message: 'The job is removed. Its worker will abort the handler’s signal.' };
}

type Removal = Actions['removeJobs']['request'];

export const previewRemove = (sources: Sources, request: Removal): Answer<'previewRemove'> =>
  removalStep(sources, request, true);
export const removeJobs = (sources: Sources, request: Removal): Answer<'removeJobs'> =>
  removalStep(sources, request, false);

/** It selects the jobs as findJobs() does for the list. */
async function removalStep(
  { cluster }: Sources,
  { group, topic, state, narrowing, places }: Removal,
  dryRun: boolean,
): Answer<'removeJobs'> {
  const { worker, error = '', ...exact } = tidied(narrowing);
  const errorParts = partsOfKind(error);
  const more = { ...(errorParts.length > 0 && { errorParts }), ...(worker !== undefined && { worker }) };
  const { removed, next, failed } = await new JobRemoval(cluster, ACTION_MS, group, topic, {
    state,
    ...exact,
    dryRun,
  }).step(places, more);
  return { removed, next, failed: failedGroups(failed) };
}
