import { h, type JSX } from 'preact';
import { useEffect, useRef, useState } from 'preact/hooks';
import type { Actions, FailedGroup, JobNarrowing } from '../../api/actions.ts';
import { formatCount, formatNumberOf, shellWord } from '../../texts/format.ts';
import { JOB_STATE_TEXTS } from '../../texts/job-texts.ts';
import { Dialog, Failed, useAction } from '../dialog.ts';
import { Name } from '../elements.ts';
import { ActionButton } from '../view.ts';
import { type DialogProps, facts, finish, type JobList } from './jobs.ts';

type Request = Actions['removeJobs']['request'];
type Selection = Pick<Request, 'state' | 'narrowing'>;

/** The jobs that the steps so far have counted or removed. */
interface Walked {
  readonly jobs: number;
  readonly failed: readonly FailedGroup[];
  readonly isDone: boolean;
}

const NOTHING: Walked = { jobs: 0, failed: [], isDone: false };
/** The command refuses `--worker`, as the action does. */
const FLAGS: Readonly<Record<keyof JobNarrowing, string>> = {
  key: '--key',
  tag: '--tag',
  orderingKey: '--ordering-key',
  error: '--error',
  worker: '--worker',
};

/** Removes all jobs of a list, as far as it is narrowed. */
export function RemoveAllButton(props: JobList & Selection): JSX.Element {
  const { group, answer, state, narrowing } = props;
  const flags = Object.entries(narrowing).map(([name, value]) => ` ${FLAGS[name as keyof JobNarrowing]} ${shellWord(value)}`);
  return h(ActionButton, {
    label: flags.length === 0 ? 'Remove all…' : 'Remove all that match…',
    action: 'removeJobs',
    isDanger: true,
    answer,
    command: `ledgermq group remove-jobs ${shellWord(group)} --topic ${shellWord(answer.topic)} --state ${state}${flags.join('')}`,
    dialog: (onClose) => h(RemoveAllDialog, { ...props, onClose }),
  });
}

const missedText = ({ failed }: Walked): string =>
  failed.map(({ brokerName, message }) => ` Jobs may remain at broker group ${brokerName}: ${message}`).join('');

/** Counts first. Closing the dialog stops the removal after its current step. */
function RemoveAllDialog({ state, narrowing, ...props }: DialogProps & Selection): JSX.Element {
  const { group, answer, onClose } = props;
  const { error, run } = useAction();
  const isOpen = useRef(true);
  const [counted, setCounted] = useState(NOTHING);
  const [removed, setRemoved] = useState<Walked | null>(null);
  const walk = (
    action: 'previewRemove' | 'removeJobs',
    before: Walked,
    show: (walked: Walked) => void,
    from: Pick<Request, 'places'> = {},
  ): void =>
    run(action, { group, topic: answer.topic, state, narrowing, ...from }, ({ removed: jobs, next, failed }) => {
      const walked = { jobs: before.jobs + jobs, failed: [...before.failed, ...failed], isDone: next.length === 0 };
      show(walked);
      if (!walked.isDone && isOpen.current) walk(action, walked, show, { places: next });
    });
  const showRemoved = (walked: Walked): void => {
    setRemoved(walked);
    if (!walked.isDone && isOpen.current) return;
    const text = `Removed ${formatNumberOf(walked.jobs, 'job')}.${walked.isDone ? '' : ' Further jobs may match.'}${missedText(walked)}`;
    finish(props, { text, severity: walked.isDone && walked.failed.length === 0 ? 'good' : 'warning' });
  };
  useEffect(() => {
    walk('previewRemove', NOTHING, setCounted);
    return () => {
      isOpen.current = false;
    };
  }, []);
  const start = (): void => {
    const before = { ...NOTHING, jobs: removed?.jobs ?? 0 };
    setRemoved(before);
    walk('removeJobs', before, showRemoved);
  };
  const isRemoving = removed !== null && error === null;
  const button = {
    type: 'button',
    class: 'danger',
    disabled: !counted.isDone || counted.jobs === 0 || isRemoving,
    onClick: start,
  } as const;
  const { key, tag, orderingKey } = narrowing;
  const effect =
    state === 'delayed'
      ? 'The jobs are cancelled for all groups that read the topic.'
      : [h(Name, { text: group }), ' will never get these jobs.'];
  return h(
    Dialog,
    {
      title: 'Remove jobs',
      onClose,
      cancel: isRemoving ? 'Stop' : 'Keep them',
      buttons: h('button', button, `Remove ${formatNumberOf(counted.jobs, 'job')}`),
    },
    h('p', null, effect, ' That includes matching jobs that have come since they were counted. There is no way back.'),
    facts(
      ['Topic', answer.topic],
      ['State', JOB_STATE_TEXTS[state]],
      ['Error contains', narrowing.error],
      ['Key', key],
      ['Tag', tag],
      ['Ordering key', orderingKey],
    ),
    counted.isDone || error !== null ? null : h('p', { class: 'secondary', role: 'status' }, 'Counting …'),
    counted.failed.length === 0 ? null : h('p', { class: 'warning' }, missedText(counted)),
    removed === null ? null : h('p', { role: 'status' }, `${formatCount(removed.jobs)} of ${formatCount(counted.jobs)} removed`),
    h(Failed, { error }),
  );
}
