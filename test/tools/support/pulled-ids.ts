import type { PullResponse } from '../../../src/protocol/operations/pull.ts';
import { batchIdLow } from '../../../src/protocol/record-batch.ts';
import type { FakeSession } from './fake-session.ts';

/**
 * For each batch in the answer to a pull, the low part of the id of the first message that the reader is to take from
 * it.
 */
export function pulledIds(session: FakeSession, requestId: number): number[] {
  const raw = session.raws.get(requestId) as Uint8Array;
  let at = 0;
  return (session.answers.get(requestId) as PullResponse).batches.map(({ sizeBytes, reference }) => {
    const first = batchIdLow(raw, at);
    at += sizeBytes;
    return first + (reference?.messageIndex ?? 0);
  });
}
