import { h, type JSX } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import { counted } from '../../../base/counted.ts';
import type { DeletePreview, TopicGroupRow } from '../../api/actions.ts';
import { formatCount } from '../../texts/format.ts';
import { Dialog, Failed, useAction, usePreview } from '../dialog.ts';
import { Name } from '../elements.ts';
import { Table } from '../list.ts';
import { goTo } from '../navigation.ts';
import type { Notice } from '../view.ts';
import { readerColumns } from '../views/readers.ts';

/** In one broker group. The brokers' settings may allow fewer. */
const MAX_QUEUES = 0xffff;

interface CreateProps {
  readonly onClose: () => void;
  readonly refresh: () => void;
  readonly notify: (notice: Notice) => void;
}

export function CreateTopicDialog({ onClose, refresh, notify }: CreateProps): JSX.Element {
  const [topic, setTopic] = useState('');
  const [queues, setQueues] = useState('8');
  const [priorities, setPriorities] = useState('');
  const [messageType, setMessageType] = useState<'normal' | 'fifo'>('normal');
  const { isRunning, error, run } = useAction();
  // A priority is a queue, and overtakes earlier messages. So priorities replace the other two choices.
  const hasPriorities = priorities.trim() !== '';
  const count = countIn(hasPriorities ? priorities : queues);
  const definition = hasPriorities ? { priorities: count } : { queues: count, messageType };
  const create = (): void =>
    run('createTopic', { topic: topic.trim(), ...definition }, ({ message }) => {
      notify({ text: message, severity: 'good' });
      refresh();
      onClose();
    });
  const isReady = topic.trim() !== '' && count > 0 && !isRunning;
  return h(
    Dialog,
    {
      title: 'Create a topic',
      onClose,
      buttons: h('button', { type: 'button', class: 'main', disabled: !isReady, onClick: create }, 'Create topic'),
    },
    h(
      'label',
      { class: 'field' },
      'Name',
      h('input', {
        value: topic,
        maxLength: 255,
        autocomplete: 'off',
        spellcheck: false,
        onInput: (event: Event) => setTopic(textIn(event)),
      }),
    ),
    h(
      'label',
      { class: 'field' },
      'Queues in each broker group: at most so many consumers of a group share the work. The number can grow later, but not shrink.',
      h('input', {
        value: hasPriorities ? priorities : queues,
        disabled: hasPriorities,
        inputMode: 'numeric',
        onInput: (event: Event) => setQueues(textIn(event)),
      }),
    ),
    h(
      'label',
      { class: 'field' },
      'Priorities: 2 to 32, or empty for none. Each is one queue, and their number cannot change.',
      h('input', { value: priorities, inputMode: 'numeric', onInput: (event: Event) => setPriorities(textIn(event)) }),
    ),
    h(
      'label',
      { class: 'check' },
      h('input', {
        type: 'checkbox',
        checked: messageType === 'fifo' && !hasPriorities,
        disabled: hasPriorities,
        onChange: () => setMessageType(messageType === 'fifo' ? 'normal' : 'fifo'),
      }),
      'Its messages have an ordering key',
    ),
    h(Failed, { error }),
  );
}

interface AddQueuesProps extends CreateProps {
  readonly topic: string;
  /** In all its broker groups. */
  readonly queues: number;
  readonly brokerGroups: number;
}

/** Asks for the new number, and not for how many to add: so two people who do the same add them once. */
export function AddQueuesDialog({
  topic,
  queues,
  brokerGroups,
  onClose,
  refresh,
  notify,
}: AddQueuesProps): JSX.Element {
  const [typed, setTyped] = useState('');
  const { isRunning, error, run } = useAction();
  const count = countIn(typed);
  const least = Math.floor(queues / brokerGroups) + 1;
  const added = count > MAX_QUEUES ? 0 : count * brokerGroups - queues;
  const add = (): void =>
    run('addQueues', { topic, queues: count }, ({ message }) => {
      notify({ text: message, severity: 'good' });
      refresh();
      onClose();
    });

  return h(
    Dialog,
    {
      title: ['Add queues to ', h(Name, { text: topic })],
      onClose,
      buttons: h(
        'button',
        { type: 'button', class: 'main', disabled: added <= 0 || isRunning, onClick: add },
        added > 0 ? `Add ${counted(added, 'queue')}` : 'Add queues',
      ),
    },
    h(
      'p',
      null,
      h('strong', null, `It has ${counted(queues, 'queue')} in ${counted(brokerGroups, 'broker group')}.`),
      ' Queues cannot be removed again. Each ordering key keeps its order, so its sends may wait for a moment.',
    ),
    h(
      'label',
      { class: 'field' },
      `New number of queues in each broker group: ${formatCount(least)} to ${formatCount(MAX_QUEUES)}`,
      h('input', { value: typed, inputMode: 'numeric', onInput: (event: Event) => setTyped(textIn(event)) }),
    ),
    h(Failed, { error }),
  );
}

interface DeleteProps {
  readonly topic: string;
  /** The brokers may hide some consumer groups. */
  readonly hasLogin: boolean;
  readonly onClose: () => void;
  readonly notify: (notice: Notice) => void;
}

function readersText({ groups, mayHaveMoreGroups }: DeletePreview, hasLogin: boolean): string {
  const seen = hasLogin ? ' that you may see' : '';
  if (groups.length === 0)
    return mayHaveMoreGroups
      ? 'No reader of the topic was found, but not all consumer groups could be asked.'
      : `No consumer group${seen} reads the topic.`;

  const listed = hasLogin ? `Of the consumer groups${seen}, these` : 'These consumer groups';
  return `${listed} read the topic${mayHaveMoreGroups ? ', and perhaps further ones' : ''}:`;
}

function lossText({ messages, delayed, inTransactions, schedules }: DeletePreview): string {
  const parts = [
    counted(messages, 'message'),
    ...(delayed === 0 ? [] : [counted(delayed, 'delayed message')]),
    ...(inTransactions === 0 ? [] : [counted(inTransactions, 'open transaction')]),
    ...(schedules === 0 ? [] : [counted(schedules, 'schedule')]),
  ];
  return `${new Intl.ListFormat('en-GB').format(parts)} will be lost.`;
}

/** The name must be typed, because a deleted topic cannot be restored. */
export function DeleteTopicDialog({ topic, hasLogin, onClose, notify }: DeleteProps): JSX.Element {
  const [typed, setTyped] = useState('');
  const { answer: plan, error, retry } = usePreview('previewDeleteTopic', { topic });
  const { isRunning, error: refusal, run } = useAction();
  useEffect(() => {
    if (refusal?.code === 'CHANGED') retry();
  }, [refusal]);
  const remove = (): void => {
    if (plan === null) return;
    const readers = plan.groups.filter(({ members }) => members > 0).map(({ group }) => group);
    run('deleteTopic', { topic, typed, readers, stamp: plan.stamp }, ({ message }) => {
      notify({ text: message, severity: 'good', isForNextPage: true });
      onClose();
      goTo(['topics']);
    });
  };
  const pending = error === null ? h('p', { class: 'secondary' }, 'Counting messages …') : null;

  return h(
    Dialog,
    {
      title: ['Delete ', h(Name, { text: topic })],
      onClose,
      buttons: h(
        'button',
        { type: 'button', class: 'danger', disabled: plan === null || typed !== topic || isRunning, onClick: remove },
        'Delete topic',
      ),
    },
    plan === null
      ? pending
      : h('p', null, h('strong', null, lossText(plan)), ' There is no way back. ', readersText(plan, hasLogin)),
    plan?.groups.length
      ? h(Table<TopicGroupRow>, {
          caption: 'Consumer groups',
          columns: readerColumns(),
          rows: plan.groups,
          keyOf: ({ group }) => group,
        })
      : null,
    h(
      'label',
      { class: 'field' },
      h('span', null, 'Type the name of the topic to delete it'),
      h('input', {
        value: typed,
        autocomplete: 'off',
        spellcheck: false,
        onInput: (event: Event) => setTyped(textIn(event)),
      }),
    ),
    h(Failed, { error: error ?? refusal }),
  );
}

/** 0: it is no number of queues. */
const countIn = (typed: string): number => (/^\d{1,5}$/.test(typed.trim()) ? Number(typed) : 0);

function textIn(event: Event): string {
  return (event.currentTarget as HTMLInputElement).value;
}
