import { setTimeout as sleep } from 'node:timers/promises';
import { assertApplied } from '../../client/admin/topics/topic-admin.ts';
import type { LedgerClient } from '../../client/ledger-client.ts';
import { LedgerError } from '../../protocol/errors.ts';
import { Perm } from '../../protocol/perm.ts';
import { CommandError, type Context, Exit } from '../context.ts';
import { AdminSession } from './admin-session.ts';
import { type Brokers, connected } from './brokers.ts';

/**
 * Creates a client for commands that send and receive.
 * @throws CommandError (unreachable) when none of the addresses answers
 */
export async function connectClient(brokers: Brokers, context?: Context): Promise<LedgerClient> {
  const { LedgerClient } = await import('../../client/ledger-client.ts');
  return connected(
    brokers,
    (options) => new LedgerClient(options),
    (client, timeoutMs) => client.connect({ timeoutMs }),
    context,
  );
}

/** Creates the topic on all broker groups. An existing topic is used as it is, with any number of queues. */
export async function ensureTopic(brokers: Brokers, topic: string, queues: number): Promise<void> {
  using session = await AdminSession.connect(brokers);
  try {
    assertApplied(
      await session.topics().create(topic, { queues, perm: Perm.readWrite, messageType: 'normal', replication: 0 }),
    );
  } catch (error) {
    if (!(error instanceof LedgerError) || error.code !== 'TOPIC_EXISTS') throw error;
  }
}

/** Waits for a condition. @throws CommandError (timed out) */
export async function waitUntil(
  condition: () => boolean | Promise<boolean>,
  deadlineMs: number,
  what: () => string,
  pollMs = 20,
): Promise<void> {
  while (!(await condition())) {
    if (performance.now() > deadlineMs) throw new CommandError(Exit.timedOut, `timed out: ${what()}`);
    await sleep(pollMs);
  }
}
