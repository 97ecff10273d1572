/**
 * The schemas of queue offsets. A broker group whose log has lost its end shifts the offsets in all requests and
 * answers (src/broker/storage/shift), and finds them by these schemas. So every field with an offset must use one of them.
 */
import { type OffsetKind, type Schema, u53, u53OrNone, withOffsets } from './schema.ts';

/** Each shift is a multiple of this. Replicas must agree on the number, so it never changes. */
export const SHIFT_STEP = 10_000_000;

function offsetOf(kind: OffsetKind, range: Schema<number>): Schema<number> {
  return withOffsets(
    (value, name) => range(value, name),
    (offset, change, scope) => (offset < 0 ? offset : change(offset, kind, scope)),
  );
}

/** Names one message. */
export const messageOffset = offsetOf('message', u53);
export const messageOffsetOrNone = offsetOf('message', u53OrNone);
/** Lies between two messages: where a reader continues, or where a range begins or ends. */
export const boundaryOffset = offsetOf('boundary', u53);
export const boundaryOffsetOrNone = offsetOf('boundary', u53OrNone);
