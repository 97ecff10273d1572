import { closeSync, existsSync, openSync, readFileSync, readSync } from 'node:fs';
import { join } from 'node:path';
import type { LedgerClient } from '../../../src/index.ts';
import { ringRecords } from '../../../src/log/recovery/ring.ts';
import type { UpgradeGroup } from './upgrade-group.ts';

export const DEFERRED_QUEUE = { topic: 'deferred', brokerName: 'a', queueId: 0 };
/** The body of the message at an offset of that queue. */
export const deferredBody = (offset: number): string => `deferred ${offset}`;
const SENDS_PER_LOOK = 5;

const ringOf = (dataDir: string): string => join(dataDir, 'raft', 'ring');

/** The number of writes that only the ring has. The log must be within its first segment. */
export function onlyInRing(dataDir: string): number {
  const segment = openSync(join(dataDir, 'commitlog', '0'.repeat(20)), 'r');
  const lacking = ringRecords(readFileSync(ringOf(dataDir))).filter(({ position, copy }) => {
    const stored = Buffer.alloc(copy.length);
    readSync(segment, stored, 0, stored.length, position);
    return !stored.equals(copy);
  });
  closeSync(segment);
  return lacking.length;
}

/**
 * Sends until all replicas have a ring, and enough of them have acknowledged writes only there. Kills them all in that
 * state.
 * @param isEnough gets onlyInRing() of each replica
 * @returns the number of acknowledged messages
 */
export async function crashWithDeferredWrites(
  group: UpgradeGroup,
  client: LedgerClient,
  program: string,
  isEnough: (counts: number[]) => boolean,
): Promise<number> {
  const { topic } = DEFERRED_QUEUE;
  await client.admin().createTopic(topic, { queues: 1 });
  const producer = client.producer();
  const directories = group.replicas.map(({ dataDir }) => dataDir);
  const isExposed = (): boolean =>
    directories.every((dataDir) => existsSync(ringOf(dataDir))) && isEnough(directories.map(onlyInRing));
  for (let sent = 0; ;) {
    for (let i = 0; i < SENDS_PER_LOOK; i++) await producer.send({ topic, body: deferredBody(sent++) });
    for (const replica of group.replicas) replica.signal('SIGSTOP');
    if (isExposed()) {
      await group.kill();
      // A write that was under way may have ended after the look.
      if (isExposed()) return sent;
      await group.start(program);
    } else for (const replica of group.replicas) replica.signal('SIGCONT');
  }
}
