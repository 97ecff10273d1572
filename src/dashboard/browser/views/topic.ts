import { type ComponentChildren, h, type JSX } from 'preact';
import type { TopicGroupRow } from '../../api/actions.ts';
import type { TopicQueueRow } from '../../api/topics.ts';
import { formatAtLeast, formatCount, formatRate, shellWord } from '../../texts/format.ts';
import { UNASKED_GROUPS } from '../../texts/missed-texts.ts';
import { SendDialog } from '../actions/send.ts';
import { AddQueuesDialog, DeleteTopicDialog } from '../actions/topic.ts';
import { addressOf } from '../address.ts';
import { countTile, Empty, Head, Link, Name, Panel, Sentence, Tiles } from '../elements.ts';
import { type Column, Filter, List, Table } from '../list.ts';
import { Plot } from '../plot.ts';
import { ActionButton, type ViewProps } from '../view.ts';
import { BrokerPlaces } from './broker-places.ts';
import { EvidencePanels } from './evidence.ts';
import { PriorityBacklog } from './priorities.ts';
import { NoReaders, readerColumns } from './readers.ts';
import { permissionText } from './topics.ts';

const QUEUES: readonly Column<TopicQueueRow>[] = [
  { id: 'queueId', title: 'Queue', cell: ({ brokerName, queueId }) => h(Name, { text: `${brokerName}/${queueId}` }) },
  { id: 'messagesPerS', title: 'Messages/s', isNumber: true, cell: ({ messagesPerS }) => formatRate(messagesPerS) },
  { id: 'messages', title: 'Stored', isNumber: true, cell: ({ messages }) => formatCount(messages) },
  { id: 'start', title: 'First offset', isNumber: true, cell: ({ start }) => formatCount(start) },
  { id: 'end', title: 'End', isNumber: true, cell: ({ end }) => formatCount(end) },
];

const REPLICATION = {
  topicMinimum: 'as many replicas as the brokers’ setting says',
  leader: 'the leader alone',
  quorum: 'a majority of the replicas',
  all: 'all replicas',
} as const;

export function TopicView({ answer, place, refresh, notify }: ViewProps<'topic'>): JSX.Element {
  const { topic, permission, replication, messages, messagesPerS, groups, queues, history } = answer;
  const { isPartial, hasMoreGroups, mayHaveMoreGroups } = answer;
  return h(
    'div',
    { class: 'stack' },
    h(TopicHead, { answer, refresh, notify }),
    answer.findings.map(({ title, remedy }) =>
      h(
        'div',
        { key: title, class: 'strip cause' },
        h('strong', null, title),
        h('span', null, h(Sentence, { text: remedy })),
      ),
    ),
    answer.isUnordered ? h(Unordered, { topic }) : null,
    h(Tiles, {
      tiles: [
        ['Incoming', formatRate(isPartial ? null : messagesPerS), 'messages/s'],
        countTile('Stored', messages, 'message', isPartial),
        delayedTile(answer),
        ...(answer.openTransactions === 0
          ? []
          : [countTile('In open transactions', answer.openTransactions, 'message', isPartial)]),
        ['Consumer groups', formatAtLeast(groups?.length, isPartial ?? hasMoreGroups ?? mayHaveMoreGroups)],
        ['Queues', formatAtLeast(queues.total, isPartial)],
      ],
    }),
    h(Deduplication, { dedup: answer.dedup }),
    h(EvidencePanels, answer),
    h(Plot, { title: 'Messages per second', plot: history, format: formatRate }),
    h(
      Panel,
      { title: 'Consumer groups' },
      h(Readers, { answer }),
      hasMoreGroups && h('div', { class: 'more' }, 'These have the largest lag. Further groups read this topic.'),
      mayHaveMoreGroups && !hasMoreGroups && h('div', { class: 'more' }, UNASKED_GROUPS),
    ),
    h(PriorityBacklog, { rows: answer.priorities?.backlog ?? [], groupCount: groups?.length ?? 0, isPartial }),
    h(
      Panel,
      { title: 'Queues', tools: h(Filter, { place, label: 'Filter by broker group' }) },
      h(List<TopicQueueRow>, {
        caption: 'Queues',
        columns: QUEUES,
        list: queues,
        keyOf: ({ brokerName, queueId }) => `${brokerName}/${queueId}`,
        empty: h(Empty, {
          title: 'This topic has no queues',
          command: `ledgermq topic update ${shellWord(topic)} --queues 8`,
        }),
      }),
    ),
    h(
      Panel,
      { title: 'Settings' },
      h(
        'dl',
        { class: 'pad facts' },
        h('dt', null, 'Permission'),
        h('dd', null, permissionText(permission)),
        h('dt', null, 'Message type'),
        h('dd', null, typeText(answer)),
        h('dt', null, 'Confirmed by'),
        h('dd', null, REPLICATION[replication] ?? replication),
      ),
    ),
  );
}

function TopicHead({ answer, refresh, notify }: Omit<ViewProps<'topic'>, 'place'>): JSX.Element {
  const { topic, system, priorities, brokerGroups, isPartial } = answer;
  return h(
    Head,
    { title: h(Name, { text: topic }), above: { title: 'Topics', path: ['topics'] }, note: h(BrokerPlaces, answer) },
    h('a', { class: 'button', href: addressOf(['messages'], { topic }) }, 'Show messages'),
    system
      ? null
      : h(ActionButton, {
          label: 'Send a test message…',
          action: 'sendMessage',
          answer,
          command: `ledgermq send ${shellWord(topic)} --body test`,
          dialog: (onClose) => h(SendDialog, { topic, onClose, notify }),
        }),
    system || priorities !== undefined
      ? null
      : h(ActionButton, {
          label: 'Add queues…',
          action: 'addQueues',
          answer,
          // The brokers refuse it while a broker group of the topic is down.
          isDisabled: isPartial === true,
          command: `ledgermq topic update ${shellWord(topic)} --queues NUMBER`,
          dialog: (onClose) =>
            h(AddQueuesDialog, {
              topic,
              queues: answer.queues.total,
              brokerGroups: brokerGroups.length,
              onClose,
              refresh,
              notify,
            }),
        }),
    system
      ? null
      : h(ActionButton, {
          label: 'Delete topic…',
          isDanger: true,
          action: 'deleteTopic',
          answer,
          command: `ledgermq topic delete ${shellWord(topic)}`,
          dialog: (onClose) => h(DeleteTopicDialog, { topic, hasLogin: answer.user !== null, onClose, notify }),
        }),
  );
}

function delayedTile({
  topic,
  delayed: { messages, isComplete },
}: ViewProps<'topic'>['answer']): readonly [string, ComponentChildren, string] {
  if (messages === 0) return isComplete ? ['Delayed', '0', 'messages'] : ['Delayed', formatCount(null), 'not known'];
  const count = h(Link, { path: ['messages'], query: { topic } }, formatCount(messages));
  if (!isComplete) return ['Delayed', count, 'or more'];
  return ['Delayed', count, messages === 1 ? 'message' : 'messages'];
}

function typeText({ messageType, priorities }: ViewProps<'topic'>['answer']): string {
  if (priorities !== undefined)
    return `with a priority from 0 to ${priorities.count - 1}, which is the number of their queue`;
  return messageType === 'fifo' ? 'with an ordering key' : 'any';
}

function Deduplication({ dedup }: Pick<ViewProps<'topic'>['answer'], 'dedup'>): JSX.Element | null {
  if (dedup === null) return null;
  return h(Tiles, {
    tiles: [
      countTile('Duplicates dropped', dedup.duplicates, 'message'),
      ['Deduplication keys', formatCount(dedup.keys), `of ${formatCount(dedup.maxKeys)}`],
    ],
  });
}

function Unordered({ topic }: { readonly topic: string }): JSX.Element {
  return h(
    'div',
    { class: 'strip', role: 'alert' },
    h('strong', null, 'Message groups are not ordered'),
    h(
      'span',
      null,
      'RocketMQ’s clients use message groups here, but consume a normal topic in any order. Change its type, then restart the push consumers:',
    ),
    h('code', null, `ledgermq topic update ${shellWord(topic)} --message-type fifo`),
  );
}

function Readers({ answer }: Pick<ViewProps<'topic'>, 'answer'>): JSX.Element {
  const { topic, groups, isPartial } = answer;
  if (groups === null || (isPartial && groups.length === 0))
    return h('p', { class: 'pad secondary' }, 'The groups that read this topic are not known yet.');
  return groups.length > 0
    ? h(Table<TopicGroupRow>, {
        caption: 'Consumer groups',
        columns: readerColumns(isPartial),
        rows: groups,
        keyOf: ({ group }) => group,
      })
    : h(NoReaders, {
        answer,
        text: 'Broadcasting groups are not listed. This command starts a consumer and prints the messages:',
        command: `ledgermq consume ${shellWord(topic)} --group billing --from first`,
      });
}
