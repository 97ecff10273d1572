/** Standby replicas have no gossip. So each replica notes its address in the store, where the command `standby` finds all of a site. */
import type { BrokerConfig } from '../config.ts';
import type { Clock, Timer } from '../io/clock.ts';
import { type ObjectStore, unlessUnreadable } from '../io/object-store.ts';
import { map, text, u16, type Value } from '../protocol/schema.ts';
import { folderOf, type SiteNames } from './register.ts';

const RETRY_MS = 5_000;

const address = map({ host: text, port: u16 });
/** With the client port. */
export type Address = Value<typeof address>;

const addressesOf = (names: SiteNames): string => `${folderOf(names)}/addresses-${names.clusterId}`;

/** Tries until the store has the address, or until close(). Others report a store that fails. */
export function noteAddress(store: ObjectStore, clock: Clock, config: BrokerConfig): { close(): void } {
  const name = `${addressesOf(config)}/${config.brokerName}-${config.replicaId}`;
  const json = JSON.stringify({ host: config.advertisedHost, port: config.port });
  let timer: Timer | null = null;
  let isClosed = false;
  const note = async (): Promise<void> => {
    const noted = await store.get(name).catch(unlessUnreadable);
    if (noted === null || new TextDecoder().decode(noted) !== json) await store.put(name, Buffer.from(json));
  };
  const attempt = (): void =>
    void note().catch(() => {
      if (!isClosed) timer = clock.setTimer(RETRY_MS, attempt);
    });
  attempt();
  return {
    close: (): void => {
      isClosed = true;
      if (timer !== null) clock.clearTimer(timer);
    },
  };
}

/** Includes those of replicas that have been removed. Rejects with a StoreError, also if no address can be decrypted. */
export async function findAddresses(store: ObjectStore, names: SiteNames): Promise<Address[]> {
  const folder = addressesOf(names);
  const read = await Promise.allSettled((await store.list(folder)).map((name) => store.get(`${folder}/${name}`)));
  const found = read.flatMap((each) => (each.status === 'fulfilled' ? (each.value ?? []) : []));
  for (const each of read) if (each.status === 'rejected' && (unlessUnreadable(each.reason) ?? found.length === 0)) throw each.reason;
  return found.map((bytes) => address(JSON.parse(new TextDecoder().decode(bytes)), folder));
}
