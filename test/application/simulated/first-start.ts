import { type ClientOptions, LedgerClient } from '../../../src/index.ts';
import { DEFINITIONS, type User } from '../definitions.ts';
import { DESERTED, QUEUES } from '../queues.ts';

/**
 * What the guide lets each process do at its start, by users who may neither create nor change anything. The checks of
 * the run then find the sender's job in a queue without a worker.
 */
export async function firstStart(optionsOf: (user: User) => ClientOptions): Promise<void> {
  await using webhook = new LedgerClient(optionsOf('webhook'));
  await webhook.jobs(DESERTED).add('x');

  await using worker = new LedgerClient(optionsOf('worker'));
  for (const { name } of QUEUES) await worker.admin().createTopic(name);
  for (const { group: _, topic, ...limit } of DEFINITIONS.groupLimits) {
    await worker.jobs(topic).limit(limit);
    await worker.jobs(topic).fair(limit.perKey ?? false);
  }
}
