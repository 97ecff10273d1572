/** The pages, downloads and actions of the dashboard, and the metrics on the same port. */
import { ACTION_NAMES } from '../../../../src/dashboard/actions/action-shapes.ts';
import { PAGE_NAMES } from '../../../../src/dashboard/answers/dispatch.ts';
import { LISTED_STATES } from '../../../../src/protocol/operations/job-lists.ts';
import { PASSWORD, SALES } from '../company.ts';
import { SCHEDULE } from '../payroll.ts';
import { type Channel, changes, reads } from '../sweep.ts';
import type { Target } from '../targets.ts';

const DOWNLOADS = ['body', 'export'];

const nothing = () => ({});
const topic = (t: Target) => ({ topic: t.topic });
const group = (t: Target) => ({ group: t.group });
const both = (t: Target) => ({ ...topic(t), ...group(t) });
const id = (t: Target) => ({ id: t.id });
const spot = (t: Target) => ({ ...topic(t), brokerName: t.brokerName, queueId: t.queueId, offset: t.offset });
const job = (t: Target) => ({ ...both(t), msgId: t.id });
const letters = (t: Target) => ({ ...group(t), letters: [{ brokerName: 'a', offset: 0, replays: 0 }] });
const inState = (states: readonly string[], more = {}) =>
  states.map((state) => (t: Target) => ({ ...both(t), state, ...more }));
const REMOVABLE = ['waiting', 'retrying', 'delayed'];

const PAGES = {
  metrics: reads(nothing),
  overview: reads(nothing),
  queues: reads(nothing),
  groups: reads(nothing),
  topics: reads(() => ({ system: 'true' })),
  schedules: reads(nothing),
  brokers: reads(nothing),
  group: reads(group),
  topic: reads(topic),
  jobs: reads(topic, ...inState([...LISTED_STATES, 'finished'])),
  failures: reads(...inState(['retrying', 'deadLetter'])),
  times: reads(both),
  events: reads(both),
  parts: reads((t) => ({ ...id(t), group: t.group })),
  messages: reads(
    id,
    topic,
    (t) => ({ key: t.key }),
    (t) => ({ ...topic(t), key: t.key }),
  ),
  message: reads(id, spot),
  body: reads(id, spot),
  deadLetters: reads(nothing, group),
  deadLetter: reads((t) => ({ ...group(t), brokerName: 'a', offset: 0 })),
  export: reads(group),
  search: reads((t) => ({ text: t.id })),
};

const ACTIONS = {
  previewReset: reads((t) => ({ ...both(t), to: 'first' })),
  previewRestore: reads((t) => ({ ...both(t), queues: [{ brokerName: t.brokerName, queueId: t.queueId, to: 0 }] })),
  previewSkip: reads((t) => ({ ...group(t), ...spot(t) })),
  previewReplay: reads(group, letters),
  previewRun: reads((t) => ({ ...both(t), narrowing: {} })),
  previewRemove: reads(...inState(REMOVABLE, { narrowing: {} })),
  previewEnd: reads((t) => ({ ...both(t), narrowing: { key: t.key } })),
  previewRemoveDead: reads((t) => ({ ...group(t), filter: {} })),
  previewDeleteTopic: reads(topic),

  reset: changes((t) => ({ ...group(t), topic: t.group, queues: [{ brokerName: 'a', queueId: 0, from: 6, to: 9 }] })),
  skipMessage: changes((t) => ({ ...group(t), ...spot(t) })),
  replay: changes(letters, (t) => ({ ...letters(t), changes: { topic: SALES } })),
  runJob: changes(job),
  rerunJob: changes(job),
  runRetries: changes(both),
  removeJob: changes(job),
  endJob: changes(job),
  removeJobs: changes(...inState(REMOVABLE, { jobs: [{ brokerName: 'a', place: [0, 1, 0, 0] }] })),
  endJobs: changes((t) => ({ ...both(t), narrowing: { key: t.key } })),
  removeDead: changes(letters),
  setGroupSettings: changes((t) => ({ ...group(t), settings: { maxAttempts: 1 } })),
  pauseGroup: changes(group),
  resumeGroup: changes(group),
  limitGroup: changes((t) => ({ ...both(t), limit: { concurrency: 100 } })),
  setKeyControls: changes((t) => ({ ...both(t), orderingKey: 'k', isPaused: true })),
  setFairness: changes((t) => ({ ...both(t), fairness: true })),
  changeSchedule: changes(
    ...['run', 'remove'].map((change) => (t: Target) => ({ ...topic(t), name: SCHEDULE, change })),
  ),
  cancelDelayed: changes((t) => ({ ...topic(t), msgId: t.id })),
  transferLeadership: 'needs Update on the cluster',
  createTopic: changes(topic),
  addQueues: changes((t) => ({ ...topic(t), queues: 4 })),
  sendMessage: changes((t) => ({ ...topic(t), body: 'text' })),
  deleteTopic: changes((t) => ({ ...topic(t), typed: t.topic, readers: [], stamp: '' })),
};

export const dashboard: Channel = {
  requestNames: ['metrics', ...PAGE_NAMES, ...DOWNLOADS, ...ACTION_NAMES],
  probes: { ...PAGES, ...ACTIONS },
  revealing: [
    'group',
    'topic',
    'jobs',
    'failures',
    'times',
    'events',
    'messages',
    'message',
    'body',
    'deadLetters',
    'deadLetter',
    'export',
  ],

  async connect(company, user) {
    const root = `http://127.0.0.1:${company.port + 2}`;
    const post = (path: string, body: object, cookie = ''): Promise<Response> =>
      fetch(`${root}/ui/api/${path}`, {
        method: 'POST',
        headers: { 'content-type': 'application/json', cookie },
        body: JSON.stringify(body),
      });
    const cookie = (await post('login', { user, password: PASSWORD })).headers
      .get('set-cookie')
      ?.split(';')[0] as string;

    const ask = async (name: string, request: object): Promise<string> => {
      const path =
        name === 'metrics' ? name : `ui/api/${name}?${new URLSearchParams(request as Record<string, string>)}`;
      const answer = await (name in PAGES
        ? fetch(`${root}/${path}`, { headers: { cookie } })
        : post('act', { act: name, ...request }, cookie));
      return answer.text();
    };
    return { ask, close: async () => '' };
  },
};
