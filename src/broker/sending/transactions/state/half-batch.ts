import { readU32 } from '../../../../base/bytes.ts';
import { shortCrc32 } from '../../../../base/short-crc.ts';
import type { ErrorCode } from '../../../../protocol/errors.ts';
import { type Deferral, halfDelayOf } from '../../../../protocol/half-delay.ts';
import { formatMessageId } from '../../../../protocol/message-id.ts';
import { checkGroupName, MAX_GROUP_CHARACTERS } from '../../../../protocol/names.ts';
import { arePropertiesValid, findPropertyRange, Property } from '../../../../protocol/properties.ts';
import {
  batchCount,
  batchHasSequence,
  batchIdHigh,
  batchIdLow,
  batchPropertiesBytes,
  Unit,
  unitAt,
} from '../../../../protocol/record-batch.ts';
import { nameRefusal } from '../../../state/name-refusal.ts';
import type { DelayLimits } from '../../delay/state/delay-limits.ts';
import { dueOf } from '../../delay/state/timers.ts';

/* Reads and checks the batch of a half message, for the produce service and for apply (transactions.ts). */

/** Properties of a half batch that its transaction needs. */
export interface HalfHeader {
  readonly producerGroup: string;
  /** Time before the first check, ms; null: as the group's setting says. */
  readonly checkImmunityMs: number | null;
  /** null: it is delivered at its commit. */
  readonly delay: Deferral | null;
}

const SECONDS = /^\d{1,9}$/;

/** The properties of the only message. */
const propertiesAt = (body: Uint8Array): number => unitAt(0, 1) + readU32(body, unitAt(0, 0) + Unit.propertiesAt);
const propertiesBytes = (body: Uint8Array): number => readU32(body, unitAt(0, 0) + Unit.propertiesBytes);

/**
 * The producer group that was read last. Half messages arrive in runs of one producer, and a shared string is decoded,
 * checked and hashed once for the run.
 */
let lastGroup = { bytes: new Uint8Array(0), name: '' };
/** The last name that checkGroupName() accepted. */
let lastValidName = '';

/**
 * A half batch has one message, with a sequence and the name of its producer group. It is one transaction, which is
 * stored once however often it is sent. Called before the proposal and at apply, which must agree.
 * @param body a checked batch
 * @returns its header, or why it is refused
 */
export function readHalf(body: Uint8Array): HalfHeader | ErrorCode {
  if (batchCount(body, 0) !== 1 || !batchHasSequence(body, 0)) return 'BAD_REQUEST';
  const from = propertiesAt(body);
  const to = from + propertiesBytes(body);
  if (to > unitAt(0, 1) + batchPropertiesBytes(body, 0)) return 'CORRUPT_BATCH';
  // Malformed properties refuse the batch only if they come before a wanted one, or may hide it. This rule must not
  // change: entries in existing logs were applied by it, and a replay must reach the same result.
  const plain = findPropertyRange(body, from, to, Property.producerGroup);
  const delay = plain === null ? halfDelayOf(body) : null;
  const group = delay === null ? plain : findPropertyRange(body, from, to, Property.delayedProducerGroup);
  if (group === null) return arePropertiesValid(body, from, to) ? 'BAD_REQUEST' : 'CORRUPT_BATCH';
  const producerGroup = groupAt(body, group.from, group.to);
  if (producerGroup === '' || producerGroup.length > MAX_GROUP_CHARACTERS) return 'BAD_REQUEST';
  const immunity = findPropertyRange(body, from, to, Property.checkImmunitySeconds);
  if (immunity === null)
    return arePropertiesValid(body, from, to) ? { producerGroup, checkImmunityMs: null, delay } : 'CORRUPT_BATCH';
  const seconds = textAt(body, immunity.from, immunity.to);
  return { producerGroup, checkImmunityMs: SECONDS.test(seconds) ? Number(seconds) * 1_000 : null, delay };
}

/** @param body accepted by readHalf() @returns undefined if its message has no ordering key */
export function halfKeyHash(body: Uint8Array): number | undefined {
  const from = propertiesAt(body);
  const key = findPropertyRange(body, from, from + propertiesBytes(body), Property.shardingKey);
  return key === null ? undefined : shortCrc32(body, key.from, key.to) >>> 0;
}

export function halfMessageId(body: Uint8Array): string {
  return formatMessageId({ high: batchIdHigh(body, 0), low: batchIdLow(body, 0) });
}

/** Checks a half batch before it is proposed, so that an invalid one does not cost a log entry. */
export function halfRefusal(body: Uint8Array, limits: DelayLimits, logTimeMs: number): ErrorCode | null {
  const half = readHalf(body);
  if (typeof half === 'string') return half;
  if (half.delay !== null) {
    if (!limits.allows(dueOf(half.delay.flag, half.delay.delay, logTimeMs), logTimeMs, 'half')) return 'BAD_DELAY';
  }
  if (half.producerGroup === lastValidName) return null;
  const refusal = nameRefusal(() => checkGroupName(half.producerGroup));
  if (refusal === null) lastValidName = half.producerGroup;
  return refusal?.code ?? null;
}

function groupAt(body: Uint8Array, from: number, to: number): string {
  const { bytes } = lastGroup;
  let same = 0;
  if (bytes.length === to - from) while (same < bytes.length && bytes[same] === body[from + same]) same++;
  // A copy: the memory of a batch is reused.
  if (same !== to - from || same !== bytes.length)
    lastGroup = { bytes: new Uint8Array(body.subarray(from, to)), name: textAt(body, from, to) };
  return lastGroup.name;
}

function textAt(body: Uint8Array, from: number, to: number): string {
  return Buffer.from(body.buffer, body.byteOffset + from, to - from).toString('utf8');
}
