/**
 * The register needs a store in which only one writer can create a name. Many servers that speak S3 do not ensure that.
 */
import { type ObjectStore, StoreError } from '../io/object-store.ts';
import { folderOf, type SiteNames } from './register.ts';

/** Few, because each loser waits for a second or more at the lock of SeaweedFS, and `standby status` with it. */
const WRITERS = 3;
/** The first race also opens the connections, which spreads its writers out. */
const RACES = 2;
/** Among the handovers. */
const LASTING_NAME = 'probe';

const RISK = 'so two commands at once could make both sites serve; upgrade it, or use another one';
export const IGNORES_CONDITION = `the store ignores the condition If-None-Match, ${RISK}`;
export const SEVERAL_WINNERS = `the store lets several concurrent writers create one object, despite the condition If-None-Match, ${RISK}`;
export type StoreFlaw = typeof IGNORES_CONDITION | typeof SEVERAL_WINNERS;

const create = (store: ObjectStore, name: string): Promise<boolean> => store.create(name, new Uint8Array(1));

/** The quick check before a planned promotion. Rejects with a StoreError. */
export async function ignoresCondition(store: ObjectStore, names: SiteNames): Promise<boolean> {
  const name = `${folderOf(names)}/handovers/${LASTING_NAME}`;
  return (await create(store, name)) && (await create(store, name));
}

/**
 * Lets writers race for new names. Rejects with a StoreError.
 * @param id must differ from that of any other probe
 * @returns null if it has seen no flaw
 */
export async function probeStore(store: ObjectStore, names: SiteNames, id: string): Promise<StoreFlaw | null> {
  for (let race = 0; race < RACES; race++) {
    const name = `${folderOf(names)}/race-${id}-${race}`;
    // A bucket may forbid deletions.
    const flaw = await raceFor(store, name).finally(() => store.delete(name).catch(() => undefined));
    if (flaw !== null) return flaw;
  }
  return null;
}

async function raceFor(store: ObjectStore, name: string): Promise<StoreFlaw | null> {
  const writes = Array.from({ length: WRITERS }, () => create(store, name));
  // A store may answer the losers with errors. There may also be no winner: one whose answer was lost finds the name
  // taken.
  const answers = (await Promise.allSettled(writes)).flatMap((write) =>
    write.status === 'fulfilled' ? write.value : [],
  );
  if (answers.length === 0) await Promise.all(writes);
  if (answers.filter((hasWon) => hasWon).length <= 1) return null;
  return (await create(store, name)) ? IGNORES_CONDITION : SEVERAL_WINNERS;
}

/** Like probeStore(), but an error of the store is a result, too: some servers reject every conditional write. */
export async function storeWarning(store: ObjectStore, names: SiteNames, id: string): Promise<string | null> {
  try {
    return await probeStore(store, names, id);
  } catch (error) {
    if (!(error instanceof StoreError)) throw error;
    return error.message;
  }
}
