/** Finds the streams whose consumers have not finished messages with ordering keys. */
import type { GroupPort } from '../../client/admin/every-group.ts';
import { groupsAt } from '../../client/admin/partial-lists.ts';
import { ReceivedBatch } from '../../client/message.ts';
import type { GroupQueue } from '../../protocol/operations/groups.ts';
import { Op } from '../../protocol/operations.ts';

/** Of each queue. A stream with keys has them on most messages, and reading a whole backlog would take minutes. */
const SAMPLE = { maxMessages: 100, maxBytes: 256 * 1024 } as const;

/** The unconsumed messages of one consumer group in one queue. */
export interface Backlog extends GroupQueue {
  readonly brokerName: string;
  readonly group: string;
}

export async function backlogsAt(port: GroupPort, brokerName: string, timeoutMs: number): Promise<Backlog[]> {
  const backlogs: Backlog[] = [];
  for (const { group, lag } of await groupsAt(port, brokerName, timeoutMs)) {
    if (lag === 0) continue;
    const { queues } = (await port.askLeader(brokerName, Op.groupDescribe, { group }, timeoutMs)).body;
    for (const queue of queues) if (queue.lag > 0) backlogs.push({ ...queue, brokerName, group });
  }
  return backlogs;
}

export async function beginsWithKeys(port: GroupPort, backlog: Backlog, timeoutMs: number): Promise<boolean> {
  const { topic, brokerName, queueId, maxOffset, lag, doneAhead = 0 } = backlog;
  // The group may have committed nothing yet.
  const offset = maxOffset - lag - doneAhead;
  const request = { topic, queueId, offset, ...SAMPLE, waitMs: 0, group: '', member: '', epoch: 0, tagHashes: [] };
  const { body, raw } = await port.askLeader(brokerName, Op.pull, request, timeoutMs);

  let at = 0;
  for (const { baseOffset, logTimeMs, sizeBytes, reference } of body.batches) {
    const batch = new ReceivedBatch(
      raw.subarray(at, at + sizeBytes),
      { topic, brokerName, queueId },
      baseOffset,
      logTimeMs,
      reference,
    );
    for (let each = Math.max(baseOffset, offset); each < batch.endOffset; each++)
      if (batch.at(each).orderingKey !== undefined) return true;
    at += sizeBytes;
  }
  return false;
}
