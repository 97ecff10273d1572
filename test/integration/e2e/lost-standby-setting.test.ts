import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { freeBasePort } from '../../../src/cli/local/local-ports.ts';
import { LocalReplica } from '../../../src/cli/local/local-replica.ts';
import { tempDisk } from '../../tools/support/temp-disk.ts';
import { until } from './test-cluster.ts';

test('a broker that has run with standbyOf starts without it only after the value none', async () => {
  const { directory } = tempDisk();
  const dataDir = join(directory, 'data');
  const archive = join(directory, 'archive');
  mkdirSync(archive);
  const port = await freeBasePort('127.0.0.1', 1);
  const place = { brokerName: 'a', replicaId: 1, host: '127.0.0.1', port, dataDir };
  const settings = [
    ...['--port', String(port), '--data-dir', dataDir, '--segment-bytes', '16MiB', '--cluster-id', 'east'],
    ...['--archive-url', archive, '--archive-key-file', 'none'],
  ];

  /** @returns `served`, or why the start was refused */
  const run = async (variable: string, ...flags: string[]): Promise<string> => {
    const env = { LEDGERMQ_STANDBY_OF: variable };
    const replica = new LocalReplica({ ...place, args: [...settings, ...flags], env });
    onTestFinished(async () => void (await replica.end('SIGKILL', 10_000)));
    replica.spawn(() => undefined);
    await until('the broker serves or ends', async () => !replica.running || (await replica.isReady()), 30_000);
    if (!replica.running) return replica.lastWords;

    await replica.end('SIGTERM', 20_000);
    return 'served';
  };

  expect(await run('')).toBe('served');
  for (const giveUp of [() => run('none'), () => run('', '--standby-of', 'none')]) {
    expect(await run('west')).toBe('served');
    expect(await run('')).toContain('has run with standbyOf=west');
    expect(await giveUp()).toBe('served');
    expect(await run('')).toBe('served');
  }
}, 180_000);
