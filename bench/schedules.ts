/**
 * Measures how long three replicas take to store the messages of schedules that are all due at the same moment.
 * `node bench/schedules.ts [--schedules 10000] [--lead-s 30]` prints one JSON line. The schedules must be set within
 * the lead time.
 */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { LocalCluster } from '../src/cli/local/local-cluster.ts';
import { LedgerClient } from '../src/index.ts';

const TOPIC = 'scheduled';
const CONCURRENT_SETS = 64;
const ZONES = ['UTC', 'Europe/Berlin', 'America/New_York', 'Asia/Tokyo', 'Australia/Sydney'];

const { values } = parseArgs({
  options: { schedules: { type: 'string', default: '10000' }, 'lead-s': { type: 'string', default: '30' } },
});
const [count, leadS] = [Number(values.schedules), Number(values['lead-s'])];
if (!(Number.isInteger(count) && count > 0 && leadS > 0)) throw new Error('--schedules and --lead-s: numbers above 0');

const dir = mkdtempSync(join(tmpdir(), 'ledgermq-schedules-'));
const cluster = await LocalCluster.start({ dir, basePort: 0 });
try {
  await using client = new LedgerClient({ endpoints: cluster.endpoints });
  const admin = client.admin();
  await admin.createTopic(TOPIC);
  const beganMs = Date.now();
  const due = new Date(Math.ceil(beganMs / 1_000 + leadS) * 1_000);
  const cron = `${due.getUTCSeconds()} ${due.getUTCMinutes()} * * * *`;
  const message = { topic: TOPIC, body: new Uint8Array(256) };
  let started = 0;
  const setSome = async (): Promise<void> => {
    for (let n = started++; n < count; n = started++)
      await admin.setSchedule(`s${n}`, { cron, timeZone: ZONES[n % ZONES.length] as string, message });
  };
  await Promise.all(Array.from({ length: CONCURRENT_SETS }, setSome));
  const setMs = Date.now() - beganMs;
  if (Date.now() >= due.getTime()) throw new Error(`setting the schedules took ${setMs} ms: raise --lead-s`);

  let received = 0;
  let storedMs = 0;
  const { promise: done, resolve } = Promise.withResolvers<void>();
  const handler = ({ storeTimeMs }: { readonly storeTimeMs: number }): void => {
    storedMs = Math.max(storedMs, storeTimeMs - due.getTime());
    if (++received === count) resolve();
  };
  await client.consumer({ group: 'bench', topic: TOPIC, consumeFromWhere: 'first', handler }).start();
  await done;
  // The store time is that of the leader's append. A message that has reached a handler is also committed.
  console.log(
    JSON.stringify({ schedules: count, setMs, lastAppendedMs: storedMs, lastHandledMs: Date.now() - due.getTime() }),
  );
} finally {
  await cluster.stop();
  rmSync(dir, { recursive: true, force: true });
}
