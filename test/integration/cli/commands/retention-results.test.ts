import { expect, onTestFinished, test } from 'vitest';
import { cli } from '../../../tools/support/cli/run.ts';
import { TestCluster } from '../../e2e/test-cluster.ts';

test('the retention of results refuses likely mistakes, and shows its default before the first result', async () => {
  const cluster = await TestCluster.start({ retentionBytes: 2 ** 30 }, { groups: 1, replicas: 1 });
  onTestFinished(() => cluster.stop());
  const env = { LEDGERMQ_ENDPOINT: cluster.local.endpoints.join() };
  const warningsOf = async (name: string, hours: string, maxBytes: string, expected = 0) => {
    const { exit, stderr } = await cli(['retention', 'set', name, '--hours', hours, '--max-bytes', maxBytes], env);
    expect(exit).toBe(expected);
    return stderr;
  };

  for (const name of ['%RESULT%', '%results%', 'RESULTS'])
    expect(await warningsOf(name, '2400', '8GiB', 2)).toContain('mean %RESULTS%?');
  expect(await warningsOf('%RESULTS%', '2400', '8', 2)).toContain('or a unit, such as 8MiB');
  expect(await warningsOf('%RESULTS%', '1', '8GiB')).toContain('keeps results with its log for 72 h');
  expect(await warningsOf('%RESULTS%', '1', '1')).toBe('');
  expect(await warningsOf('%RESULTS%', '2400', '8GiB')).toBe('');
  await cli(['topic', 'create', 'results'], env);
  expect(await warningsOf('results', '2400', '8GiB')).toBe('');

  await cli(['retention', 'remove', '%RESULTS%'], env);
  expect((await cli(['retention', 'list'], env)).stderr).toContain('1800 h, 0 bytes of at most 51.2 MiB');
});
