import { h, type JSX } from 'preact';
import { counted } from '../../../base/counted.ts';
import type { MessagePlace } from '../../api/actions.ts';
import type { GroupMember, GroupPage, GroupQueueRow } from '../../api/groups.ts';
import { formatCount, formatDuration, shellWord, UNKNOWN } from '../../texts/format.ts';
import { ResetDialog } from '../actions/reset.ts';
import { SkipOneButton } from '../actions/skip-one.ts';
import { addressOf } from '../address.ts';
import { Empty, Folded, Head, Link, Name, NameLink, Panel, Sentence, Status } from '../elements.ts';
import { type Column, Filter, List, Table, useIsNarrow } from '../list.ts';
import { ActionButton, type ViewProps } from '../view.ts';
import { BlockedKeys } from './blocked-keys.ts';
import { BrokerPlaces } from './broker-places.ts';
import { BusiestKeys } from './busiest-keys.ts';
import { EvidencePanels } from './evidence.ts';
import { Controls, PauseButton, RemedyButton } from './group-controls.ts';
import { PacePlots } from './group-pace.ts';
import { PopConsumers } from './group-pops.ts';
import { QueueTiles, StreamTiles } from './group-tiles.ts';
import { LatestEvents } from './job-events.ts';
import { Times } from './job-times.ts';
import { Jobs, shownTopic, TopicChoice } from './jobs.ts';
import { Health, severityOf } from './queues.ts';

function ownerCell({ owner, lag }: GroupQueueRow): JSX.Element | string {
  if (owner !== null) return h(Name, { text: owner });
  return lag > 0 ? h(Status, { severity: 'warning' }, 'none') : UNKNOWN;
}

const QUEUES: readonly Column<GroupQueueRow>[] = [
  { id: 'topic', title: 'Topic', cell: ({ topic }) => h(NameLink, { page: 'topics', name: topic }) },
  { id: 'queueId', title: 'Queue', cell: (row) => h(QueueLink, row) },
  { id: 'lag', title: 'Lag', isNumber: true, cell: ({ lag }) => formatCount(lag) },
  { id: 'oldestMs', title: 'Oldest message', isNumber: true, cell: (row) => (row.lag === 0 ? '' : h(OldestLink, row)) },
  {
    id: 'committed',
    title: 'Committed',
    isMinor: true,
    isNumber: true,
    cell: ({ committed }) => formatCount(committed),
  },
  { id: 'end', title: 'End', isMinor: true, isNumber: true, cell: ({ end }) => formatCount(end) },
  { id: 'owner', title: 'Owner', cell: ownerCell },
  {
    id: 'address',
    title: 'Address',
    isMinor: true,
    cell: ({ address }) => (address === null ? UNKNOWN : h(Name, { text: address })),
  },
];

/** Pop consumers own no queues. */
const POPPED_QUEUES = QUEUES.filter(({ id }) => id !== 'owner' && id !== 'address');
const JOB_TITLES: Readonly<Record<string, string>> = { lag: 'Unfinished', oldestMs: 'Oldest job' };
const JOB_QUEUES = POPPED_QUEUES.map((column) => ({ ...column, title: JOB_TITLES[column.id] ?? column.title }));

/**
 * RocketMQ's classic consumers share out the queues themselves. The broker knows only those that an orderly consumer
 * has locked.
 */
const LOCKED_QUEUES: readonly Column<GroupQueueRow>[] = [
  ...POPPED_QUEUES,
  { id: 'owner', title: 'Locked by', cell: ({ owner }) => (owner === null ? UNKNOWN : h(Name, { text: owner })) },
];

const MEMBERS: readonly Column<GroupMember>[] = [
  { id: 'member', title: 'Member', cell: ({ member }) => h(Name, { text: member }) },
  { id: 'address', title: 'Address', cell: ({ address }) => h(Name, { text: address }) },
  { id: 'queues', title: 'Queues', isNumber: true, cell: ({ queues }) => formatCount(queues) },
  { id: 'lag', title: 'Lag', isNumber: true, cell: ({ lag }) => formatCount(lag) },
  {
    id: 'topics',
    title: 'Topics',
    cell: ({ topics }) => topics.map((topic, at) => [at > 0 ? ', ' : '', h(NameLink, { page: 'topics', name: topic })]),
  },
];

/** The brokers do not know how far the members of a broadcasting group have read. */
const BROADCASTING_MEMBERS = MEMBERS.filter(({ id }) => id !== 'queues' && id !== 'lag');

/** Answers why a consumer group is behind. */
export function GroupView(props: ViewProps<'group'>): JSX.Element {
  const { answer, place } = props;
  const { group, pop, isPartial = false } = answer;
  const isNarrow = useIsNarrow();
  const hasJobs = answer.topics.length > 0 && answer.strategy !== 'broadcasting';
  const tiles = pop === null ? h(StreamTiles, { page: answer }) : h(QueueTiles, { page: answer, pop });
  return h(
    'div',
    { class: 'stack' },
    h(
      Head,
      {
        title: h(Name, { text: group }),
        above: pop === null ? { title: 'Groups', path: ['groups'] } : { title: 'Jobs', path: ['jobs'] },
        note: h(BrokerPlaces, answer),
      },
      h(PauseButton, props),
      h(ResetButton, { ...props, isSkip: false }),
      h(ResetButton, { ...props, isSkip: true }),
    ),
    h(CauseStrip, props),
    // On a phone, the jobs fill several screens.
    isNarrow && tiles,
    pop !== null && hasJobs ? h(Panel, { title: 'Jobs', tools: h(TopicChoice, props) }, h(Jobs, props)) : null,
    !isNarrow && tiles,
    pop !== null && hasJobs
      ? h(Folded, { title: 'Latest events' }, h(LatestEvents, { group, topic: shownTopic(answer, place) }))
      : null,
    pop !== null && hasJobs
      ? h(
          Folded,
          { title: 'Times by tag', isLinked: place.query['state'] === 'finished' },
          h(Times, { group, topic: shownTopic(answer, place), path: place.path }),
        )
      : null,
    answer.filters.length === 0 ? null : h(Filters, { filters: answer.filters }),
    h(EvidencePanels, answer),
    h(PacePlots, { page: answer }),
    answer.blockedKeys === undefined ? null : h(BlockedKeys, { blocked: answer.blockedKeys }),
    answer.busiestKeys?.map((keys) => h(BusiestKeys, { ...keys, view: props, key: keys.topic })),
    pop === null ? null : h(PopConsumers, { pop, isPartial }),
    h(Queues, props),
    pop === null ? h(Members, { page: answer }) : null,
    pop === null && hasJobs
      ? h(
          Folded,
          { title: 'Unfinished messages', tools: h(TopicChoice, props), isLinked: 'state' in place.query },
          h(Jobs, props),
        )
      : null,
    h(Controls, props),
  );
}

/** The health of a job queue, the cause of a lag, and the button that ends it. */
function CauseStrip(props: ViewProps<'group'>): JSX.Element | null {
  const { cause, blockedAt, stream, remedy, isPartial = false } = props.answer;
  // A blocked queue of a stream has its cause before the leader's judgement follows.
  const queue = props.answer.queue ?? (stream?.trouble || stream?.hasNewDeadLetters ? stream : undefined);
  if (cause === null) return null;
  const isCalm = queue?.isJudged === true && queue.trouble === null && !queue.hasNewDeadLetters && !queue.crashes;
  const troubleClass = queue?.trouble && severityOf(queue.trouble) === 'bad' ? 'bad' : '';

  return h(
    'div',
    { class: `strip cause ${isCalm ? 'calm' : troubleClass}` },
    queue?.isJudged === true && h('div', null, h(Health, { queue, isPartial })),
    !isCalm && h('strong', null, 'Likely cause'),
    h('span', null, h(Sentence, { text: cause })),
    blockedAt !== null && h(Unblock, { ...props, message: blockedAt }),
    remedy !== undefined && h('div', { class: 'acts' }, h(RemedyButton, { ...props, remedy })),
  );
}

/** Workers share all queues, so their offsets seldom matter. */
function Queues({ answer, place }: ViewProps<'group'>): JSX.Element {
  const { pop, strategy, queues } = answer;
  const tools = h(Filter, { place, label: pop === null ? 'Filter by topic, owner or address' : 'Filter by topic' });
  const streamColumns = strategy === 'byClients' ? LOCKED_QUEUES : QUEUES;
  const list = h(List<GroupQueueRow>, {
    caption: 'Queues',
    columns: pop === null ? streamColumns : JOB_QUEUES,
    list: queues,
    keyOf: ({ topic, brokerName, queueId }) => `${topic}/${brokerName}/${queueId}`,
    empty: h(NoQueues, answer),
  });
  return pop === null
    ? h(Panel, { title: 'Queues', tools }, list)
    : h(Folded, { title: 'Where the jobs are stored', tools }, list);
}

function NoQueues({ group, strategy, isPartial }: GroupPage): JSX.Element {
  if (strategy === 'broadcasting')
    return h(Empty, {
      title: 'This group broadcasts',
      text: 'Each member reads all queues of its topics, and keeps its own offsets.',
    });
  if (isPartial) return h(Empty, { title: 'The queues are not known' });

  return h(Empty, {
    title: 'This group has no queues',
    text: 'It has not read any topic that exists. This command starts a consumer:',
    command: `ledgermq consume orders --group ${shellWord(group)}`,
  });
}

function Filters({ filters }: Pick<GroupPage, 'filters'>): JSX.Element {
  const rows = filters.flatMap(({ topic, text }) => [
    h('dt', null, 'Filter for ', h(NameLink, { page: 'topics', name: topic })),
    h('dd', { class: 'mono' }, h(Name, { text })),
  ]);
  return h('dl', { class: 'panel pad facts filter-list' }, rows);
}

function Members({ page }: { readonly page: GroupPage }): JSX.Element {
  const { members, memberCount } = page;
  const columns = page.strategy === 'broadcasting' ? BROADCASTING_MEMBERS : MEMBERS;
  return h(
    Panel,
    { title: 'Members' },
    members.length === 0
      ? h(Empty, {
          title: page.isPartial ? 'The members are not known' : 'No consumer is connected',
          text: 'Are the consumers running, and can they reach the brokers?',
        })
      : h(
          'div',
          null,
          h(Table<GroupMember>, { caption: 'Members', columns, rows: members, keyOf: ({ member }) => member }),
          members.length < memberCount
            ? h(
                'div',
                { class: 'more' },
                `The ${counted(members.length, 'member')} with the largest lag, of ${counted(memberCount, 'member')}`,
              )
            : null,
        ),
  );
}

/** Leads to the newest messages of a queue: they show whether one ordering key fills it. */
function QueueLink({
  topic,
  brokerName,
  queueId,
}: Pick<GroupQueueRow, 'topic' | 'brokerName' | 'queueId'>): JSX.Element {
  const queue = `${brokerName}/${queueId}`;
  return h(Link, { path: ['messages'], query: { topic, queue } }, h(Name, { text: queue }));
}

/** Leads to the message that the group must process next in a queue. */
function OldestLink({ topic, brokerName, queueId, end, lag, doneAhead = 0, oldestMs }: GroupQueueRow): JSX.Element {
  const query = { topic, brokerName, queueId, offset: end - lag - doneAhead };
  return oldestMs === null ? h('span', null, UNKNOWN) : h(Link, { path: ['message'], query }, formatDuration(oldestMs));
}

/** What can be done about the message that blocks a queue. */
function Unblock({
  answer,
  message,
  refresh,
  notify,
}: ViewProps<'group'> & { readonly message: MessagePlace }): JSX.Element {
  return h(
    'div',
    { class: 'acts' },
    h('a', { class: 'button', href: addressOf(['message'], { ...message }) }, 'Show the message'),
    h(SkipOneButton, { answer, group: answer.group, message, refresh, notify, isSmall: false }),
  );
}

function ResetButton({
  isSkip,
  answer,
  place,
  refresh,
  notify,
}: ViewProps<'group'> & { readonly isSkip: boolean }): JSX.Element {
  const [skip, reset] = answer.pop === null ? ['Skip all messages…', 'Reset offsets…'] : ['Skip all jobs…', 'Rewind…'];
  const shown = shownTopic(answer, place);
  return h(ActionButton, {
    label: isSkip ? skip : reset,
    isDanger: true,
    action: 'reset',
    answer,
    command: commandOf(answer.group, shown, isSkip),
    isDisabled: answer.topics.length === 0,
    dialog: (onClose) => h(ResetDialog, { page: answer, shown, isSkip, onClose, refresh, notify }),
  });
}

function commandOf(group: string, topic: string, isSkip: boolean): string {
  const command = `ledgermq group ${isSkip ? 'skip' : 'reset-offset'} ${shellWord(group)} --topic ${shellWord(topic || 'TOPIC')}`;
  return `${command}${isSkip ? '' : ' --to -15m'} --dry-run`;
}
