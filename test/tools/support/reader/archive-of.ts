import { History } from '../../../../src/archive/history.ts';
import { NEWEST_FEATURE_LEVEL } from '../../../../src/broker/admin/settings/state/feature-level.ts';
import type { ObjectStore } from '../../../../src/io/object-store.ts';
import { BLOCK_BYTES } from '../../../../src/log/layout.ts';
import type { LogSource, SourceGroup } from '../../../../src/reader/source.ts';

const GROUPS_PER_CHUNK = 20;
const OVERLAP = 3;

/** Archives the committed log of a source in small chunks that overlap, as those of two leaders do. */
export async function archiveOf(
  source: LogSource,
  store: ObjectStore,
  name = '20270101-000000-00001',
): Promise<History> {
  const { brokerName, segmentBytes } = source;
  const history = new History(store, { clusterId: 'shop', brokerName, name }, { segmentBytes, term: 1, epoch: 0 });
  await history.putInfo();
  for (const place of source.snapshots) {
    const snapshot = place.position % segmentBytes === BLOCK_BYTES ? await source.loadSnapshot(place) : null;
    if (snapshot !== null) await history.putSnapshot(snapshot);
  }
  let groups: SourceGroup[] = [];
  const put = async (): Promise<void> => {
    const [first, last] = [groups[0], groups.at(-1)];
    if (first === undefined || last === undefined) return;
    const { position, firstIndex } = first.header;
    const { lastIndex, logTimeMs } = last.header;
    const bytes = Buffer.concat(groups.map((group) => group.bytes));
    const end = { endPosition: position + bytes.length, lastIndex, logTimeMs, lastChecksum: last.lastChecksum };
    await history.putChunk({ position, firstIndex, ...end, neededFrom: 0, featureLevel: NEWEST_FEATURE_LEVEL }, bytes);
  };
  for await (const group of source.groups(0, source.committedPosition)) {
    const isHead = group.header.position % segmentBytes === BLOCK_BYTES;
    if (isHead || groups.length === GROUPS_PER_CHUNK) {
      await put();
      groups = isHead ? [] : groups.slice(-OVERLAP);
    }
    groups.push({ ...group, bytes: Uint8Array.from(group.bytes) });
  }
  await put();
  return history;
}
