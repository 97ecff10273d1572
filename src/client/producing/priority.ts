import { LedgerError } from '../../protocol/errors.ts';
import { MAX_PRIORITIES } from '../../protocol/priorities.ts';
import { Property, type PropertyList } from '../../protocol/properties.ts';
import { type Field, whole } from '../options/field.ts';
import type { Message } from '../types.ts';

export const PRIORITY: Field<number> = whole(0, MAX_PRIORITIES - 1);

/** Adds the priority of a message to its reserved properties. @throws LedgerError BAD_REQUEST */
export function withPriority(reserved: PropertyList, { priority }: Message): PropertyList {
  if (priority === undefined || priority === null) return reserved;
  return [...reserved, [Property.priority, String(PRIORITY.read(priority, 'priority'))]];
}

/**
 * Checks a message against its topic.
 * @param priorities of the topic; 0: none
 * @param hasKey the message is to keep an order
 * @throws LedgerError BAD_REQUEST
 */
export function checkPriority(
  { topic, priority, queue }: Pick<Message, 'topic' | 'priority' | 'queue'>,
  priorities: number,
  hasKey: boolean,
): void {
  const refusal = (text: string): LedgerError => new LedgerError('BAD_REQUEST', text);
  const wanted = priority ?? queue?.queueId ?? 0;
  if (priorities === 0) {
    if ((priority ?? 0) === 0) return;
    throw refusal(
      `${topic} has no priorities, and a topic gets them only when it is created: \`ledgermq topic create NAME --priorities 4\``,
    );
  }
  if (wanted >= priorities) throw refusal(`${topic} has the priorities 0 to ${priorities - 1}, not ${wanted}`);
  if (hasKey)
    throw refusal(
      `${topic} has priorities, which overtake earlier messages, so its messages cannot have an ordering key`,
    );
  if (queue !== undefined && queue.queueId !== wanted)
    throw refusal(`priority ${wanted} of ${topic} is queue ${wanted}, not ${queue.queueId}: leave out queue`);
}
