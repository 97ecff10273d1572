/**
 * Standby replicas have no gossip. So each replica notes its address in the store, where the command `standby` finds
 * all of a site.
 */
import type { BrokerConfig } from '../config.ts';
import type { Clock, Timer } from '../io/clock.ts';
import { type ObjectStore, UnreadableObject } from '../io/object-store.ts';
import { map, text, u16, type Value } from '../protocol/schema.ts';
import { folderOf, type SiteNames } from './register.ts';

const RETRY_MS = 5_000;
/** A bucket's rule may delete objects after a day. */
const RENEW_MS = 3_600_000;

const address = map({ host: text, port: u16 });
/** With the client port. */
export type Address = Value<typeof address>;

const addressesOf = (names: SiteNames): string => `${folderOf(names)}/addresses-${names.clusterId}`;

/**
 * Writes the address now and then until close(), so that it neither expires nor needs a retired key of the archive.
 * Others report a store that fails.
 */
export function noteAddress(store: ObjectStore, clock: Clock, config: BrokerConfig): { close(): void } {
  const name = `${addressesOf(config)}/${config.brokerName}-${config.replicaId}`;
  const json = JSON.stringify({ host: config.advertisedHost, port: config.port });
  let timer: Timer | null = null;
  let isClosed = false;
  const note = (): Promise<void> =>
    store.put(name, Buffer.from(json)).catch(async (error: unknown) => {
      // A bucket may forbid overwriting.
      const noted = await store.get(name);
      if (noted === null || new TextDecoder().decode(noted) !== json) throw error;
    });
  const again = (delayMs: number) => (): void => {
    if (!isClosed) timer = clock.setTimer(delayMs, attempt);
  };
  const attempt = (): void => void note().then(again(RENEW_MS), again(RETRY_MS));
  attempt();
  return {
    close: (): void => {
      isClosed = true;
      if (timer !== null) clock.clearTimer(timer);
    },
  };
}

/** Whether a replica of the other site has ever written to this store. Rejects with a StoreError. */
export async function hasOtherSite(store: ObjectStore, { clusterId, standbyOf }: SiteNames): Promise<boolean> {
  return (await store.list(addressesOf({ clusterId: standbyOf, standbyOf: clusterId }))).length > 0;
}

/**
 * Includes those of replicas that have been removed. Rejects with a StoreError, also if no address can be decrypted.
 */
export async function findAddresses(store: ObjectStore, names: SiteNames): Promise<Address[]> {
  const folder = addressesOf(names);
  const read = await Promise.allSettled((await store.list(folder)).map((name) => store.get(`${folder}/${name}`)));
  const found = read.flatMap((each) => (each.status === 'fulfilled' ? (each.value ?? []) : []));
  // That of a removed replica may need a key that was given up since.
  const isFatal = (error: unknown): boolean => found.length === 0 || !(error instanceof UnreadableObject);
  for (const each of read) if (each.status === 'rejected' && isFatal(each.reason)) throw each.reason;
  return found.map((bytes) => address(JSON.parse(new TextDecoder().decode(bytes)), folder));
}
