import { h, type JSX } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import type { Actions, QueueMovePreview, ResetPreview } from '../../api/actions.ts';
import type { GroupPage } from '../../api/groups.ts';
import { changedQueuesText } from '../../texts/reset-texts.ts';
import { Dialog, Failed, useAction, usePreview } from '../dialog.ts';
import { Name } from '../elements.ts';
import { useTimeFormat } from '../settings.ts';
import { readTime } from '../time-field.ts';
import type { Notice } from '../view.ts';
import { amountOf, Effect, jobVerbOf, keyOf } from './reset-effect.ts';
import { resetNotice } from './restore.ts';

type Request = Actions['previewReset']['request'];
type Queue = Pick<QueueMovePreview, 'brokerName' | 'queueId'>;
const TITLES = {
  stream: { skip: 'Skip messages of ', reset: 'Reset the offsets of ' },
  jobs: { skip: 'Skip jobs of ', reset: 'Rewind ' },
} as const;

type Kind = 'first' | 'time' | 'offset' | 'last';

const KINDS: readonly (readonly [Kind, string])[] = [
  ['first', 'the first stored message'],
  ['time', 'a time'],
  ['offset', 'an offset'],
  ['last', 'the end'],
];

const JOB_KINDS: typeof KINDS = [
  ['first', 'the oldest stored job'],
  ['time', 'a time'],
];

interface ResetProps {
  readonly page: GroupPage;
  /** The topic that the page shows. */
  readonly shown: string;
  /** Skips everything that is stored now; otherwise the user chooses the place. */
  readonly isSkip: boolean;
  readonly onClose: () => void;
  readonly refresh: () => void;
  readonly notify: (notice: Notice) => void;
}

/** Moves the committed offsets of a group after showing, for each queue, how many messages are repeated or skipped. */
export function ResetDialog({ page, shown, isSkip, onClose, refresh, notify }: ResetProps): JSX.Element {
  const { group, topics } = page;
  const hasJobs = page.pop !== null;
  const { isUtc } = useTimeFormat();
  const [topic, setTopic] = useState(shown);
  const [kind, setKind] = useState<Kind>(isSkip ? 'last' : 'first');
  const [time, setTime] = useState('');
  const [offset, setOffset] = useState('');
  /** null = all queues of the topic */
  const [queue, setQueue] = useState<Queue | null>(null);
  /** All queues of a topic, from a preview: the page shows only a part of them. */
  const [known, setKnown] = useState<{ readonly topic: string; readonly queues: readonly Queue[] } | null>(null);
  const choices = known?.topic === topic ? known.queues : [];
  const to = targetOf(kind, readTime(time, isUtc), offset, queue !== null);
  const scope = queue === null ? {} : { queue: { brokerName: queue.brokerName, queueId: queue.queueId } };
  const request: Request | null = to === null ? null : { group, topic, to, ...scope };
  const preview = usePreview('previewReset', request ?? (known?.topic === topic ? null : { group, topic, to: 'last' }));
  useEffect(() => {
    if (preview.answer !== null && queue === null) setKnown({ topic, queues: preview.answer.queues });
  }, [preview.answer]);
  const { isRunning, error, run } = useAction();
  const plan = request === null ? null : preview.answer;
  const confirm = (): void => {
    if (plan === null) return;
    run('reset', { group, topic, queues: plan.queues }, (result) => {
      notify(resetNotice({ group, topic, hasJobs, notify, refresh }, result));
      refresh();
      onClose();
    });
  };
  const onTopic = (name: string): void => {
    setTopic(name);
    setQueue(null);
  };
  const kinds = hasJobs ? JOB_KINDS : KINDS;
  return h(
    Dialog,
    {
      title: [TITLES[hasJobs ? 'jobs' : 'stream'][isSkip ? 'skip' : 'reset'], h(Name, { text: group })],
      onClose,
      buttons: h(ConfirmButton, { plan, hasJobs, isSkip, isRunning, onClick: confirm }),
    },
    h(
      'div',
      { class: 'filters' },
      h(Choice, {
        label: 'Topic',
        value: topic,
        values: topics.map((name): [string, string] => [name, name]),
        onChange: onTopic,
      }),
      hasJobs ? null : h(QueueChoice, { queue, choices, onChange: setQueue }),
      isSkip
        ? null
        : h(Choice, { label: 'Continue at', value: kind, values: kinds, onChange: (value) => setKind(value as Kind) }),
      kind === 'time' ? h(TimeField, { value: time, isUtc, onInput: setTime }) : null,
      kind === 'offset' ? h(OffsetField, { value: offset, onInput: setOffset }) : null,
    ),
    kind === 'offset' && queue === null ? h('p', null, 'An offset is a place in one queue: choose the queue.') : null,
    plan === null ? null : h(Effect, { group, plan, hasJobs, isSkip }),
    request !== null && plan === null && preview.error === null ? h('p', { class: 'secondary' }, 'Counting …') : null,
    h(Failed, { error: preview.error ?? error }),
  );
}

interface ConfirmProps {
  readonly plan: ResetPreview | null;
  readonly hasJobs: boolean;
  readonly isSkip: boolean;
  readonly isRunning: boolean;
  readonly onClick: () => void;
}

function ConfirmButton({ plan, hasJobs, isSkip, isRunning, onClick }: ConfirmProps): JSX.Element {
  const disabled = plan === null || plan.queues.length === 0 || isRunning;
  return h('button', { type: 'button', class: 'danger', disabled, onClick }, verbOf(plan, hasJobs, isSkip));
}

function verbOf(plan: ResetPreview | null, hasJobs: boolean, isSkip: boolean): string {
  if (isSkip) return plan === null ? 'Skip' : `Skip ${amountOf(plan, 'skips', hasJobs ? 'job' : 'message')}`;
  if (hasJobs) return plan === null ? 'Rewind' : jobVerbOf(plan);
  return plan === null ? 'Reset' : `Reset ${changedQueuesText(plan.queues)}`;
}

function targetOf(kind: Kind, timeMs: number | null, offset: string, hasQueue: boolean): Request['to'] | null {
  if (kind === 'time') return timeMs === null ? null : { timeMs };
  if (kind === 'offset') return hasQueue && /^[1-8]?\d{1,15}$/.test(offset.trim()) ? { offset: Number(offset) } : null;
  return kind;
}

interface ChoiceProps {
  readonly label: string;
  readonly value: string;
  readonly values: readonly (readonly [string, string])[];
  readonly onChange: (value: string) => void;
}

function Choice({ label, value, values, onChange }: ChoiceProps): JSX.Element {
  const options = values.map(([id, text]) => h('option', { key: id, value: id }, text));
  return h('label', null, label, h('select', { value, onChange: (event: Event) => onChange(textIn(event)) }, options));
}

interface QueueChoiceProps {
  readonly queue: Queue | null;
  readonly choices: readonly Queue[];
  readonly onChange: (queue: Queue | null) => void;
}

function QueueChoice({ queue, choices, onChange }: QueueChoiceProps): JSX.Element {
  return h(Choice, {
    label: 'Queue',
    value: queue === null ? '' : keyOf(queue),
    values: [['', 'all'], ...choices.map((row): [string, string] => [keyOf(row), keyOf(row)])],
    onChange: (key) => onChange(choices.find((row) => keyOf(row) === key) ?? null),
  });
}

interface FieldProps {
  readonly value: string;
  readonly onInput: (value: string) => void;
}

function TimeField({ value, isUtc, onInput }: FieldProps & { readonly isUtc: boolean }): JSX.Element {
  const input = h('input', {
    type: 'datetime-local',
    step: 1,
    value,
    onInput: (event: Event) => onInput(textIn(event)),
  });
  return h('label', null, `Time (${isUtc ? 'UTC' : 'local'})`, input);
}

function OffsetField({ value, onInput }: FieldProps): JSX.Element {
  return h(
    'label',
    null,
    'Offset',
    h('input', { inputMode: 'numeric', value, onInput: (event: Event) => onInput(textIn(event)) }),
  );
}

function textIn(event: Event): string {
  return (event.currentTarget as HTMLInputElement | HTMLSelectElement).value;
}
