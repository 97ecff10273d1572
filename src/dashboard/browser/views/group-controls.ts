import { h, type JSX } from 'preact';
import type { ActionName } from '../../api/actions.ts';
import type { Remedy } from '../../api/queues.ts';
import { controlRows, UNEVEN_TEXT } from '../../texts/control-texts.ts';
import { shellWord } from '../../texts/format.ts';
import {
  type ControlDialogProps,
  FairnessDialog,
  KeyDialog,
  LimitDialog,
  PauseDialog,
  ResumeDialog,
  SettingsDialog,
} from '../actions/group-controls.ts';
import { addressOf } from '../address.ts';
import { Name, Panel } from '../elements.ts';
import { type Column, Table } from '../list.ts';
import { ActionButton, type ViewProps } from '../view.ts';

type Row = readonly [name: string, value: string];

const COLUMNS: readonly Column<Row>[] = [
  { id: 'name', title: 'Control', cell: ([name]) => h(Name, { text: name }) },
  { id: 'value', title: 'Value', cell: ([, value]) => value },
];

interface ButtonProps extends ViewProps<'group'> {
  readonly label: string;
  readonly action: ActionName;
  /** The subcommand of `ledgermq group`, and its flags. */
  readonly command: readonly [string, string?];
  readonly dialog: (props: ControlDialogProps) => JSX.Element;
  readonly isSmall?: boolean;
  readonly isDisabled?: boolean;
}

function ControlButton({
  answer,
  refresh,
  notify,
  place: _,
  command: [name, flags = ''],
  dialog,
  ...button
}: ButtonProps): JSX.Element {
  return h(ActionButton, {
    ...button,
    answer,
    command: `ledgermq group ${name} ${shellWord(answer.group)} ${flags}`.trim(),
    dialog: (onClose) => h(dialog, { page: answer, onClose, refresh, notify }),
  });
}

export function PauseButton(props: ViewProps<'group'>): JSX.Element {
  return (props.answer.controls?.pause ?? null) === null
    ? h(ControlButton, {
        ...props,
        label: 'Pause…',
        action: 'pauseGroup',
        command: ['pause', '--for 10m'],
        dialog: PauseDialog,
      })
    : h(ControlButton, {
        ...props,
        label: 'Resume…',
        action: 'resumeGroup',
        command: ['resume'],
        dialog: ResumeDialog,
      });
}

/** Limits, pauses or resumes one key. Without `orderingKey`, the dialog asks for it. */
export function KeyButton({
  topic,
  orderingKey,
  ...props
}: ViewProps<'group'> & { readonly topic: string; readonly orderingKey?: string }): JSX.Element {
  return h(ControlButton, {
    ...props,
    label: orderingKey === undefined ? 'One key…' : 'Limit or pause…',
    action: 'setKeyControls',
    command: ['pause', `--topic ${shellWord(topic)} --ordering-key ${shellWord(orderingKey ?? 'KEY')}`],
    dialog: (dialog) => h(KeyDialog, { ...dialog, topic, orderingKey: orderingKey ?? '' }),
    isSmall: true,
  });
}

export function RemedyButton({
  remedy: { act, topic },
  ...props
}: ViewProps<'group'> & { readonly remedy: Remedy }): JSX.Element | null {
  const { path, query } = props.place;
  const flag = `--topic ${shellWord(topic)}`;
  switch (act) {
    case 'resume':
      return h(ControlButton, {
        ...props,
        label: 'End the pause…',
        action: 'resumeGroup',
        command: ['resume'],
        dialog: ResumeDialog,
      });
    case 'limit':
      return h(ControlButton, {
        ...props,
        label: 'Change the limit…',
        action: 'limitGroup',
        command: ['limit', `${flag} --rate 100/s`],
        dialog: LimitDialog,
      });
    case 'fair':
      return h(ControlButton, {
        ...props,
        label: 'Make it fair…',
        action: 'setFairness',
        command: ['fair', flag],
        dialog: FairnessDialog,
      });
    case 'retry':
      // That list has the button which runs them.
      return query['state'] === 'retrying'
        ? null
        : h('a', { class: 'button', href: addressOf(path, { topic, state: 'retrying' }) }, 'Show the retries');
  }
}

/** The settings, the pause and the limits of a group. */
export function Controls(props: ViewProps<'group'>): JSX.Element {
  const { controls, topics } = props.answer;
  const topic = topics[0] ?? controls?.limits[0]?.topic;
  const fairTopic = controls?.limits.find(({ fair }) => fair)?.topic;
  const tools = h(
    'div',
    { class: 'acts' },
    h(ControlButton, {
      ...props,
      label: 'Settings…',
      action: 'setGroupSettings',
      command: ['set', '--max-attempts 5 --retry-delays 1s,10s,1m'],
      dialog: SettingsDialog,
      isSmall: true,
    }),
    h(ControlButton, {
      ...props,
      label: 'Limit…',
      action: 'limitGroup',
      command: ['limit', `--topic ${shellWord(topic ?? 'TOPIC')} --rate 100/s`],
      dialog: LimitDialog,
      isSmall: true,
      isDisabled: topic === undefined,
    }),
    h(ControlButton, {
      ...props,
      label: 'Fairness…',
      action: 'setFairness',
      command: ['fair', `--topic ${shellWord(topic ?? 'TOPIC')} --key-concurrency 5`],
      dialog: FairnessDialog,
      isSmall: true,
      isDisabled: topic === undefined,
    }),
    fairTopic === undefined ? null : h(KeyButton, { ...props, topic: fairTopic }),
  );
  return h(
    Panel,
    { title: 'Settings and limits', tools },
    controls === null
      ? h('div', { class: 'more' }, 'None are set: the options in the application apply.')
      : h(Table<Row>, {
          caption: 'Settings and limits',
          columns: COLUMNS,
          rows: controlRows(controls),
          keyOf: ([name]) => name,
        }),
    controls?.isUneven === true ? h('div', { class: 'more' }, UNEVEN_TEXT) : null,
  );
}
