import { execFile } from 'node:child_process';
import { existsSync, readdirSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { promisify } from 'node:util';
import { describe, expect, test, vi } from 'vitest';
import { LedgerClient } from '../../../src/index.ts';
import { NodeClock } from '../../../src/io/node/clock.ts';
import { startTestBroker } from '../../../src/testing.ts';

const directories = (): string[] => readdirSync(tmpdir()).filter((name) => name.startsWith('ledgermq-test-'));

describe('startTestBroker', () => {
  test('two at once, each with its own topics; stop() leaves nothing behind', async () => {
    const before = directories();
    const [first, second] = await Promise.all([startTestBroker({ topics: { orders: 2 } }), startTestBroker()]);
    expect(first.endpoint).not.toBe(second.endpoint);
    const client = new LedgerClient({ endpoints: first.endpoint });
    expect(await client.producer().send({ topic: 'orders', body: 'hello' })).toMatchObject({
      topic: 'orders',
      offset: 0,
    });
    const other = new LedgerClient({ endpoints: second.endpoint });
    expect(await other.admin().topics()).toEqual([]);
    // One that is missing is made by the first send, and by no other use.
    await expect(other.pullConsumer().queues('jobs')).rejects.toMatchObject({ code: 'TOPIC_NOT_FOUND' });
    const stored = await Promise.all(['a', 'b'].map((body) => other.producer().send({ topic: 'jobs', body })));
    expect(stored.map(({ topic }) => topic)).toEqual(['jobs', 'jobs']);
    expect(await other.pullConsumer().queues('jobs')).toHaveLength(8);
    await Promise.all([client.close(), other.close()]);
    const made = directories().filter((name) => !before.includes(name));
    expect(made.length).toBeGreaterThanOrEqual(2);
    await Promise.all([first.stop(), first.stop(), second.stop()]);
    // Other tests may have theirs at the same time: of these two at least, nothing is left.
    expect(made.filter((name) => existsSync(`${tmpdir()}/${name}`)).length).toBeLessThanOrEqual(made.length - 2);
  });

  test('no timer of the broker is pending after stop(): it would keep a test runner from ending', async () => {
    const timers = new Set<NodeJS.Timeout>();
    const { setTimer, clearTimer } = NodeClock.prototype;
    using _set = vi.spyOn(NodeClock.prototype, 'setTimer').mockImplementation((delayMs, callback) => {
      // Periodic timers must not run out by themselves on a slow machine.
      const timer = setTimer(delayMs >= 500 ? 600_000 : delayMs, () => {
        timers.delete(timer);
        callback();
      }) as NodeJS.Timeout;
      timers.add(timer);
      return timer;
    });
    using _clear = vi.spyOn(NodeClock.prototype, 'clearTimer').mockImplementation((timer) => {
      timers.delete(timer as NodeJS.Timeout);
      clearTimer(timer);
    });
    const broker = await startTestBroker({ topics: { orders: 1 } });
    expect(timers.size).toBeGreaterThan(0);
    await broker.stop();
    expect(timers.size).toBe(0);
  });

  test('a topic that cannot be made fails the start', async () => {
    await expect(startTestBroker({ topics: { '%RETRY%x': 1 } })).rejects.toMatchObject({ code: 'BAD_NAME' });
  });
});

test('a worker or a schedule may be the first use of a topic, and createTopic() compares only the given fields', async () => {
  await using broker = await startTestBroker();
  await using client = new LedgerClient({ endpoints: broker.endpoint });
  const admin = client.admin();
  await client.popConsumer({ group: 'mailer', topic: 'mails', handler: () => {} }).start();
  await admin.setSchedule('nightly', { cron: '@daily', message: { topic: 'cleanup', body: {} } });
  await admin.updateTopic('cleanup', { queues: 16, messageType: 'fifo' });
  await admin.createTopic('cleanup');
  await admin.createTopic('cleanup', { queues: 16 });
  await expect(admin.createTopic('cleanup', { queues: 8 })).rejects.toThrow(/TOPIC_EXISTS.*16 queues/);
  await expect(admin.createTopic('cleanup', { messageType: 'normal' })).rejects.toThrow(/TOPIC_EXISTS.*fifo/);
});

test('it takes a job over HTTP in a program whose options for Node do not fit a thread', async () => {
  const program = `
    const { startTestBroker } = await import(process.argv[1]);
    await using broker = await startTestBroker();
    const answer = await fetch(broker.endpoint.replace('ws', 'http') + '/v1/queues/mails/jobs', { method: 'POST', body: '{}' });
    process.stdout.write(String(answer.status));`;
  const testing = new URL('../../../src/testing.ts', import.meta.url).href;
  const { stdout } = await promisify(execFile)(process.execPath, ['--input-type=module', '-e', program, testing]);
  expect(stdout).toBe('201');
}, 120_000);
