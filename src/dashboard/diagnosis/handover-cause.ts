import type { MessageQueue } from '../../client/messages/message-queue.ts';
import type { GroupDescription } from '../../protocol/operations/groups.ts';
import type { Cause } from './findings.ts';

type Part = Pick<GroupDescription, 'group' | 'waits' | 'queues'> & { readonly brokerName: string };

/** Puts the wait for a topic's former queues before the reason why those are not finished yet. */
export function withHandover(cause: Cause | null, parts: readonly Part[]): Cause | null {
  const text = sealText(parts) ?? loanText(parts);
  if (text === null) return cause;
  return cause === null || cause.kind === 'guess'
    ? { text, kind: 'measured' }
    : { ...cause, text: `${text} ${cause.text}` };
}

/** A queue that waits at a seal does not move, but its next message is not to blame. */
export function withoutSealed<Queue extends MessageQueue>(queues: readonly Queue[], parts: readonly Part[]): Queue[] {
  const seals = parts.flatMap(({ brokerName, waits = [] }) =>
    waits.flatMap(({ topic, queueIds }) => (queueIds ? { brokerName, topic, unfinished: new Set(queueIds) } : [])),
  );
  return queues.filter(({ brokerName, topic, queueId }) =>
    seals.every((seal) => seal.brokerName !== brokerName || seal.topic !== topic || seal.unfinished.has(queueId)),
  );
}

function sealText(parts: readonly Part[]): string | null {
  const waits = parts.flatMap(({ waits: all = [] }) => all.filter(({ kind }) => kind === 'seal'));
  const topic = waits[0]?.topic;
  const places = new Set(waits.flatMap((wait) => (wait.topic === topic ? wait.brokerNames : [])));
  if (places.size === 0) return null;
  const wait = `The keys of ${topic} have moved, so newer messages wait until the older ones in broker group ${[...places].sort().join(', ')} are finished.`;
  return `${wait}${firstText(parts, topic, places)} To give up their order, run "ledgermq group end-wait ${parts[0]?.group}".`;
}

/** Names the first unfinished message before the seal. */
function firstText(parts: readonly Part[], topic: string | undefined, places: ReadonlySet<string>): string {
  for (const { brokerName, queues, waits = [] } of parts.filter((part) => places.has(part.brokerName))) {
    // A broker group without newer messages reports no wait, and all its messages are older ones.
    const queueIds = waits.find((wait) => wait.topic === topic && wait.kind === 'seal')?.queueIds;
    const older = queueIds && new Set(queueIds);
    const queue = queues.find((each) => each.topic === topic && each.lag > 0 && older?.has(each.queueId) !== false);
    if (queue === undefined) continue;

    const offset = queue.maxOffset - queue.lag - (queue.doneAhead ?? 0);
    return ` One of them is the message at offset ${offset} of the queue ${topic} ${brokerName}/${queue.queueId}.`;
  }
  return '';
}

function loanText(parts: readonly Part[]): string | null {
  for (const { brokerName, waits = [] } of parts) {
    const wait = waits.find(({ kind }) => kind === 'loan');
    if (wait === undefined) continue;

    const text = `${wait.topic} has moved, and its jobs in broker group ${brokerName} wait while ${wait.brokerNames.join()} uses the limit.`;
    const price = 'The queue has an order or limits for its keys, so even urgent jobs wait for the older ones there.';
    return wait.isInOrder === true ? `${text} ${price}` : text;
  }
  return null;
}
