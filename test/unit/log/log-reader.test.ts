import { expect, test } from 'vitest';
import { appendDurable, newDisk, openLog } from '../../tools/support/log/support.ts';

test('a follower that catches up in small steps makes the leader read each byte once', async () => {
  const opened = await openLog(newDisk());
  const { log } = opened;
  for (let i = 1; i <= 8; i++) await appendDurable(opened, i, 100_000);
  let sentBytes = 0;
  for (let first = 1; first <= 8; first += 2) {
    const run = await log.coldGroups(first, first + 1, Number.MAX_SAFE_INTEGER);
    expect(run.lastIndex).toBe(first + 1);
    sentBytes += run.bytes.length;
    run.ref.release();
  }
  expect(log.counts.coldReadBytes).toBe(sentBytes);
});
