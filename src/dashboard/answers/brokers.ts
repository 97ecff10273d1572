import type { BrokersPage, ReplicaRow } from '../api/brokers.ts';
import { replicaStates } from '../diagnosis/replica-states.ts';
import { type Query, rowsOf } from '../rows.ts';
import { answerOf, type Sources } from '../sources.ts';

export async function brokersPage(sources: Sources, query: Query): Promise<BrokersPage> {
  // The list of topics also names broker groups of which no replica is known any more.
  const [views, topics] = await Promise.all([
    sources.lists.replicas.get(),
    sources.lists.topics.get().catch(() => null),
  ]);
  const rows = replicaStates(views.value);
  const sorts = {
    healthy: 'asc',
    brokerName: 'asc',
    replicaId: 'asc',
    address: 'asc',
    role: 'asc',
    behind: 'desc',
    silentMs: 'desc',
    diskUsed: 'desc',
    logDiskBytes: 'desc',
    bytesPerS: 'desc',
    featureLevel: 'desc',
  } as const;
  const texts = ({ brokerName, address }: ReplicaRow): string[] => [brokerName, address];
  return { ...answerOf(sources, [views], topics?.value.failed ?? []), ...rowsOf(rows, query, sorts, texts) };
}
