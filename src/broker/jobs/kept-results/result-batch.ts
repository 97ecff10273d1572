/** A kept result is a message. Its key names the job, and its body has the position of its note, followed by the JSON. */
import { readU53, writeU53 } from '../../../base/bytes.ts';
import { messagesWithKey } from '../../../protocol/batch-keys.ts';
import { INDEX_UNIT_BYTES } from '../../../protocol/record-batch.ts';
import { type BatchMessage, encodeBatch } from '../../../protocol/record-batch-encoder.ts';
import { BatchReader } from '../../../protocol/record-batch-reader.ts';

/** Each batch takes a retained unit of the state, and is read whole for any of its results. */
const BATCH_BYTES = 64 * 1024;
const POSITION_BYTES = 8;
const HEADER = { producerId: 0, producerEpoch: 0, firstSequence: 0, idHigh: Buffer.from('RESULTS.') } as const;

export interface KeptResult {
  readonly key: string;
  /** Of its note. It tells the newest result of a job that has run again: copies change the order in the log. */
  readonly position: number;
  readonly json: string;
}

/** Topic ids are never reused, so a topic that is created again does not find the results of the deleted one. */
export const resultKey = (topicId: number, group: string, id: string): string => `${topicId}:${group}:${id}`;

/** About what it adds to a batch. */
export const sizeOf = ({ key, json }: KeptResult): number => INDEX_UNIT_BYTES + key.length + POSITION_BYTES + Buffer.byteLength(json);

/** @param results in the order of the log */
export function* batchesOf(results: readonly KeptResult[], bornTimeMs: number): Generator<Uint8Array> {
  const messages: BatchMessage[] = [];
  let bytes = 0;
  for (const result of results) {
    const body = Buffer.allocUnsafe(POSITION_BYTES + Buffer.byteLength(result.json));
    writeU53(body, 0, result.position);
    body.write(result.json, POSITION_BYTES);
    messages.push({ body, bornTimeMs, keys: [result.key] });

    bytes += sizeOf(result);
    if (bytes < BATCH_BYTES && result !== results.at(-1)) continue;
    yield encodeBatch(messages.splice(0), { ...HEADER, idLow: result.position }).bytes;
    bytes = 0;
  }
}

export class ResultBatch {
  readonly #bytes: Uint8Array;
  readonly #reader: BatchReader;

  constructor(bytes: Uint8Array) {
    this.#bytes = bytes;
    this.#reader = new BatchReader(bytes, 0);
  }

  newest(key: string): KeptResult | undefined {
    const [index] = messagesWithKey(this.#bytes, key, Number.POSITIVE_INFINITY);
    if (index === undefined) return undefined;
    const body = this.#reader.body(index);
    return { key, position: readU53(body, 0), json: body.toString('utf8', POSITION_BYTES) };
  }
}
