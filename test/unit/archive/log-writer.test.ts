import { expect, test } from 'vitest';
import { LogWriter } from '../../../src/archive/restore/log-writer.ts';
import type { BrokerConfig } from '../../../src/config.ts';
import type { Io } from '../../../src/io/io.ts';
import { verifyGroup } from '../../../src/log/group-codec.ts';
import type { CheckedGroup, ClosedGroup } from '../../../src/log/types.ts';
import { append, newDisk, openLog } from '../../tools/support/log/support.ts';

const segmentBytes = 256 * 1024;

test('a restore writes a log that is three times as long as its disk', async () => {
  const { log: source } = await openLog(newDisk(), { segmentBytes });
  const config = { dataDir: '/data', clusterId: 'drill', segmentBytes } as BrokerConfig;
  const io = newDisk(1, 5 * segmentBytes) as unknown as Io;
  const writer = await LogWriter.open(io, config, null);
  while (source.endPosition < 15 * segmentBytes) {
    append(source, source.lastIndex);
    const { bytes } = source.closeGroup() as ClosedGroup;
    await writer.appendGroups([{ ...(verifyGroup(bytes) as CheckedGroup), bytes }]);
  }
  await writer.durable();
  await writer.log.close();
  const { log } = await LogWriter.open(io, config, null);
  expect(await log.hashRange(1, log.lastIndex)).toEqual(await source.hashRange(1, source.lastIndex));
});
