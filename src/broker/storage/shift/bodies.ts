/** Translates the offsets in requests and answers. Without a shift, a body is returned as it is. */
import { dlqTopicOf } from '../../../protocol/names.ts';
import type { BodyCodec } from '../../../protocol/operations/operation.ts';
import type { OffsetChange } from '../../../protocol/schema.ts';
import type { OffsetShift } from './state.ts';

/**
 * Removes the shift (`state.ts`) from a request, before a service gets it. A request that names a group and no topic is
 * about that group's dead letters.
 */
export function withPlainOffsets<T>(codec: BodyCodec<T>, body: T, shift: OffsetShift): T {
  if (shift.current === 0 || codec.mapOffsets === undefined) return body;

  const plain: OffsetChange = (offset, kind, { group = '', topic = dlqTopicOf(group), queueId = 0 }) =>
    shift.plain(offset, kind, topic, queueId);
  return codec.mapOffsets(body, plain, {});
}

/** Adds the shift to an answer or a push, before the gateway sends it to a client. */
export function withShiftedOffsets<T>(codec: BodyCodec<T>, body: T, shift: number): T {
  if (shift === 0 || codec.mapOffsets === undefined) return body;

  // A client may have stored any offset, and must still be able to decode the answer.
  return codec.mapOffsets(body, (offset) => Math.min(offset + shift, Number.MAX_SAFE_INTEGER), {});
}
