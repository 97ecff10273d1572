import { type ComponentChildren, h, type JSX } from 'preact';
import { counted } from '../../../base/counted.ts';
import type { Actions } from '../../api/actions.ts';
import { formatCount } from '../../texts/format.ts';
import { Dialog, Failed, useAction, usePreview } from '../dialog.ts';
import { finish, type ListDialogProps } from './list-dialog.ts';

interface EndAllProps extends ListDialogProps, Pick<Actions['endJobs']['request'], 'topic' | 'narrowing'> {
  /** Names the jobs. */
  readonly children?: ComponentChildren;
}

/** Removes the matching jobs in all states. Running ones add others, so it cannot keep to the rows of a count. */
export function EndAllDialog({ topic, narrowing, children, ...props }: EndAllProps): JSX.Element {
  const request = { group: props.group, topic, narrowing };
  const preview = usePreview('previewEnd', request);
  const { isRunning, error, run } = useAction();
  const end = (): void =>
    run('endJobs', request, ({ removed, isLowerBound }) => {
      const text = `Removed ${isLowerBound ? 'at least ' : ''}${counted(removed, 'job')}. No matching job is left.`;
      finish(props, { text, severity: 'good' });
    });

  const count =
    preview.answer && `${counted(preview.answer.jobs, 'job')}, ${formatCount(preview.answer.running)} running`;
  const button = { type: 'button', class: 'danger', disabled: isRunning || count === null, onClick: end } as const;
  return h(
    Dialog,
    { title: 'End and remove jobs', onClose: props.onClose, buttons: h('button', button, 'Remove all that match') },
    h(
      'p',
      null,
      'All matching jobs are removed: running, waiting and delayed ones, retries, dead letters, and those that come meanwhile. ',
      'Other groups that read the topic lose the delayed ones, too. There is no way back.',
    ),
    h(
      'p',
      null,
      'Workers abort the signals of the running jobs.',
      narrowing.key !== undefined && ' Their handlers can add no further job with this key.',
    ),
    children,
    preview.error === null && h('p', { role: 'status' }, count === null ? 'Counting …' : `Matching now: ${count}.`),
    h(Failed, { error: error ?? preview.error }),
  );
}
