/**
 * A priority is a queue: a topic with priorities has that many queues in each broker group, and queue n has the
 * messages of priority n. Pops take the highest first. The number is fixed for an incarnation of the topic, so a
 * record without it never removes it.
 */
export const MIN_PRIORITIES = 2;
export const MAX_PRIORITIES = 32;

interface Definition {
  readonly priorities?: number | undefined;
  readonly messageType: string;
  readonly placement: readonly { readonly queues: number }[];
}

/** @returns why a topic cannot be defined like this; null if it can, or has no priorities */
export function prioritiesFault(topic: string, { priorities, messageType, placement }: Definition): string | null {
  if (priorities === undefined) return null;
  if (messageType !== 'normal')
    return `${topic} cannot have priorities and the type fifo: a higher priority overtakes earlier messages`;
  const other = placement.find(({ queues }) => queues !== priorities);
  if (other === undefined) return null;
  return `${topic} has one queue for each of its ${priorities} priorities in every broker group, so it cannot have ${other.queues} queues`;
}

/** The field for a record or route. @param priorities 0: none */
export const prioritiesField = (priorities = 0): { readonly priorities?: number } =>
  priorities === 0 ? {} : { priorities };
