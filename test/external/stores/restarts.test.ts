import { once } from 'node:events';
import { Redis } from 'ioredis';
import pg from 'pg';
import { describe, expect, test } from 'vitest';
import { PostgresMarks, RedisMarks } from '../../../src/index.ts';
import { PostgresServer } from './postgres-server.ts';
import { RedisServer } from './redis-server.ts';

/**
 * Idempotent handlers with servers that are restarted while members work: a lost connection may fail an attempt, and
 * never the process.
 */
const WORKERS = 6;
const KEYS = 300;

/**
 * Each key is tried by two workers until it is done.
 * @returns how often its work was done, with what each attempt says
 */
async function workThrough(attempt: (key: string) => Promise<void>, midway: () => Promise<unknown>): Promise<number> {
  let failures = 0;
  let finished = 0;
  let restarted: Promise<unknown> | null = null;
  const worker = async (first: number): Promise<void> => {
    for (let at = first; at < KEYS; at += WORKERS / 2) {
      for (;;) {
        try {
          await attempt(`k${at}`);
          break;
        } catch {
          failures += 1;
          // A message that failed comes again later; here as soon as other work was done.
          await new Promise(setImmediate);
        }
      }
      finished += 1;
      if (finished === KEYS) restarted ??= midway();
    }
  };
  await Promise.all(Array.from({ length: WORKERS }, (_, id) => worker(id % (WORKERS / 2))));
  await restarted;
  return failures;
}

describe('servers that are restarted under load', () => {
  test('PostgreSQL: each piece of work is there once, with connections in use and idle ones, whoever listens to the pool', async () => {
    const server = await PostgresServer.start();
    // No listener for errors here: a process that pg would end fails this test.
    const pool = new pg.Pool({ host: server.host, user: 'postgres', max: 4 });
    try {
      const marks = new PostgresMarks(pool);
      await marks.createTable();
      await pool.query('CREATE TABLE effects (message_key text NOT NULL)');
      const idle = await Promise.all([1, 2, 3, 4].map(() => pool.connect()));
      for (const client of idle) client.release();
      const failures = await workThrough(
        (key) =>
          marks
            .once('cg', key, (tx) => tx.query('INSERT INTO effects VALUES ($1)', [key]).then(() => undefined))
            .then(() => undefined),
        () => server.restart(),
      );
      expect(failures).toBeGreaterThan(0);
      const { rows } = await pool.query(
        'SELECT count(*)::int AS all, count(DISTINCT message_key)::int AS keys FROM effects',
      );
      expect(rows).toEqual([{ all: KEYS, keys: KEYS }]);
    } finally {
      await pool.end();
      await server.stop();
    }
  });

  test('PostgreSQL: a connection to a server that became read-only is not used again', async () => {
    const server = await PostgresServer.start();
    const pool = new pg.Pool({ host: server.host, user: 'postgres', max: 1 });
    try {
      const marks = new PostgresMarks(pool);
      await marks.createTable();
      // As a session on the former primary sees it after a failover.
      await pool.query('SET default_transaction_read_only = on');
      await expect(marks.once('cg', 'k', () => Promise.resolve())).rejects.toThrow('read-only');
      expect(await marks.once('cg', 'k', () => Promise.resolve())).toBe(true);
    } finally {
      await pool.end();
      await server.stop();
    }
  });

  test('Redis: marks that it keeps on disk hold, and a claim that is held through the restart is still its owner’s', async () => {
    const server = await RedisServer.start(['--appendonly', 'yes', '--appendfsync', 'always']);
    const redis = new Redis(server.path, { retryStrategy: () => 20 });
    redis.on('error', () => undefined);
    try {
      const marks = new RedisMarks(redis);
      const done = new Map<string, number>();
      expect(await marks.claim('held', 'me', 60_000)).toBe('claimed');
      let owners = 0;
      await workThrough(
        async (key) => {
          const owner = `${owners++}`;
          const claim = await marks.claim(key, owner, 60_000);
          if (claim === 'busy') throw new Error('busy');
          if (claim === 'done') return;
          done.set(key, (done.get(key) ?? 0) + 1);
          expect(await marks.renew(key, owner, 60_000)).toBe(true);
          await marks.complete(key, 60_000);
        },
        () => server.restart(),
      );
      expect([...done.values()]).toEqual(Array(KEYS).fill(1));
      expect(await marks.renew('held', 'me', 60_000)).toBe(true);
    } finally {
      redis.disconnect();
      await server.stop();
    }
  });

  test('Redis: marks work with each way in which ioredis may be set to send and to answer', async () => {
    const server = await RedisServer.start();
    const settings = [
      {},
      { stringNumbers: true },
      { keyPrefix: 'shop:' },
      { enableAutoPipelining: true },
      { keyPrefix: 'shop:', stringNumbers: true, enableAutoPipelining: true, replyMapping: 'resp3' },
    ] as const;
    try {
      for (const options of settings) {
        const redis = new Redis(server.path, options);
        const marks = new RedisMarks(redis);
        const name = JSON.stringify(options);
        expect(await marks.claim('m', 'a', 60_000), name).toBe('claimed');
        expect(await marks.claim('m', 'a', 60_000), name).toBe('claimed');
        expect(await marks.claim('m', 'b', 60_000), name).toBe('busy');
        await redis.call('SCRIPT', 'FLUSH');
        expect(await marks.renew('m', 'a', 60_000), name).toBe(true);
        expect(await marks.renew('m', 'b', 60_000), name).toBe(false);
        await marks.release('m', 'a');
        expect(await marks.claim('m', 'b', 60_000), name).toBe('claimed');
        await marks.complete('m', 60_000);
        expect(await marks.claim('m', 'c', 60_000), name).toBe('done');
        await redis.flushall();
        redis.disconnect();
        await once(redis, 'end');
      }
    } finally {
      await server.stop();
    }
  });
});
