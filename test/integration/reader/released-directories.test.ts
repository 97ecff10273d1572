import { createHash } from 'node:crypto';
import {
  closeSync,
  existsSync,
  openSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  truncateSync,
  writeFileSync,
  writeSync,
} from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import type { MessageLine } from '../../../src/cli/messages/message-line.ts';
import { lockDataDirectory } from '../../../src/cli/process/data-directory-lock.ts';
import { CompressedWriter } from '../../../src/log/compression/compressed-writer.ts';
import { encodeSnapshotHeader, snapshotName } from '../../../src/log/metadata/snapshot-format.ts';
import { COMPRESSED } from '../../../src/log/segments/segment.ts';
import { DirectorySource } from '../../../src/reader/directory-source.ts';
import type { LogReport } from '../../../src/reader/inspect.ts';
import type { Snapshot } from '../../../src/reader/source.ts';
import { cli } from '../../tools/support/cli/run.ts';
import { tempDisk } from '../../tools/support/temp-disk.ts';
import { RELEASES, type Release, unpackData } from '../upgrade/builds.ts';
import { MESSAGES, messageOf, QUEUES, queueOf } from '../upgrade/data-content.ts';
import type { KeptIds } from '../upgrade/data-features.ts';
import { LINE } from '../upgrade/data-level-14.ts';
import { factsOf } from '../upgrade/pinned-files.ts';

const SLOW = { timeout: 120_000 };
const [FIRST] = RELEASES as readonly [Release, ...Release[]];
const linesIn = (text: string): MessageLine[] =>
  text.split('\n').flatMap((line) => (line === '' ? [] : [JSON.parse(line)]));
const numberOf = ({ properties }: MessageLine): number => Number(properties['number']);

function contentOf(directory: string): string {
  const hash = createHash('sha1');
  for (const name of readdirSync(directory, { recursive: true, encoding: 'utf8' }).sort()) {
    const found = statSync(join(directory, name));
    hash.update(`${name} ${found.size} ${found.mtimeMs}`);
  }
  return hash.digest('hex');
}

function expectAsSent(lines: readonly MessageLine[]): void {
  for (const line of lines) {
    const number = numberOf(line);
    const { body, tag, keys } = messageOf(number);
    const offset = line.uncertain === true ? null : Math.floor(number / QUEUES);
    expect([line.topic, line.body, line.tag, line.keys, line.queueId, line.offset]).toEqual([
      'orders',
      body,
      tag,
      keys,
      queueOf(number),
      offset,
    ]);
  }
}

function overwrite(path: string, position: number): void {
  const file = openSync(path, 'r+');
  writeSync(file, 'damage', position);
  closeSync(file);
}

test.each(RELEASES)(
  'a directory of $name is inspected, exported and salvaged, and stays as it is',
  SLOW,
  async (release) => {
    const data = unpackData(release, tempDisk().directory);
    const ids = factsOf<KeptIds>(`${release.name}-data`);
    const before = contentOf(data);
    const inspected = await cli(['log', 'inspect', data, '--json']);
    expect(inspected.exit).toBe(0);
    const [report] = JSON.parse(inspected.stdout).logs as [LogReport];
    const openTransactions = release.level >= 14 ? 1 + LINE.length : 1;
    expect(report).toMatchObject({ gaps: [], faults: [], state: { featureLevel: release.level, openTransactions } });
    expect(report.comparedSnapshots).toBeGreaterThan(0);
    expect((await cli(['log', 'inspect', data])).stdout).toMatch(/^damage +none\n[\s\S]*^orders +\d+ +3 +4500 +0$/m);

    const orders = linesIn((await cli(['message', 'export', 'orders', '--from', data])).stdout);
    expect(orders).toHaveLength(MESSAGES);
    expectAsSent(orders);
    const letters = linesIn((await cli(['message', 'export', '%DLQ%strict', '--from', data])).stdout);
    expect(letters).toMatchObject([{ msgId: ids.dead, topic: '%DLQ%strict', origin: { topic: 'features' } }]);
    const salvaged = await cli(['log', 'salvage', data, '--topic', 'features']);
    expect(linesIn(salvaged.stdout)).toContainEqual(
      expect.objectContaining({ msgId: ids.delayed, offset: null, deliverAtMs: expect.any(Number) }),
    );
    expect(salvaged.stdout).not.toContain(ids.half);
    expect(contentOf(data)).toBe(before);
  },
);

test('inspect shows which segments are compressed, and the sizes of their files', SLOW, async () => {
  const { disk, directory } = tempDisk();
  const data = unpackData(FIRST, directory);
  const path = join(data, 'commitlog', '0'.repeat(20));
  const { segmentBytes } = await DirectorySource.open(disk, data);
  const file = await disk.open(path + COMPRESSED, { access: 'readwrite', create: true });
  const writer = new CompressedWriter(file, 0, segmentBytes);
  await writer.append(readFileSync(path));
  await writer.finish();
  await file.close();
  rmSync(path);
  const fileBytes = statSync(path + COMPRESSED).size;
  const [{ segments }] = JSON.parse((await cli(['log', 'inspect', data, '--json'])).stdout).logs as [LogReport];
  expect(segments[0]).toMatchObject({ base: 0, compressed: true, fileBytes });
  expect(segments[0]?.sizeBytes).toBeGreaterThan(fileBytes);
  const rawBytes = statSync(join(data, 'commitlog', String(segmentBytes).padStart(20, '0'))).size;
  expect(segments[1]).toMatchObject({ compressed: false, fileBytes: rawBytes });
  expect((await cli(['log', 'inspect', data])).stdout).toMatch(
    new RegExp(`FILE BYTES +COMPRESSED\\n.* ${fileBytes} +yes\\n.* no\\n`),
  );
});

test('after damage, salvage has no offsets until the next snapshot, and export refuses', SLOW, async () => {
  const data = unpackData(FIRST, tempDisk().directory);
  overwrite(join(data, 'commitlog', '0'.repeat(20)), 8_000_000);
  expect(await cli(['log', 'inspect', data])).toMatchObject({
    exit: 1,
    stdout: expect.stringMatching(/is damaged \(bodyChecksum\)/),
  });
  expect(await cli(['message', 'export', 'orders', '--from', data])).toMatchObject({
    exit: 1,
    stderr: expect.stringContaining('log salvage'),
  });
  const lines = linesIn((await cli(['log', 'salvage', data, '--topic', 'orders'])).stdout);
  expectAsSent(lines);
  // A write group has at most 1 MiB.
  expect(new Set(lines.map(numberOf)).size).toBeGreaterThanOrEqual(MESSAGES - 256);
  expect(lines.map(({ uncertain }) => (uncertain === true ? 'u' : 'c')).join('')).toMatch(/^c+u+c+$/);
});

test('a log that has lost its end is damaged, although all its groups are intact', SLOW, async () => {
  const data = unpackData(FIRST, tempDisk().directory);
  truncateSync(join(data, 'commitlog', String(2 ** 24).padStart(20, '0')), 4_096);
  expect(await cli(['log', 'inspect', data])).toMatchObject({
    exit: 1,
    stdout: expect.stringContaining('damaged or missing from position'),
  });
  expect((await cli(['message', 'export', 'orders', '--from', data])).exit).toBe(1);
});

test('a snapshot whose digest differs from the replayed state is named', SLOW, async () => {
  const { disk, directory } = tempDisk();
  const data = unpackData(FIRST, directory);
  const source = await DirectorySource.open(disk, data);
  const { meta, state } = (await source.loadSnapshot(source.snapshots[0] as Snapshot['meta'])) as Snapshot;
  writeFileSync(
    join(data, 'snapshot', snapshotName(meta)),
    Buffer.concat([encodeSnapshotHeader({ ...meta, stateDigest: 1 }), state]),
  );
  expect(await cli(['log', 'inspect', data])).toMatchObject({
    exit: 1,
    stdout: expect.stringContaining('has the digest 1, but the log gives'),
  });
});

test('without proof that its end is committed, export leaves it out and salvage marks it', SLOW, async () => {
  const data = unpackData(FIRST, tempDisk().directory);
  for (const name of ['meta.json', 'meta.copy']) rmSync(join(data, name), { force: true });
  expect(await cli(['log', 'inspect', data])).toMatchObject({
    exit: 1,
    stderr: expect.stringContaining('--broker-group'),
  });
  const exporting = ['message', 'export', 'orders', '--from', data, '--broker-group', 'a'];
  const exported = await cli(exporting);
  expect(exported.stderr).toContain('may not be committed');
  const lines = linesIn((await cli(['log', 'salvage', data, '--topic', 'orders', '--broker-group', 'a'])).stdout);
  expectAsSent(lines);
  expect(lines).toHaveLength(MESSAGES);
  expect(lines.filter(({ uncertain }) => uncertain !== true)).toEqual(linesIn(exported.stdout));
  expect(lines.at(-1)?.uncertain).toBe(true);
});

test('the directory of a running replica is refused, and so is one that is no source', async () => {
  const { directory } = tempDisk();
  expect((await cli(['log', 'inspect', directory])).stderr).toContain('is neither the data directory of a replica');
  expect((await cli(['log', 'inspect', join(directory, 'typo')])).stderr).toContain('does not exist');
  expect(existsSync(join(directory, 'typo'))).toBe(false);
  writeFileSync(join(directory, 'meta.json'), '');
  using _ = await lockDataDirectory(directory);
  expect(await cli(['log', 'inspect', directory])).toMatchObject({
    exit: 1,
    stderr: expect.stringContaining('is in use'),
  });
});
