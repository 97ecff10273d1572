/**
 * # An action on a whole list
 *
 * The dialog first finds the rows of the list, and shows their number. It then sends exactly these rows, in pieces. So
 * the action never touches a row that came after the count.
 */

import { type ComponentChildren, h, type JSX, type RefObject } from 'preact';
import { useEffect, useRef, useState } from 'preact/hooks';
import { counted } from '../../../base/counted.ts';
import type { FailedGroup } from '../../api/actions.ts';
import { formatCount } from '../../texts/format.ts';
import { Dialog, Failed, type Running, useAction } from '../dialog.ts';
import type { Notice } from '../view.ts';
import { finish, type ListDialogProps } from './list-dialog.ts';

/** Rows in one request. */
export const PIECE = 1_000;
/** It also ends the count of a list that grows faster than it is read. */
export const MAX_ROWS = 100_000;

interface Row {
  readonly brokerName: string;
}

interface Step<T> {
  readonly rows: readonly T[];
  readonly next: string | null;
}

interface Outcome {
  readonly count: number;
  readonly isLowerBound?: boolean | undefined;
  readonly failed: readonly FailedGroup[];
}

export interface BulkProps<T> extends ListDialogProps {
  readonly verb: 'Remove' | 'Run';
  readonly noun: 'job' | 'dead letter';
  readonly title: string;
  readonly search: (run: Running['run'], from: { readonly cursor?: string }, done: (step: Step<T>) => void) => void;
  readonly act: (run: Running['run'], rows: readonly T[], done: (outcome: Outcome) => void) => void;
  /** Names the list, and says what will happen. */
  readonly children?: ComponentChildren;
}

interface Found<T> {
  readonly rows: readonly T[];
  readonly isDone: boolean;
  /** The search ended at MAX_ROWS. */
  readonly hasMore: boolean;
}

interface Progress<T> extends Outcome {
  /** The rows that are still to be sent. */
  readonly rest: readonly T[];
}

function useFound<T>(search: BulkProps<T>['search'], run: Running['run'], isOpen: RefObject<boolean>): Found<T> {
  const [found, setFound] = useState<Found<T>>({ rows: [], isDone: false, hasMore: false });
  useEffect(() => {
    // A retry that has failed again during the search is listed twice.
    const distinct = new Map<string, T>();
    const take = (step: Step<T>): void => {
      for (const row of step.rows) distinct.set(JSON.stringify(row), row);
      const { next } = step;
      const goesOn = next !== null && distinct.size < MAX_ROWS && isOpen.current === true;
      setFound({ rows: [...distinct.values()], isDone: !goesOn, hasMore: next !== null && !goesOn });
      if (goesOn) search(run, { cursor: next }, take);
    };
    search(run, {}, take);
  }, []);
  return found;
}

/** After a failure it goes on where it was. Closing the dialog stops it after the current piece. */
export function BulkDialog<T extends Row>(props: BulkProps<T>): JSX.Element {
  const { verb, noun, title, search, act, onClose, children } = props;
  const { error, run } = useAction();
  const isOpen = useRef(true);
  const found = useFound(search, run, isOpen);
  const [progress, setProgress] = useState<Progress<T> | null>(null);
  useEffect(
    () => () => {
      isOpen.current = false;
    },
    [],
  );

  const send = (before: Progress<T>): void => {
    setProgress(before);
    if (before.rest.length === 0 || !isOpen.current) finish(props, noticeOf(props, found, before));
    else act(run, before.rest.slice(0, PIECE), (outcome) => send(advanced(before, outcome)));
  };
  const start = (): void =>
    // The piece that failed may have been done in part.
    send(progress === null ? { count: 0, failed: [], rest: found.rows } : { ...progress, isLowerBound: true });

  const total = found.rows.length;
  const left = progress?.rest.length ?? total;
  const isSending = progress !== null && error === null;
  const isUncounted = !found.isDone && error !== null;
  const button = {
    type: 'button',
    class: verb === 'Remove' ? 'danger' : 'main',
    disabled: !found.isDone || left === 0 || isSending,
    onClick: start,
  } as const;
  return h(
    Dialog,
    {
      title,
      onClose,
      cancel: isSending ? 'Stop' : 'Cancel',
      buttons: h('button', button, isUncounted ? verb : `${verb} ${counted(left, noun)}`),
    },
    children,
    found.hasMore &&
      h('p', { class: 'warning' }, `These are the first ${noun}s. Repeat this afterwards for the others.`),
    !found.isDone && error === null && h('p', { class: 'secondary', role: 'status' }, 'Counting …'),
    progress !== null && h('p', { role: 'status' }, `${formatCount(total - left)} of ${formatCount(total)} done`),
    h(Failed, { error }),
  );
}

/** Further pieces leave out a broker group that has failed: each would wait for it as long again. */
function advanced<T extends Row>(before: Progress<T>, { count, isLowerBound, failed }: Outcome): Progress<T> {
  return {
    count: before.count + count,
    isLowerBound: before.isLowerBound === true || isLowerBound === true,
    failed: [...before.failed, ...failed],
    rest: before.rest.slice(PIECE).filter(({ brokerName }) => failed.every((each) => each.brokerName !== brokerName)),
  };
}

function noticeOf<T>({ verb, noun }: BulkProps<T>, found: Found<T>, progress: Progress<T>): Notice {
  const { count, failed, rest } = progress;
  const missing = found.rows.length - rest.length - count;
  const isUnsure = missing > 0 && progress.isLowerBound === true;
  const number = counted(count, noun);
  const done =
    verb === 'Remove'
      ? `Removed ${isUnsure ? 'at least ' : ''}${number}.`
      : `${isUnsure ? 'At least ' : ''}${number} can run now.`;

  const remarks = [
    missing > 0 && !isUnsure && failed.length === 0 && `${formatCount(missing)} had changed since the count.`,
    isUnsure && failed.length === 0 && 'An answer was lost: check the list.',
    (found.hasMore || rest.length > 0) && 'Further ones may match.',
    ...failed.map(({ brokerName, message }) => `Some may remain at broker group ${brokerName}: ${message}`),
  ].filter((remark) => remark !== false);
  return { text: [done, ...remarks].join(' '), severity: remarks.length === 0 ? 'good' : 'warning' };
}
