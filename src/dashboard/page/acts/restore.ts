import type { QueueMove, ResetResult } from '../../act-api.ts';
import { act } from '../connection.ts';
import { formatNumberOf } from '../format.ts';
import type { Notice } from '../view.ts';

/** What was reset, and where to say so. */
export interface ResetPlace {
  readonly group: string;
  readonly topic: string;
  readonly notify: (notice: Notice) => void;
  readonly refresh: () => void;
}

/** Says what a reset did, and offers the way back. */
export function resetNotice(place: ResetPlace, result: ResetResult, done = `${formatNumberOf(result.moved, 'queue')} moved`): Notice {
  return withRestore(place, noticeOf(place, done, result), result.restore);
}

function noticeOf({ group, topic }: ResetPlace, done: string, { kept, failed }: ResetResult): Notice {
  const parts = [
    `${group}, ${topic}: ${done}.`,
    kept.length === 0 ? '' : `${formatNumberOf(kept.length, 'queue')} stayed: ${kept[0]?.reason}`,
    failed.length === 0 ? '' : `No answer from ${failed.map(({ brokerName }) => brokerName).join(', ')}.`,
  ];
  return { text: parts.filter((part) => part !== '').join(' '), severity: kept.length + failed.length === 0 ? 'good' : 'warning' };
}

function withRestore(place: ResetPlace, notice: Notice, queues: readonly QueueMove[]): Notice {
  if (queues.length === 0) return notice;
  return { ...notice, next: { label: 'Restore the previous offsets', run: () => void restore(place, queues) } };
}

/** Nothing else knows the previous offsets, so those that were not restored are offered again. */
async function restore(place: ResetPlace, queues: readonly QueueMove[]): Promise<void> {
  const { group, topic, notify, refresh } = place;
  notify({ text: `${group}, ${topic}: restoring the previous offsets …`, severity: 'good' });
  try {
    const result = await act('reset', { group, topic, queues });
    const missing = queues.filter((queue) => result.failed.some(({ brokerName }) => brokerName === queue.brokerName));
    notify(withRestore(place, noticeOf(place, `${formatNumberOf(result.moved, 'queue')} restored`, result), missing));
  } catch (error) {
    notify(withRestore(place, { text: `${group}, ${topic}: not restored. ${(error as Error).message}`, severity: 'warning' }, queues));
  }
  refresh();
}
