import { ACTION_SHAPES } from '../actions/action-shapes.ts';
import { cancelDelayed, transferLeadership } from '../actions/cluster.ts';
import { previewReplay, replay } from '../actions/dead-letters.ts';
import {
  limitGroup,
  pauseGroup,
  resumeGroup,
  setFairness,
  setGroupSettings,
  setKeyControls,
} from '../actions/group-controls.ts';
import {
  endJob,
  endJobs,
  previewEnd,
  previewRemove,
  previewRun,
  removeJob,
  removeJobs,
  rerunJob,
  runJob,
  runRetries,
} from '../actions/jobs.ts';
import { reset } from '../actions/offsets.ts';
import { previewRemoveDead, removeDead } from '../actions/remove-dead-letters.ts';
import { previewReset, previewRestore } from '../actions/reset-preview.ts';
import { changeSchedule } from '../actions/schedules.ts';
import { previewSkip, skipMessage } from '../actions/skip-message.ts';
import { addQueues, createTopic, deleteTopic, previewDeleteTopic, sendMessage } from '../actions/topics.ts';
import type { ActionName, Actions } from '../api/actions.ts';
import type { PageName, Pages } from '../api/pages.ts';
import { badRequest, Refusal, withoutMessages } from '../refusal.ts';
import type { Query } from '../rows.ts';
import { isAnyId } from '../search/find-message.ts';
import type { Sources } from '../sources.ts';
import { brokersPage } from './brokers.ts';
import { deadLetterPage, deadLettersPage } from './dead-letters.ts';
import { eventsPage } from './events.ts';
import { groupPage, groupsPage } from './groups.ts';
import { failuresPage, jobsPage } from './jobs.ts';
import { messagePage, messagesPage } from './messages.ts';
import { overviewPage } from './overview.ts';
import { partsPage } from './parts.ts';
import { queuesPage } from './queues.ts';
import { schedulesPage } from './schedules.ts';
import { searchPage } from './search.ts';
import { timesPage } from './times.ts';
import { topicPage, topicsPage } from './topics.ts';

const PAGES: { readonly [P in PageName]: (sources: Sources, query: Query) => Promise<Pages[P]> } = {
  overview: overviewPage,
  queues: queuesPage,
  groups: groupsPage,
  group: groupPage,
  jobs: jobsPage,
  failures: failuresPage,
  times: timesPage,
  events: eventsPage,
  parts: partsPage,
  topics: topicsPage,
  topic: topicPage,
  schedules: schedulesPage,
  messages: messagesPage,
  message: messagePage,
  deadLetters: deadLettersPage,
  deadLetter: deadLetterPage,
  brokers: brokersPage,
  search: searchPage,
};

export const PAGE_NAMES = Object.keys(PAGES) as readonly PageName[];

const ACTIONS: {
  readonly [A in ActionName]: (sources: Sources, request: Actions[A]['request']) => Promise<Actions[A]['answer']>;
} = {
  previewReset,
  previewRestore,
  reset,
  previewSkip,
  skipMessage,
  previewReplay,
  replay,
  previewRun,
  runJob,
  rerunJob,
  runRetries,
  removeJob,
  endJob,
  previewRemove,
  removeJobs,
  previewEnd,
  endJobs,
  previewRemoveDead,
  removeDead,
  setGroupSettings,
  pauseGroup,
  resumeGroup,
  limitGroup,
  setFairness,
  setKeyControls,
  changeSchedule,
  cancelDelayed,
  transferLeadership,
  createTopic,
  addQueues,
  sendMessage,
  previewDeleteTopic,
  deleteTopic,
};

/** @throws Refusal NOT_FOUND, BAD_REQUEST, READ_ONLY; LedgerError */
export async function answerPage(sources: Sources, name: string, query: Query): Promise<Pages[PageName]> {
  if (!Object.hasOwn(PAGES, name)) throw new Refusal(404, 'NOT_FOUND', `There is no page ${JSON.stringify(name)}.`);
  if (sources.viewer.isReadOnly && showsMessages(name as PageName, query)) throw withoutMessages();
  return PAGES[name as PageName](sources, query);
}

/**
 * Whether an answer has keys, bodies or errors. A search by id has none, because it shows a read-only viewer only the
 * place of the message.
 */
function showsMessages(name: PageName, query: Query): boolean {
  if (name === 'messages') {
    if (query.text('id') !== null) return false;

    const key = query.text('key');
    const isSearch = (key ?? query.text('topic')) !== null;
    return isSearch && !isAnyId(key ?? '');
  }

  if (name === 'deadLetters') return query.text('group') !== null;
  return ['failures', 'parts', 'message', 'deadLetter'].includes(name);
}

/**
 * @param given the parsed body of the request
 * @throws Refusal BAD_REQUEST, CHANGED, READ_ONLY; LedgerError
 */
export async function answerAction(sources: Sources, given: unknown): Promise<Actions[ActionName]['answer']> {
  const body = typeof given === 'object' && given !== null ? given : {};
  const { act, requestId, ...fields } = body as Readonly<Record<string, unknown>>;

  if (sources.viewer.isReadOnly) throw new Refusal(403, 'READ_ONLY', 'Without a login, this port changes nothing.');
  if (typeof act !== 'string' || !Object.hasOwn(ACTIONS, act)) {
    throw badRequest(`act: use one of ${Object.keys(ACTIONS).join(', ')}`);
  }

  const run = () => runAction(sources, act as ActionName, fields);
  // A preview changes nothing, and its answer may have thousands of rows.
  if (act.startsWith('preview')) return run();

  try {
    return await (requestId === undefined ? run() : sources.recentActions.once(body, run));
  } finally {
    // The diagnosis may quote the error of a job that the action has removed.
    sources.lists.diagnosis.forget();
  }
}

function runAction<A extends ActionName>(sources: Sources, act: A, fields: object): Promise<Actions[A]['answer']> {
  return ACTIONS[act](sources, ACTION_SHAPES[act].read(fields));
}
