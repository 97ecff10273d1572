import { h, type JSX } from 'preact';
import type { JobProgress } from '../api/jobs.ts';
import { Name } from './elements.ts';

export function Progress({
  progress,
  label = 'Progress',
}: {
  readonly progress: JobProgress;
  readonly label?: string;
}): JSX.Element {
  if (typeof progress === 'string') return h(Name, { text: progress });

  const { done, total } = progress;
  // Rounded down, so that only complete work fills the bar.
  const percent = Math.min(100, Math.floor((100 * done) / total));
  const fill = h('i', { style: { width: `${percent}%` } });
  return h(
    'span',
    { class: 'progress' },
    h('span', { class: 'meter', role: 'progressbar', 'aria-label': label, 'aria-valuenow': percent }, fill),
    `${done.toLocaleString('en-US')} of ${total.toLocaleString('en-US')}`,
  );
}
