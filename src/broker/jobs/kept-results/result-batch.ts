/**
 * The format of preserved results (`service.ts`). Each is a message in a hidden topic. Its key names the job, but lacks
 * the last digit of the id: the *shared key*. The parts of a flow have consecutive ids, so one search of the index
 * serves 16 of them. The body has the position of the note, that digit, and the JSON.
 */
import { readU53, writeU53 } from '../../../base/bytes.ts';
import { messagesWithKey } from '../../../protocol/batch-keys.ts';
import { INDEX_UNIT_BYTES } from '../../../protocol/record-batch.ts';
import { type BatchMessage, encodeBatch } from '../../../protocol/record-batch-encoder.ts';
import { BatchReader } from '../../../protocol/record-batch-reader.ts';

/** A compromise: each batch takes a retained unit of the state, but is read whole for any of its results. */
const BATCH_BYTES = 64 * 1024;
const Body = { position: 0, digit: 8, json: 9 } as const;
const HEADER = { producerId: 0, producerEpoch: 0, firstSequence: 0, idHigh: Buffer.from('RESULTS.') } as const;

export interface KeptResult {
  readonly key: string;
  /**
   * The log position of the result's note. If a job has run again, the highest one is its newest result. The position
   * of the batch cannot tell that, because copies change the order in the log.
   */
  readonly position: number;
  readonly json: string;
}

/** Topic ids are never reused, so a topic that is created again does not find the results of the deleted one. */
export const resultKey = (topicId: number, group: string, id: string): string => `${topicId}:${group}:${id}`;

export const sharedKeyOf = (key: string): string => key.slice(0, -1);
const digitOf = (key: string): number => key.charCodeAt(key.length - 1);

/** About the bytes that a result adds to a batch. */
export const sizeOf = ({ key, json }: KeptResult): number =>
  INDEX_UNIT_BYTES + key.length + Body.json + Buffer.byteLength(json);

/** @param results in the order of the log */
export function* batchesOf(results: readonly KeptResult[], bornTimeMs: number): Generator<Uint8Array> {
  const messages: BatchMessage[] = [];
  let bytes = 0;
  for (const result of results) {
    const body = Buffer.allocUnsafe(Body.json + Buffer.byteLength(result.json));
    writeU53(body, Body.position, result.position);
    body[Body.digit] = digitOf(result.key);
    body.write(result.json, Body.json);
    messages.push({ body, bornTimeMs, keys: [sharedKeyOf(result.key)] });

    bytes += sizeOf(result);
    if (bytes < BATCH_BYTES && result !== results.at(-1)) continue;
    yield encodeBatch(messages.splice(0), { ...HEADER, idLow: result.position }).bytes;
    bytes = 0;
  }
}

/** Finds the result of a job in one batch of preserved results. */
export class ResultBatch {
  readonly #bytes: Uint8Array;
  readonly #reader: BatchReader;
  /** The messages of the key that was asked for last, the newest first. */
  #last: { readonly sharedKey: string; readonly bodies: readonly Buffer[] } | null = null;

  constructor(bytes: Uint8Array) {
    this.#bytes = bytes;
    this.#reader = new BatchReader(bytes, 0);
  }

  newest(key: string): KeptResult | undefined {
    const sharedKey = sharedKeyOf(key);
    if (this.#last?.sharedKey !== sharedKey) {
      const indexes = messagesWithKey(this.#bytes, sharedKey, Number.POSITIVE_INFINITY);
      this.#last = { sharedKey, bodies: indexes.map((index) => this.#reader.body(index)) };
    }

    const body = this.#last.bodies.find((each) => each[Body.digit] === digitOf(key));
    return body && { key, position: readU53(body, Body.position), json: body.toString('utf8', Body.json) };
  }
}
