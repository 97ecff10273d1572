/** Texts that stand for the data of the denied topics, and the search for them in an answer. */
import { bodiesWithin } from '../../../src/protocol/batch-part.ts';
import { decompressBodies } from '../../../src/protocol/body-codecs.ts';
import { Batch, batchBodiesBytes, batchCodec, Codec } from '../../../src/protocol/record-batch.ts';

const MARKER = /secret-[a-zA-Z]+-(?:body|key|tag|property|orderingKey|dedupKey|error|stack|line|result|progress)/g;
/** Its two alphabets. */
const BASE64 = [/[a-zA-Z\d+/]{24,}/g, /[\w-]{24,}/g];

/** @param place where the data rests @param field the part of a message, or the note about it */
export const marker = (place: string, field: string): string => `secret-${place}-${field}`;
export const placeOf = (found: string): string => found.split('-')[1] as string;

export const markersIn = (text: string): string[] => text.match(MARKER) ?? [];

/** The text, followed by the decoded form of all that could be Base64. */
export function withDecoded(text: string): string {
  const decoded = BASE64.flatMap((alphabet) => text.match(alphabet) ?? []).map((run) =>
    Buffer.from(run, 'base64').toString('latin1'),
  );
  return [text, ...decoded].join('\n');
}

/** All bytes of record batches, and the bodies of those that are compressed. */
export function textOfBatches(raw: Uint8Array): string {
  const bytes = Buffer.from(raw);
  const texts = [bytes.toString('latin1')];

  for (let at = 0; at < bytes.length;) {
    const end = at + bytes.readUInt32LE(at + Batch.sizeBytes);
    const codec = batchCodec(bytes, at);
    if (codec !== Codec.none) {
      const bodies = decompressBodies(
        codec,
        bytes.subarray(bodiesWithin(bytes, at).at, end),
        batchBodiesBytes(bytes, at),
      );
      texts.push(Buffer.from(bodies).toString('latin1'));
    }
    at = end;
  }
  return texts.join('\n');
}
