import { MAX_LISTED_HALF_MESSAGES } from '../../protocol/operations/transactions.ts';
import { Op } from '../../protocol/operations.ts';
import type { ClientCore } from '../client-core.ts';
import type { OutcomeStore } from './outcome-store.ts';

const DAY_MS = 24 * 3_600_000;
const RETAIN_MS = 7 * DAY_MS;
/** Allows for clocks of brokers and database that differ. */
const MARGIN_MS = DAY_MS;
/**
 * The outcome of an older message may have been pruned: producers before 0.8.0 did not ask the brokers, and a restored
 * broker group opens transactions again.
 */
export const SURELY_RETAINED_MS = RETAIN_MS - MARGIN_MS;
const PRUNED_AT_ONCE = 1_000;

type PrunedStore = Pick<OutcomeStore<unknown>, 'prune' | 'has'>;

interface OpenTransaction {
  readonly ageMs: number;
  /** Missing if it stands for transactions that the broker has not listed. */
  readonly msgId?: string;
}

/**
 * Deletes the outcomes that are a week old, and older than every open transaction with a commit in the store. Those of
 * all producer groups count, because groups can share a table. While a broker group does not answer, nothing is deleted.
 */
export async function pruneOutcomes(
  core: ClientCore,
  store: PrunedStore,
  producer: { readonly closed: boolean },
): Promise<void> {
  const open = await oldTransactions(core).catch(() => null);
  if (open === null) return;

  const olderThanMs = Math.max(RETAIN_MS, (await oldestCommitMs(store, open)) + MARGIN_MS);
  while (!producer.closed) {
    if ((await store.prune(olderThanMs, PRUNED_AT_ONCE)) !== PRUNED_AT_ONCE) break;
    // The pause lets the event loop run between the batches of a synchronous store.
    await core.sleep(1);
  }
}

/** @returns the age of the first transaction that may have a commit in the store; 0 if there is none */
async function oldestCommitMs(store: PrunedStore, open: readonly OpenTransaction[]): Promise<number> {
  for (const { ageMs, msgId } of open)
    if (msgId === undefined || store.has === undefined || (await store.has(msgId, 'commit'))) return ageMs;
  return 0;
}

/** The cluster's open transactions whose outcomes are about to be pruned, oldest first. */
async function oldTransactions(core: ClientCore): Promise<OpenTransaction[]> {
  const brokerNames = await core.router.findBrokerNames(core.requestTimeoutMs);
  const open = await Promise.all(brokerNames.map((brokerName) => oldTransactionsIn(core, brokerName)));
  return open.flat().sort((a, b) => b.ageMs - a.ageMs);
}

async function oldTransactionsIn(core: ClientCore, brokerName: string): Promise<OpenTransaction[]> {
  const list = async (limit: number) =>
    (await core.askLeader(brokerName, Op.transactionList, { producerGroup: '', after: -1, limit })).body;
  const { logTimeMs, oldestStoredMs = logTimeMs } = await list(1);
  if (logTimeMs - oldestStoredMs < SURELY_RETAINED_MS) return [];

  const { halves, total } = await list(MAX_LISTED_HALF_MESSAGES);
  // There are too many, or this user does not see their topics.
  if (halves.length < total) return [{ ageMs: logTimeMs - oldestStoredMs }];
  return halves
    .map(({ messageId, storedMs }) => ({ msgId: messageId, ageMs: logTimeMs - storedMs }))
    .filter(({ ageMs }) => ageMs >= SURELY_RETAINED_MS);
}
