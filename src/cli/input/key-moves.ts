/** A change of a topic's writable queues moves its keys. This names the jobs that it concerns, before it is made. */
import type { GroupPort } from '../../client/admin/every-group.ts';
import { JobLists } from '../../client/admin/job-lists.ts';
import { type JobQueueRow, jobQueuesAt } from '../../client/admin/queue-moves.ts';
import { LedgerError } from '../../protocol/errors.ts';
import { MAX_LISTED_JOBS } from '../../protocol/operations/job-lists.ts';
import type { Place } from '../../protocol/operations/routes.ts';
import type { Context } from '../context.ts';
import { note } from '../output/output.ts';
import { confirm, type YesFlags } from './confirm.ts';

/** A topic whose keys a command is about to move. */
export interface KeyMove {
  readonly topic: string;
  /** Before the change. */
  readonly placement: readonly Place[];
  /** Broker groups begin or cease to take its messages. Otherwise only ordering keys move. */
  readonly changesGroups: boolean;
}

/** `perhaps`: its jobs could not all be read. */
type HasKeys = 'yes' | 'perhaps' | 'no';

const UNFINISHED = ['inProgress', 'retrying', 'waiting', 'delayed'] as const;
/** Of each list. Queues with keys show one in their first jobs, and reading a whole backlog would take minutes. */
const MAX_PAGES = 5;
const TIMEOUT_MS = 5_000;
const CONCURRENT_QUEUES = 16;
const MAX_NAMED = 20;

/** Warns, and asks at a terminal. A script goes on. @throws CommandError if the answer is no */
export async function confirmKeyMoves(context: Context, port: GroupPort, moves: readonly KeyMove[], flags: YesFlags): Promise<void> {
  const found = await queuesWithKeys(port, moves);
  if (found.size === 0) return;
  const named = (wanted: HasKeys): string[] => [...found].flatMap(([{ topic }, hasKeys]) => (hasKeys === wanted ? topic : [])).sort();
  const [sure, unsure] = [named('yes'), named('perhaps')];
  if (sure.length > 0) note(context, `warning: this moves the keys of unfinished jobs in ${listText(sure)}`);
  if (unsure.length > 0) note(context, `warning: this may move the keys of unfinished jobs in ${listText(unsure)}; not all could be read`);
  const twice = [...found.keys()].some(({ changesGroups }) => changesGroups) ? ', and one with the same dedupKey can be stored again' : '';
  note(context, `A later job with the same ordering key can overtake such a job or run beside it${twice}.`);
  note(context, 'To avoid that, stop adding jobs and let the workers finish first.');
  await confirm(context, flags);
}

async function queuesWithKeys(port: GroupPort, moves: readonly KeyMove[]): Promise<Map<KeyMove, HasKeys>> {
  const brokerNames = new Set(moves.flatMap(({ placement }) => placement.map(({ brokerName }) => brokerName)));
  const found = new Map<KeyMove, HasKeys>();
  const lists = Array.from(brokerNames, (brokerName) => jobQueuesAt(port, brokerName, TIMEOUT_MS).catch(orElse([])));
  const rows = Map.groupBy((await Promise.all(lists)).flat() as JobQueueRow[], ({ topic }) => topic);
  const waiting = moves.filter(({ topic }) => rows.has(topic));
  const work = async (): Promise<void> => {
    for (let move = waiting.pop(); move !== undefined; move = waiting.pop()) {
      const places = move.placement.map(({ brokerName }) => brokerName);
      const jobs = new JobLists({ ...port, brokerNames: async () => places }, TIMEOUT_MS);
      for (const group of new Set(rows.get(move.topic)?.map((row) => row.group))) {
        const hasKeys = await searchKeys(jobs, group, move).catch(orElse('perhaps' as const));
        if (hasKeys !== 'no' && found.get(move) !== 'yes') found.set(move, hasKeys);
      }
    }
  };
  await Promise.all(Array.from({ length: CONCURRENT_QUEUES }, work));
  return found;
}

async function searchKeys(lists: JobLists, group: string, { topic, changesGroups }: KeyMove): Promise<HasKeys> {
  let isComplete = true;
  for (const state of UNFINISHED) {
    let cursor: string | null = null;
    for (let pages = 0; pages === 0 || (cursor !== null && pages < MAX_PAGES); pages++) {
      const { jobs, next, failed } = await lists.list(group, topic, { state, limit: MAX_LISTED_JOBS, cursor });
      if (jobs.some(({ orderingKey, dedupKey }) => orderingKey !== undefined || (changesGroups && dedupKey !== undefined))) return 'yes';
      if (failed.length > 0) return 'perhaps';
      cursor = next;
    }
    isComplete &&= cursor === null;
  }
  return isComplete ? 'no' : 'perhaps';
}

/** The change itself reports a broker group that does not answer. */
const orElse =
  <T>(value: T) =>
  (error: unknown): T => {
    if (error instanceof LedgerError) return value;
    throw error;
  };

const listText = (topics: readonly string[]): string =>
  topics.slice(0, MAX_NAMED).join(', ') + (topics.length > MAX_NAMED ? ` and ${topics.length - MAX_NAMED} more job queues` : '');
