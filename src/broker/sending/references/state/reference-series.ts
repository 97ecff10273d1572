import { type DeliveryReference, WHOLE_BATCH } from './delivery.ts';

/**
 * Whether the reference places a series: `count` neighbouring messages of one batch, whose indexes and origin offsets
 * rise by one. Only retry queues have such references, from `LevelOf.retrySeries` on.
 */
export function placesSeries({ messageIndex, count }: DeliveryReference): boolean {
  return count > 1 && messageIndex !== WHOLE_BATCH;
}

/** The reference for `count` messages of a series, after the first `skipped`. */
export function partOfSeries(reference: DeliveryReference, skipped: number, count: number): DeliveryReference {
  return {
    ...reference,
    messageIndex: reference.messageIndex + skipped,
    originOffset: reference.originOffset + skipped,
    count,
  };
}

/**
 * Counts the references of single messages that can be sent as one series, `first` included. They deliver neighbours of
 * one batch, which is usual when a service that the handler needs was down. The reader then gets one batch, instead of
 * one with a checksum for each message.
 * @param referenceAt the reference that is so many offsets after the first; null if there is none, or if it must not
 * join
 */
export function seriesLength(
  first: DeliveryReference,
  maxReferences: number,
  referenceAt: (distance: number) => DeliveryReference | null,
): number {
  if (first.messageIndex === WHOLE_BATCH) return 1;
  let length = 1;
  while (length < maxReferences && continues(first, referenceAt(length), length)) length++;
  return length;
}

function continues(first: DeliveryReference, reference: DeliveryReference | null, distance: number): boolean {
  return (
    reference !== null &&
    reference.count === 1 &&
    reference.position === first.position &&
    reference.messageIndex === first.messageIndex + distance &&
    reference.attempts === first.attempts &&
    reference.originTopicId === first.originTopicId &&
    reference.originQueueId === first.originQueueId &&
    reference.originOffset === first.originOffset + distance
  );
}
