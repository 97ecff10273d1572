import type { LedgerClient } from '../../../src/client/ledger-client.ts';

/** Gives a topic a reader without a backlog, so that retention deletes its messages with the log. */
export async function markRead(client: LedgerClient, topic: string): Promise<void> {
  const reader = client.pullConsumer();
  const byBroker = new Map((await reader.queues(topic)).map((queue) => [queue.brokerName, queue]));
  for (const queue of byBroker.values()) await reader.pull(queue, (await reader.range(queue)).maxOffset);
}
