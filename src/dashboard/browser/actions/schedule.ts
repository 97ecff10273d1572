import { h, type JSX } from 'preact';
import type { Actions } from '../../api/actions.ts';
import type { ScheduleRow } from '../../api/topics.ts';
import { shellWord } from '../../texts/format.ts';
import { Dialog, Failed, useAction } from '../dialog.ts';
import { Name } from '../elements.ts';
import { ActionButton, type ViewProps } from '../view.ts';

const WORDS = {
  pause: ['Pause', 'It stores no message until it is resumed. Messages that are stored already are still delivered.'],
  resume: ['Resume', 'It continues with its next time from now. Times during the pause are not made up for.'],
  run: [
    'Run',
    'It stores one extra message now, which every consumer group of the topic gets. Its times stay as they are.',
  ],
  remove: [
    'Delete',
    'It stores no further message, and cannot be restored. Messages that are stored already are still delivered.',
  ],
} as const;

interface ScheduleProps extends Omit<ViewProps<'schedules'>, 'place'> {
  readonly schedule: ScheduleRow;
  readonly change: Actions['changeSchedule']['request']['change'];
}

export function ScheduleButton(props: ScheduleProps): JSX.Element {
  const { answer, schedule, change } = props;
  return h(ActionButton, {
    label: `${WORDS[change][0]}…`,
    action: 'changeSchedule',
    answer,
    command: `ledgermq schedule ${change} ${shellWord(schedule.name)} --topic ${shellWord(schedule.topic)}`,
    dialog: (onClose) => h(ScheduleDialog, { ...props, onClose }),
    isDanger: change === 'remove',
    isSmall: true,
    isDisabled: schedule.state === 'moving',
  });
}

function ScheduleDialog({
  schedule,
  change,
  onClose,
  refresh,
  notify,
}: ScheduleProps & { readonly onClose: () => void }): JSX.Element {
  const { isRunning, error, run } = useAction();
  const { topic, name, times } = schedule;
  const [verb, effect] = WORDS[change];
  const confirm = (): void =>
    run('changeSchedule', { topic, name, change, times }, ({ message }) => {
      notify({ text: message, severity: 'good' });
      refresh();
      onClose();
    });
  return h(
    Dialog,
    {
      title: [`${verb} `, h(Name, { text: name }), ' of ', h(Name, { text: topic })],
      onClose,
      buttons: h(
        'button',
        { type: 'button', class: change === 'remove' ? 'danger' : 'main', disabled: isRunning, onClick: confirm },
        `${verb} schedule`,
      ),
    },
    h('p', null, 'Its times: ', h('span', { class: 'mono' }, h(Name, { text: times }))),
    h('p', null, effect),
    h(Failed, { error }),
  );
}
