import { h, type JSX } from 'preact';
import { counted } from '../../../base/counted.ts';
import type { QueueMove, ResetPreview, ResetResult } from '../../api/actions.ts';
import { missedText } from '../../texts/missed-texts.ts';
import { changedQueuesText } from '../../texts/reset-texts.ts';
import { Dialog, Failed, useAction, usePreview } from '../dialog.ts';
import { Name } from '../elements.ts';
import type { NextStep, Notice } from '../view.ts';
import { Effect, jobVerbOf, keyOf } from './reset-effect.ts';

/** What was reset, and where to say so. */
export interface ResetPlace {
  readonly group: string;
  readonly topic: string;
  readonly hasJobs?: boolean;
  readonly notify: (notice: Notice) => void;
  readonly refresh: () => void;
}

const PARTLY_MOVED = 'A part of the queue stayed where it is, because it has moved since the jobs were counted.';

/** Says what a reset did, and offers to restore the previous offsets. */
export function resetNotice(place: ResetPlace, result: ResetResult, done = movedText(place, result, 'moved')): Notice {
  return withRestore(place, noticeOf(place, done, result), result.restore);
}

function movedText({ hasJobs }: ResetPlace, { moved }: ResetResult, verb: string): string {
  if (!hasJobs) return `${counted(moved, 'queue')} ${verb}`;
  return moved > 0 ? 'the workers continue at the new place' : 'nothing has moved';
}

function keptText(kept: ResetResult['kept'], hasJobs: boolean | undefined): string {
  if (kept.length === 0) return '';
  return hasJobs ? PARTLY_MOVED : `${counted(kept.length, 'queue')} stayed: ${kept[0]?.reason}`;
}

function noticeOf({ group, topic, hasJobs }: ResetPlace, done: string, { kept, failed }: ResetResult): Notice {
  const parts = [`${group}, ${topic}: ${done}.`, keptText(kept, hasJobs), missedText(failed)];
  return {
    text: parts.filter((part) => part !== '').join(' '),
    severity: kept.length + failed.length === 0 ? 'good' : 'warning',
  };
}

function withRestore(place: ResetPlace, notice: Notice, queues: readonly QueueMove[]): Notice {
  if (queues.length === 0) return notice;
  const dialog: NextStep['dialog'] = (onClose, onDone) => h(RestoreDialog, { place, queues, onClose, onDone });
  return { ...notice, next: { label: place.hasJobs ? 'Undo…' : 'Restore the previous offsets…', dialog } };
}

interface RestoreProps {
  readonly place: ResetPlace;
  /** Their `to` is the previous offset. */
  readonly queues: readonly QueueMove[];
  readonly onClose: () => void;
  readonly onDone: () => void;
}

/** The group may have gone on since the reset, so restoring has a preview of its own. */
function RestoreDialog({ place, queues, onClose, onDone }: RestoreProps): JSX.Element {
  const { group, topic, hasJobs = false, notify, refresh } = place;
  const preview = usePreview('previewRestore', { group, topic, queues });
  const plan = preview.answer;
  const { isRunning, error, run } = useAction();
  const restore = (): void => {
    run('reset', { group, topic, queues: plan?.queues ?? [] }, (result) => {
      const failed = [...(plan?.failed ?? []), ...result.failed];
      // Nothing else knows the previous offsets, so those that were not restored are offered again.
      const kept = new Set(result.kept.map(keyOf));
      const missing = queues.filter(
        (queue) => kept.has(keyOf(queue)) || failed.some(({ brokerName }) => brokerName === queue.brokerName),
      );
      onDone();
      notify(withRestore(place, noticeOf(place, movedText(place, result, 'restored'), { ...result, failed }), missing));
      refresh();
    });
  };
  return h(
    Dialog,
    {
      title: [
        hasJobs ? 'Undo the move of ' : 'Restore the offsets of ',
        h(Name, { text: group }),
        ' in ',
        h(Name, { text: topic }),
      ],
      onClose,
      buttons: h(
        'button',
        {
          type: 'button',
          class: 'danger',
          disabled: plan === null || plan.queues.length === 0 || isRunning,
          onClick: restore,
        },
        verbOf(plan, hasJobs),
      ),
    },
    plan === null ? null : h(Effect, { group, plan, hasJobs }),
    plan === null && preview.error === null ? h('p', { class: 'secondary' }, 'Counting …') : null,
    h(Failed, { error: preview.error ?? error }),
  );
}

function verbOf(plan: ResetPreview | null, hasJobs: boolean): string {
  if (plan === null) return 'Restore';
  return hasJobs ? jobVerbOf(plan) : `Restore ${changedQueuesText(plan.queues)}`;
}
