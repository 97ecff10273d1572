import { setTimeout as sleep } from 'node:timers/promises';
import { counted } from '../../base/counted.ts';
import { AdminSession } from '../connection/admin-session.ts';
import type { Brokers } from '../connection/brokers.ts';

const POLL_MS = 25;

/**
 * Waits until every replica knows a leader of each group, so that a new topic is created on all groups.
 * @throws Error after `timeoutMs`
 */
export async function untilGroupsMet(brokers: Brokers, groups: number, timeoutMs: number): Promise<void> {
  const deadlineMs = performance.now() + timeoutMs;
  using session = await AdminSession.connect(brokers);
  await Promise.all(
    brokers.endpoints.map(async (endpoint) => {
      while ((await session.routeOf(endpoint)).filter(({ leader }) => leader !== 0).length < groups) {
        if (performance.now() > deadlineMs)
          throw new Error(`${endpoint} does not know all ${counted(groups, 'broker group')} after ${timeoutMs} ms`);
        await sleep(POLL_MS);
      }
    }),
  );
}
