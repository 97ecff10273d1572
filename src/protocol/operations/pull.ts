import type { PulledBatch } from '../pulled-batch.ts';
import { u16, u32, u53 } from '../schema.ts';
import { BATCH_FIELDS, batchesOfFlat, flat, flattenBatches } from './flat.ts';
import { namedBatches } from './messages.ts';
import { type BodyCodec, name, operation } from './operation.ts';

/** The member of a pull without a group that only shows messages to an operator. It leaves an unread topic unread. */
export const LOOKING_MEMBER = '%LOOK%';

export interface PullRequest {
  readonly topic: string;
  readonly queueId: number;
  readonly offset: number;
  readonly maxBytes: number;
  readonly maxMessages: number;
  /** Long poll: ms to wait when there are no messages; 0 = respond at once. */
  readonly waitMs: number;
  /** Set by group members, and used to fence a previous owner. A pull without a group leaves `group` empty. */
  readonly group: string;
  readonly member: string;
  readonly epoch: number;
  /** Wanted tag hashes; empty = all. Batches without a match are not sent. */
  readonly tagHashes: readonly number[];
  /** SQL92 over the messages' properties (docs/reference/rules.md); missing = all. */
  readonly filter?: string;
  /**
   * The leader suggested this replica (PullResponse.suggest). A follower serves what it has applied, or responds with
   * NOT_LEADER.
   */
  readonly suggested?: boolean;
  /**
   * The client reads references with a count (PulledReference). Only for a broker whose hello has `series`: others
   * would not see `suggested` beside it.
   */
  readonly series?: boolean;
}
/** Raw region: the batches, back to back. */
export interface PullResponse {
  readonly minOffset: number;
  readonly maxOffset: number;
  /** Offset of the next pull: after everything that this response covers, filtered batches included. */
  readonly nextOffset: number;
  readonly batches: readonly PulledBatch[];
  /** The replica to read from next, a follower of the group; missing = the leader. The client may ignore it. */
  readonly suggest?: number;
}

const MAX_PULL_BATCHES = 65_536;
const MAX_TAG_HASHES = 256;
const REQUEST_FIELDS = 9;
const RESPONSE_FIELDS = 3;

/** [topic, queueId, offset, maxBytes, maxMessages, waitMs, group, member, epoch, tagHash…] */
const request: BodyCodec<PullRequest> = {
  encode(body) {
    const { topic, queueId, offset, maxBytes, maxMessages, waitMs, group, member, epoch } = body;
    const wire: (number | string)[] = [topic, queueId, offset, maxBytes, maxMessages, waitMs, group, member, epoch];
    for (const hash of body.tagHashes) wire.push(hash);
    return wire;
  },
  decode(value) {
    const wire = flat(value, REQUEST_FIELDS, 1, MAX_TAG_HASHES);
    const tagHashes: number[] = [];
    for (let at = REQUEST_FIELDS; at < wire.length; at++) tagHashes.push(u32(wire[at], 'tagHashes'));
    return {
      topic: name(wire[0], 'topic'),
      queueId: u16(wire[1], 'queueId'),
      offset: u53(wire[2], 'offset'),
      maxBytes: u32(wire[3], 'maxBytes'),
      maxMessages: u32(wire[4], 'maxMessages'),
      waitMs: u32(wire[5], 'waitMs'),
      group: name(wire[6], 'group'),
      member: name(wire[7], 'member'),
      epoch: u53(wire[8], 'epoch'),
      tagHashes,
    };
  },
  mapOffsets: (body, change) => ({ ...body, offset: change(body.offset, 'boundary', body) }),
};

/** [minOffset, maxOffset, nextOffset, (baseOffset, logTimeMs, position, sizeBytes)…] */
const response: BodyCodec<PullResponse> = {
  encode(body) {
    return flattenBatches(body.batches, [body.minOffset, body.maxOffset, body.nextOffset]);
  },
  decode(value) {
    const wire = flat(value, RESPONSE_FIELDS, BATCH_FIELDS, MAX_PULL_BATCHES);
    return {
      minOffset: u53(wire[0], 'minOffset'),
      maxOffset: u53(wire[1], 'maxOffset'),
      nextOffset: u53(wire[2], 'nextOffset'),
      batches: batchesOfFlat(wire, RESPONSE_FIELDS),
    };
  },
  mapOffsets: (body, change, scope) => ({
    ...body,
    minOffset: change(body.minOffset, 'boundary', scope),
    maxOffset: change(body.maxOffset, 'boundary', scope),
    nextOffset: change(body.nextOffset, 'boundary', scope),
    batches: namedBatches.mapOffsets?.(body.batches, change, scope) ?? body.batches,
  }),
};

/** The leader serves every client, a follower only those that the leader sent to it, or that pull without a group. */
export const pull = operation(11, {
  needs: { topic: 'Sub', group: 'Sub' },
  answeredBy: 'any',
  needsItsClient: true,
  request,
  response,
});
