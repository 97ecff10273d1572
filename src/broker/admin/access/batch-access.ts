/**
 * The permissions that a batch needs besides Pub on its topic: for a half message, and for jobs that wait for other
 * jobs (`after`). They depend on the batch's contents, so sends and moves check them once the batch is verified.
 */
import { onTopic } from '../../../protocol/access/actions.ts';
import { topicsOfAfter } from '../../../protocol/after-list.ts';
import { findMessageProperty } from '../../../protocol/batch-keys.ts';
import { bodiesWithin } from '../../../protocol/batch-part.ts';
import { LedgerError } from '../../../protocol/errors.ts';
import type { OperationName } from '../../../protocol/operations.ts';
import { Property } from '../../../protocol/properties.ts';
import { BatchFlag, batchCount, batchFlags } from '../../../protocol/record-batch.ts';
import type { Session } from '../../requests/session.ts';
import type { Access } from './access.ts';

const AFTER = Buffer.from(Property.after);
/** Limit for all different `after` lists of one batch together, once inflated. They are read in one turn. */
const MAX_LIST_BYTES = 16 * 1024 * 1024;

/** @param batch has passed checkBatch() @returns null if the session may store it */
export function batchRefusal(
  access: Access,
  session: Session,
  operation: OperationName,
  topic: string,
  batch: Uint8Array,
): LedgerError | null {
  if (access.isUnrestricted(session)) return null;

  // A transaction check contains its message, so a producer that may not read it would get no checks. A transaction
  // whose outcome is lost would then be rolled back.
  const refusal =
    (batchFlags(batch, 0) & BatchFlag.half) === 0 ? null : access.unsentRefusal(session, operation, topic);
  if (refusal !== null) return new LedgerError('NO_PERMISSION', refusal);

  // One search of the properties spares most batches a look at each message.
  const mayWait = Buffer.from(batch.buffer, batch.byteOffset, bodiesWithin(batch, 0).at).includes(AFTER);
  return mayWait ? partsRefusal(access, session, operation, batch) : null;
}

/**
 * The sender of a job needs Pub or Sub on the topics of the job's parts. Otherwise it could spy on other users' jobs:
 * the worker reads the parts' results with its own permissions, and the job's state reveals when the parts end.
 */
function partsRefusal(
  access: Access,
  session: Session,
  operation: OperationName,
  batch: Uint8Array,
): LedgerError | null {
  const lists = new Set<string>();
  for (let i = 0; i < batchCount(batch, 0); i++) {
    const after = findMessageProperty(batch, i, Property.after);
    if (after !== null) lists.add(Buffer.from(after).toString());
  }

  let listBytes = 0;
  for (const list of lists) {
    const { topics, sizeBytes } = topicsOfAfter(list);
    listBytes += sizeBytes;
    if (listBytes > MAX_LIST_BYTES) {
      const limit = `the lists in \`after\` of one batch may have ${MAX_LIST_BYTES} bytes`;
      return new LedgerError('BAD_REQUEST', `${limit}, and these have more: add fewer such jobs at once`);
    }

    const needs = topics.map((topic) => onTopic(topic, ['Pub', 'Sub']));
    const refusal = access.refusalOf(session, operation, needs);
    if (refusal !== null) return new LedgerError('NO_PERMISSION', `${refusal}. The job's \`after\` names a job there`);
  }
  return null;
}
