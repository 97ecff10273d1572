import { EncryptedStore } from '../../../../src/archive/encrypted-store.ts';
import { History } from '../../../../src/archive/history.ts';
import { parseKeys } from '../../../../src/archive/keys.ts';
import type { Chunk } from '../../../../src/archive/names.ts';
import { writeU32 } from '../../../../src/base/bytes.ts';
import { crc32 } from '../../../../src/base/crc.ts';
import { NodeRandom } from '../../../../src/io/node/random.ts';
import { BLOCK_BYTES } from '../../../../src/log/layout.ts';
import { entryGroup } from '../entry-group.ts';
import { MemoryStore } from '../memory-store.ts';

export const KEY = 'k'.repeat(32);
export const PLACE = { clusterId: 'shop', brokerName: 'a', name: '20270101-000000-00001' };
const GROUPS_PER_SEGMENT = 4;
export const SEGMENT_BYTES = (GROUPS_PER_SEGMENT + 1) * BLOCK_BYTES;

export const encrypted = (store: MemoryStore, keyFile = KEY): EncryptedStore =>
  new EncryptedStore(store, parseKeys(Buffer.from(keyFile), 'keys'), new NodeRandom());

/**
 * A log of groups with one entry each, four in a segment, of which a test archives parts. In names, entry i has the
 * time 1,000 × i.
 */
export class ArchivedLog {
  readonly store = new MemoryStore();
  readonly history = new History(encrypted(this.store), PLACE, { segmentBytes: SEGMENT_BYTES, term: 1, epoch: 0 });
  readonly #groups: { readonly position: number; readonly bytes: Uint8Array; readonly checksum: number }[] = [];

  constructor(text = 'secret body') {
    const body = Buffer.from(`....${text}`);
    const bodyChecksum = crc32(body.subarray(4));
    writeU32(body, 0, bodyChecksum);
    for (let i = 0; i < 40; i++) {
      const position = (i + Math.floor(i / GROUPS_PER_SEGMENT) + 1) * BLOCK_BYTES;
      const previousChecksum = this.#groups.at(-1)?.checksum ?? 0;
      this.#groups.push({
        position,
        ...entryGroup({ index: i + 1, type: 3, body, bodyChecksum, position, previousChecksum }),
      });
    }
  }

  /** @param neededSegment number of the oldest segment that the group retained at `lastIndex` */
  async chunk(
    firstIndex: number,
    lastIndex: number,
    neededSegment = 0,
    into: History = this.history,
    featureLevel = 8,
  ): Promise<Chunk> {
    const groups = this.#groups.slice(firstIndex - 1, lastIndex);
    const position = groups[0]?.position ?? 0;
    const chunk = {
      position,
      endPosition: position + groups.length * BLOCK_BYTES,
      firstIndex,
      lastIndex,
      logTimeMs: 1_000 * lastIndex,
      lastChecksum: groups.at(-1)?.checksum ?? 0,
      neededFrom: neededSegment * SEGMENT_BYTES,
      featureLevel,
    };
    await into.putChunk(chunk, Buffer.concat(groups.map(({ bytes }) => bytes)));
    return chunk;
  }

  /** Archives a whole segment as one chunk, with its snapshot. */
  async segment(number: number, neededSegment: number): Promise<Chunk> {
    const index = number * GROUPS_PER_SEGMENT;
    const state = Buffer.from(`state ${index}`);
    const place = { index, term: 1, position: number * SEGMENT_BYTES + BLOCK_BYTES, logTimeMs: 7, stateDigest: 0 };
    const previousChecksum = this.#groups[index - 1]?.checksum ?? 0;
    const meta = { ...place, previousChecksum, sizeBytes: state.length, stateChecksum: crc32(state) };
    if (number > 0) await this.history.putSnapshot({ meta, state });
    return await this.chunk(index + 1, index + GROUPS_PER_SEGMENT, neededSegment);
  }

  nameOf(chunk: Chunk): string {
    return this.history.urlOf(chunk).slice(this.store.url.length + 1);
  }
}
