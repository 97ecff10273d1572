import { Redis } from 'ioredis';
import { expect, onTestFinished, test } from 'vitest';
import type { RedisScripts } from '../../../src/client/idempotent/redis-marks.ts';
import { RedisMarks } from '../../../src/index.ts';
import { loadLowest, loadVersion } from '../package/peers.ts';
import { RedisServer } from './redis-server.ts';

interface NodeRedis {
  createClient(options: object): { connect(): Promise<RedisScripts & { destroy(): void }> };
}

/** @returns the path of its socket */
async function startServer(): Promise<string> {
  const server = await RedisServer.start();
  onTestFinished(() => server.stop());
  return server.path;
}

/** Uses each command, on a mark that must be free. */
async function useMark(marks: RedisMarks, result: string): Promise<void> {
  expect([await marks.claim('m', 'a', 60_000), await marks.claim('m', 'b', 60_000)]).toEqual(['claimed', 'busy']);
  expect([await marks.renew('m', 'a', 60_000), await marks.renew('m', 'b', 60_000)]).toEqual([true, false]);
  await marks.release('m', 'a');
  expect(await marks.claim('m', 'b', 60_000)).toBe('claimed');
  await marks.complete('m', 60_000, result);
  expect([await marks.claim('m', 'a', 60_000), await marks.resultOf('m')]).toEqual(['done', result]);
}

test('RedisMarks works with a client of node-redis', async () => {
  const { createClient } = await loadVersion<NodeRedis>('@redis/client', '6.4.0');
  const redis = await createClient({ socket: { path: await startServer() } }).connect();
  onTestFinished(() => redis.destroy());
  await useMark(new RedisMarks(redis), '1');
});

test.each([
  { version: 'lowest', load: () => loadLowest<typeof Redis>('ioredis') },
  { version: 'newest', load: async () => Redis },
])('with the $version ioredis, each keyPrefix has marks of its own', async ({ load }) => {
  const Client = await load();
  const path = await startServer();
  const connect = (keyPrefix: string): Redis => {
    const redis = new Client({ path, keyPrefix });
    onTestFinished(() => redis.disconnect());
    return redis;
  };

  for (const tenant of ['north', 'south']) await useMark(new RedisMarks(connect(`${tenant}:`)), `"${tenant}"`);
  const keys = await connect('').keys('*');
  expect(new Set(keys.map((key) => key.split(':')[0]))).toEqual(new Set(['north', 'south']));
});
