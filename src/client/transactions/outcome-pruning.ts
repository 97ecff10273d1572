import { Op } from '../../protocol/operations.ts';
import type { ClientCore } from '../client-core.ts';
import type { OutcomeStore } from './outcome-store.ts';

const DAY_MS = 24 * 3_600_000;
const RETAIN_MS = 7 * DAY_MS;
/** Allows for clocks of brokers and database that differ. */
const MARGIN_MS = DAY_MS;
/**
 * The outcome of an older message may have been pruned: producers of 0.7.0 do not ask the brokers, and a restored
 * broker group opens transactions again.
 */
export const SURELY_RETAINED_MS = RETAIN_MS - MARGIN_MS;
const PRUNED_AT_ONCE = 1_000;

/**
 * Deletes the outcomes that are a week old, and older than every open transaction. Those of all producer groups count,
 * because groups can share a table. While a broker group does not answer, nothing is deleted.
 */
export async function pruneOutcomes(
  core: ClientCore,
  store: Pick<OutcomeStore<unknown>, 'prune'>,
  producer: { readonly group: string; readonly closed: boolean },
): Promise<void> {
  const openMs = await oldestOpenMs(core, producer.group).catch(() => null);
  if (openMs === null) return;

  const olderThanMs = Math.max(RETAIN_MS, openMs + MARGIN_MS);
  while (!producer.closed) {
    if ((await store.prune(olderThanMs, PRUNED_AT_ONCE)) !== PRUNED_AT_ONCE) break;
    // The pause lets the event loop run between the batches of a synchronous store.
    await core.sleep(1);
  }
}

/** @returns the age of the oldest half message in the cluster; 0 if there is none */
async function oldestOpenMs(core: ClientCore, producerGroup: string): Promise<number> {
  const ageIn = async (brokerName: string): Promise<number> => {
    const { body } = await core.askLeader(brokerName, Op.transactionList, { producerGroup, after: -1, limit: 1 });
    return body.logTimeMs - (body.oldestStoredMs ?? body.logTimeMs);
  };
  const brokerNames = await core.router.findBrokerNames(core.requestTimeoutMs);
  return Math.max(0, ...(await Promise.all(brokerNames.map(ageIn))));
}
