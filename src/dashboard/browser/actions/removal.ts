import { type ComponentChildren, h, type JSX } from 'preact';
import { useEffect, useRef, useState } from 'preact/hooks';
import type { FailedGroup, RemovalPlaces, RemovalResult } from '../../api/actions.ts';
import { formatCount, formatNumberOf } from '../../texts/format.ts';
import { Dialog, Failed, type Running, useAction } from '../dialog.ts';
import { type DialogProps, finish } from './jobs.ts';

/** What the steps so far have counted or removed. */
interface Walked {
  readonly count: number;
  readonly replayed: number;
  readonly failed: readonly FailedGroup[];
  readonly isDone: boolean;
}

const NOTHING: Walked = { count: 0, replayed: 0, failed: [], isDone: false };

export interface RemovalProps extends Omit<DialogProps, 'answer'> {
  readonly noun: 'job' | 'dead letter';
  /** Starts the request for one step. */
  readonly step: (
    run: Running['run'],
    isPreview: boolean,
    from: { readonly places?: RemovalPlaces },
    done: (result: RemovalResult) => void,
  ) => void;
  /** Says what will be removed. */
  readonly children?: ComponentChildren;
}

const missedText = ({ failed }: Walked): string =>
  failed.map(({ brokerName, message }) => ` Some may remain at broker group ${brokerName}: ${message}`).join('');

const replayedText = ({ replayed }: Walked): string =>
  `${formatNumberOf(replayed, 'dead letter')} ${replayed === 1 ? 'was replayed, and stays' : 'were replayed, and stay'} in the list as a record.`;

/** Counts first. Closing the dialog stops the removal after its current step. */
export function RemovalDialog({ noun, step, children, ...props }: RemovalProps): JSX.Element {
  const { error, run } = useAction();
  const isOpen = useRef(true);
  const [counted, setCounted] = useState(NOTHING);
  const [removed, setRemoved] = useState<Walked | null>(null);
  const walk = (isPreview: boolean, before: Walked, show: (walked: Walked) => void, from = {}): void =>
    step(run, isPreview, from, ({ removed: count, replayed = 0, next, failed }) => {
      const sums = {
        count: before.count + count,
        replayed: before.replayed + replayed,
        failed: [...before.failed, ...failed],
      };
      const walked = { ...sums, isDone: next.length === 0 };
      show(walked);
      if (!walked.isDone && isOpen.current) walk(isPreview, walked, show, { places: next });
    });
  const showRemoved = (walked: Walked): void => {
    setRemoved(walked);
    if (!walked.isDone && isOpen.current) return;
    const text = `Removed ${formatNumberOf(walked.count, noun)}.${walked.isDone ? '' : ' Further ones may match.'}${missedText(walked)}`;
    finish(props, { text, severity: walked.isDone && walked.failed.length === 0 ? 'good' : 'warning' });
  };
  useEffect(() => {
    walk(true, NOTHING, setCounted);
    return () => {
      isOpen.current = false;
    };
  }, []);
  const start = (): void => {
    const before = { ...NOTHING, count: removed?.count ?? 0 };
    setRemoved(before);
    walk(false, before, showRemoved);
  };
  const isRemoving = removed !== null && error === null;
  const disabled = !counted.isDone || counted.count === 0 || isRemoving;
  return h(
    Dialog,
    {
      title: `Remove ${noun}s`,
      onClose: props.onClose,
      cancel: isRemoving ? 'Stop' : 'Keep them',
      buttons: h(
        'button',
        { type: 'button', class: 'danger', disabled, onClick: start },
        `Remove ${formatNumberOf(counted.count, noun)}`,
      ),
    },
    children,
    counted.replayed === 0 ? null : h('p', null, replayedText(counted)),
    counted.isDone || error !== null ? null : h('p', { class: 'secondary', role: 'status' }, 'Counting …'),
    counted.failed.length === 0 ? null : h('p', { class: 'warning' }, missedText(counted)),
    removed === null
      ? null
      : h('p', { role: 'status' }, `${formatCount(removed.count)} of ${formatCount(counted.count)} removed`),
    h(Failed, { error }),
  );
}
