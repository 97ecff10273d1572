import { describe, expect, test } from 'vitest';
import { StoreError } from '../../../src/io/object-store.ts';
import {
  IGNORES_CONDITION,
  ignoresCondition,
  probeStore,
  SEVERAL_WINNERS,
  storeWarning,
} from '../../../src/standby/store-probe.ts';
import { MemoryStore } from '../../tools/support/memory-store.ts';

const NAMES = { clusterId: 'west', standbyOf: 'east' };

class IgnoringStore extends MemoryStore {
  override create(name: string, bytes: Uint8Array): Promise<boolean> {
    return this.put(name, bytes).then(() => true);
  }
}

/** Checks the name and writes it in two steps. */
class RacyStore extends IgnoringStore {
  override async create(name: string, bytes: Uint8Array): Promise<boolean> {
    return (await this.get(name)) === null && super.create(name, bytes);
  }
}

describe('the probe of a store', () => {
  test.each([
    ['a fit store', MemoryStore, null],
    ['one that ignores the condition', IgnoringStore, IGNORES_CONDITION],
    ['one in which concurrent writers all win', RacyStore, SEVERAL_WINNERS],
  ])('recognises %s, and leaves nothing behind', async (_, Store, flaw) => {
    const store = new Store();
    expect(await probeStore(store, NAMES, 'id')).toBe(flaw);
    expect(store.objects.size).toBe(0);
    expect(await ignoresCondition(store, NAMES)).toBe(flaw === IGNORES_CONDITION);
  });

  test('accepts errors for the losers and for deletions, but not for all writers', async () => {
    const store = new MemoryStore();
    const create = store.create.bind(store);
    const refuse = () => Promise.reject(new StoreError('refused'));
    store.delete = refuse;
    store.create = async (name, bytes) => (await create(name, bytes)) || refuse();
    expect(await probeStore(store, NAMES, 'first')).toBeNull();
    store.create = refuse;
    await expect(probeStore(store, NAMES, 'second')).rejects.toThrow('refused');
    expect(await storeWarning(store, NAMES, 'third')).toBe('refused');
  });
});
