import { writeU32 } from '../base/bytes.ts';
import type { Budget, Task } from '../base/task.ts';
import { encodeFrame, FRAME_PREFIX_BYTES } from './frame.ts';
import { pack } from './msgpack.ts';

/** Maximum weight for one call of the packer. The weight of a value is about the number of values within it. */
const MAX_WEIGHT = 2_048;
const CHARACTERS_PER_WEIGHT = 32;

/**
 * Encodes a frame without a raw region. It decodes to the same header as that of encodeFrame(): a heavy list or map is
 * its head, followed by its separately packed contents.
 * @param header must not change until the last step
 */
export function* encodeLargeFrame(header: readonly unknown[], budget: Budget): Task<Uint8Array> {
  if (weightOf(header) <= MAX_WEIGHT) return encodeFrame(header);
  const parts: Uint8Array[] = [];
  yield* packList(header, parts, budget);
  const headerBytes = parts.reduce((sum, { length }) => sum + length, 0);
  const frame = new Uint8Array(FRAME_PREFIX_BYTES + headerBytes);
  writeU32(frame, 0, headerBytes);
  let at = FRAME_PREFIX_BYTES;
  for (const part of parts) {
    frame.set(part, at);
    at += part.length;
    if (budget.shouldYield()) yield;
  }
  return frame;
}

/** Stops counting above MAX_WEIGHT, so that weighing a heavy value is quick. */
function weightOf(value: unknown): number {
  if (typeof value === 'string') return 1 + Math.min(MAX_WEIGHT - 1, Math.floor(value.length / CHARACTERS_PER_WEIGHT));
  if (typeof value !== 'object' || value === null) return 1;
  let weight = 1;
  if (Array.isArray(value)) for (let i = 0; i < value.length && weight <= MAX_WEIGHT; i++) weight += weightOf(value[i]);
  else for (const key in value) weight += weightOf((value as Record<string, unknown>)[key]);
  return weight;
}

function* packList(list: readonly unknown[], parts: Uint8Array[], budget: Budget): Task {
  parts.push(headOf(LIST_32, list.length));
  yield* packValues(list, parts, budget);
}

function* packMap(map: object, parts: Uint8Array[], budget: Budget): Task {
  const fields = Object.entries(map);
  parts.push(headOf(MAP_32, fields.length));
  yield* packValues(fields.flat(), parts, budget);
}

/** Packs the values back to back. Light ones share a call of the packer, which costs more than a small value. */
function* packValues(values: readonly unknown[], parts: Uint8Array[], budget: Budget): Task {
  for (let from = 0; from < values.length;) {
    let to = from;
    let weight = 0;
    for (; to < values.length; to++) {
      const more = weightOf(values[to]);
      if (weight + more > MAX_WEIGHT) break;
      weight += more;
    }
    if (to === from) {
      const heavy = values[to++] as object;
      yield* Array.isArray(heavy) ? packList(heavy, parts, budget) : packMap(heavy, parts, budget);
    } else {
      // A list of fewer than 16 values has a head of one byte, and one of up to 65,535 a head of three.
      parts.push(new Uint8Array(pack(values.slice(from, to)).subarray(to - from < 16 ? 1 : 3)));
      if (budget.shouldYield(weight)) yield;
    }
    from = to;
  }
}

/** MessagePack's types for a list and a map whose length follows in 32 bits, big-endian. */
const LIST_32 = 0xdd;
const MAP_32 = 0xdf;

const headOf = (type: number, length: number): Uint8Array =>
  Uint8Array.of(type, length >>> 24, length >>> 16, length >>> 8, length);
