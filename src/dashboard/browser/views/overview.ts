import { h, type JSX } from 'preact';
import { counted } from '../../../base/counted.ts';
import type { BrokerGroupSummary, OverviewPage, Problem, Sends } from '../../api/overview.ts';
import { formatAtLeast, formatCount, formatDuration, formatRate, UNKNOWN } from '../../texts/format.ts';
import { ageLabel, groupProblem } from '../../texts/group-problem.ts';
import { countTile, Disk, Head, Link, Name, Panel, Sentence, Status, Tiles } from '../elements.ts';
import { type Column, Table } from '../list.ts';
import { Plot } from '../plot.ts';
import type { ViewProps } from '../view.ts';
import { EvidencePanels } from './evidence.ts';
import { severityOf } from './queues.ts';

const BROKER_GROUPS: readonly Column<BrokerGroupSummary>[] = [
  {
    id: 'brokerName',
    title: 'Broker group',
    cell: ({ brokerName }) =>
      h(Link, { path: ['brokers'], query: { filter: brokerName } }, h(Name, { text: brokerName })),
  },
  {
    id: 'leader',
    title: 'Leader',
    cell: ({ brokerName, leader, isLeaderUnknown }) => {
      if (leader !== null) return h(Name, { text: `${brokerName}-${leader}` });
      return isLeaderUnknown
        ? h(Status, { severity: 'warning' }, 'cannot verify')
        : h(Status, { severity: 'bad' }, 'none');
    },
  },
  {
    id: 'voters',
    title: 'Voters that answer',
    cell: ({ votersUp, voters }) => {
      if (votersUp === 0) return h(Status, { severity: 'bad' }, 'none');
      const text = `${votersUp} of ${voters}`;
      return votersUp === voters ? text : h(Status, { severity: votersUp * 2 > voters ? 'warning' : 'bad' }, text);
    },
  },
  {
    id: 'diskUsed',
    title: 'Fullest disk',
    isNumber: true,
    cell: (row) => h(Disk, row),
    hasValue: ({ diskUsed }) => diskUsed !== null,
  },
  {
    id: 'archiveLagMs',
    title: 'Age of the archive',
    isNumber: true,
    cell: ({ archiveLagMs }) => formatDuration(archiveLagMs ?? null),
    hasValue: ({ archiveLagMs }) => archiveLagMs !== undefined,
  },
  {
    id: 'sends',
    title: 'Send requests in 5 min',
    isNumber: true,
    cell: ({ sends }) => formatCount(sends?.count ?? null),
    hasValue: hasSends,
  },
  {
    id: 'p99Ms',
    title: '99% answered in',
    isNumber: true,
    cell: ({ sends }) => latencyText(sends),
    hasValue: hasSends,
  },
  { id: 'refused', title: 'Of these refused', cell: ({ sends }) => refusedText(sends), hasValue: hasSends },
];

function hasSends({ sends }: BrokerGroupSummary): boolean {
  return sends !== null;
}

function latencyText(sends: Sends | null): string {
  if (sends === null || sends.count === 0) return UNKNOWN;
  return sends.p99Ms === null ? 'more than 10 s' : `${formatCount(sends.p99Ms)} ms`;
}

function refusedText(sends: Sends | null): string {
  return sends === null
    ? UNKNOWN
    : sends.refused.map(({ code, count }) => `${formatCount(count)} ${code}`).join(', ') || 'none';
}

/** A shorter lower bound only says when the page was opened, and would make an old problem look new. */
const MIN_BOUND_MS = 60_000;

const isOfGroup = ({ kind }: Pick<Problem, 'kind'>): boolean => kind === 'noMembers' || kind === 'consumerLag';

function ageText(problem: Problem): string {
  const { forMs, mayBeOlder } = problem;
  if (forMs === null || forMs < (mayBeOlder ? MIN_BOUND_MS : 1_000)) return '';
  if (isOfGroup(problem)) return `${ageLabel(problem)} ${formatDuration(forMs)}`;
  return `for ${mayBeOlder ? 'at least ' : ''}${formatDuration(forMs)}`;
}

/** One list. It also has the groups that have not been behind for long enough to raise an alert. */
function problemsOf({ problems, toWatch }: OverviewPage): Problem[] {
  const ofGroups = toWatch.map((row) => ({
    ...groupProblem(row, row.cause),
    ...(row.trouble && { severity: severityOf(row.trouble) }),
  }));
  const others = problems.filter(
    (problem) => !ofGroups.some(({ kind, object }) => kind === problem.kind && object === problem.object),
  );
  return [
    ...others.filter(({ severity }) => severity === 'bad'),
    ...ofGroups,
    ...others.filter(({ severity }) => severity !== 'bad'),
  ];
}

/** Says first what is wrong. */
export function OverviewView({ answer }: ViewProps<'overview'>): JSX.Element {
  const problems = problemsOf(answer);
  const { user, watched, unlisted = 0, brokerGroups, topics, groups, lag, deadLetters, messagesPerS, traffic } = answer;
  const scope = user === null ? [] : [`among the topics and groups on which user ${user} has a permission`];
  const checked = [...answer.checked, ...scope];
  const isPartial = answer.failed.length > 0;
  return h(
    'div',
    { class: 'stack' },
    h(Head, { title: 'Overview' }),
    problems.length > 0
      ? h(Problems, { problems, watched, unlisted })
      : h(Healthy, { checked, isFilling: answer.isFilling }),
    h(Notes, { advice: answer.advice ?? [] }),
    h(Tiles, {
      tiles: [
        ['Incoming', formatRate(isPartial ? null : messagesPerS), 'messages/s'],
        countTile('Not consumed yet', lag, 'message', isPartial),
        ['Dead letters', h(Link, { path: ['dead-letters'] }, formatAtLeast(deadLetters, isPartial))],
        ['Consumer groups', h(Link, { path: ['groups'] }, formatAtLeast(groups, isPartial))],
        ['Topics', h(Link, { path: ['topics'] }, formatAtLeast(topics, isPartial))],
      ],
    }),
    h(EvidencePanels, answer),
    h(Plot, { title: 'Messages per second', plot: traffic, format: formatRate }),
    h(
      'section',
      { class: 'panel', 'aria-label': 'Broker groups' },
      h(Table<BrokerGroupSummary>, {
        caption: 'Broker groups',
        columns: BROKER_GROUPS,
        rows: brokerGroups,
        keyOf: ({ brokerName }) => brokerName,
      }),
    ),
  );
}

interface ProblemsProps {
  readonly problems: readonly Problem[];
  /** Number of consumer groups that are behind or fail, listed or not. */
  readonly watched: number;
  /** Number of other problems that are not listed. */
  readonly unlisted: number;
}

function Problems({ problems, watched, unlisted }: ProblemsProps): JSX.Element {
  const more = unlisted + watched - problems.filter(isOfGroup).length;
  return h(
    Panel,
    { title: counted(problems.length, 'problem') },
    h(
      'ul',
      { class: 'problems' },
      problems.map((problem) =>
        h(
          'li',
          { key: `${problem.kind} ${problem.object}` },
          h(Status, { severity: problem.severity }, problem.title),
          h('span', { class: 'object' }, h(ProblemObject, { problem })),
          h('span', { class: 'secondary remedy' }, h(Sentence, { text: problem.remedy })),
          h('span', { class: 'secondary since' }, ageText(problem)),
        ),
      ),
    ),
    more > 0 &&
      h(
        'div',
        { class: 'more' },
        `${formatCount(more)} more:`,
        h(Link, { path: ['jobs'] }, 'All job queues'),
        h(Link, { path: ['groups'] }, 'All groups'),
        unlisted > 0 && h(Link, { path: ['topics'] }, 'All topics'),
      ),
  );
}

const PATHS = { queue: 'jobs', group: 'groups', topic: 'topics', deadLetters: 'dead-letters' } as const;

function ProblemObject({ problem: { link, object } }: { readonly problem: Problem }): JSX.Element {
  const name = h(Name, { text: object });
  if (link === null) return name;
  return link.page === 'brokers' || link.page === 'schedules'
    ? h(Link, { path: [link.page], query: { filter: link.name } }, name)
    : h(Link, { path: [PATHS[link.page], link.name] }, name);
}

function Notes({ advice }: { readonly advice: readonly string[] }): JSX.Element | null {
  if (advice.length === 0) return null;
  const notes = advice.map((text) => h('li', { key: text }, h(Sentence, { text })));
  return h(Panel, { title: 'Notes' }, h('ul', { class: 'notes secondary' }, notes));
}

function Healthy({
  checked,
  isFilling,
}: {
  readonly checked: readonly string[];
  readonly isFilling: boolean;
}): JSX.Element {
  return h(
    'section',
    { class: 'panel healthy', 'aria-label': 'Problems' },
    h(
      'div',
      { class: 'title' },
      h('h2', null, isFilling ? 'Checking the consumer groups…' : h(Status, { severity: 'good' }, 'No problems found')),
    ),
    h(
      'ul',
      { class: 'secondary' },
      checked.map((text) => h('li', { key: text }, text)),
    ),
  );
}
