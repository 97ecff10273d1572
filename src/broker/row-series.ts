import { type DeliveryRow, WHOLE_BATCH } from './delivery.ts';

/**
 * Counts the rows that one reference can stand for, `first` included. They deliver neighbouring messages of one batch, which is usual when
 * a service that the handler needs was down. The reader then gets one batch, instead of one with its own checksum for each message.
 * @param rowAt the row that is so many offsets after the first; null if there is none, or if it must not join
 */
export function seriesLength(first: DeliveryRow, maxRows: number, rowAt: (distance: number) => DeliveryRow | null): number {
  if (first.messageIndex === WHOLE_BATCH) return 1;
  let length = 1;
  while (length < maxRows && continues(first, rowAt(length), length)) length++;
  return length;
}

function continues(first: DeliveryRow, row: DeliveryRow | null, distance: number): boolean {
  return (
    row !== null &&
    row.position === first.position &&
    row.messageIndex === first.messageIndex + distance &&
    row.attempts === first.attempts &&
    row.originTopicId === first.originTopicId &&
    row.originQueueId === first.originQueueId &&
    row.originOffset === first.originOffset + distance
  );
}
