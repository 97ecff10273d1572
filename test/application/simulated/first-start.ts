import { type ClientOptions, LedgerClient } from '../../../src/index.ts';
import { definitionsOf, type User } from '../definitions.ts';
import { DESERTED, type Queue } from '../queues.ts';

/**
 * What the guide lets each process do at its start, by users who may neither create nor change anything. The checks of
 * the run then find the sender's job in a queue without a worker.
 */
export async function firstStart(queues: readonly Queue[], optionsOf: (user: User) => ClientOptions): Promise<void> {
  await using webhook = new LedgerClient(optionsOf('webhook'));
  await webhook.jobs(DESERTED).add('x');

  await using worker = new LedgerClient(optionsOf('worker'));
  for (const { name } of queues) await worker.admin().createTopic(name);
  for (const { group: _, topic, ...limit } of definitionsOf(queues).groupLimits) {
    await worker.jobs(topic).limit(limit);
    await worker.jobs(topic).fair(limit.perKey ?? false);
  }
}
