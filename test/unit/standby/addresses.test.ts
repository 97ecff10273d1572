import { expect, onTestFinished, test, vi } from 'vitest';
import { parseKeys } from '../../../src/archive/keys.ts';
import { ThreadStore } from '../../../src/archive/thread/thread-store.ts';
import type { BrokerConfig } from '../../../src/config.ts';
import { nodeIo } from '../../../src/io/node/io.ts';
import { UnreadableObject } from '../../../src/io/object-store.ts';
import { findAddresses, noteAddress } from '../../../src/standby/addresses.ts';
import { tempDisk } from '../../tools/support/temp-disk.ts';

const [OLD, NEW] = ['the-old-key-of-this-test-is-long-enough', 'the-new-key-of-this-test-is-long-enough'];
const CONFIG = {
  clusterId: 'west',
  standbyOf: 'east',
  brokerName: 'a',
  replicaId: 1,
  advertisedHost: 'one',
  port: 7460,
} as BrokerConfig;

test("a replica's address needs no key that it had only before its start", async () => {
  const { clock } = nodeIo();
  const address = { url: tempDisk().directory, endpoint: '', region: '', credentials: '' };
  const open = (...lines: string[]) => {
    const store = new ThreadStore({ address, keys: parseKeys(Buffer.from(lines.join('\n')), 'keys') }, clock);
    onTestFinished(() => store.close());
    return store;
  };
  const start = async (store: ThreadStore) => {
    const put = vi.spyOn(store, 'put');
    noteAddress(store, clock, CONFIG).close();
    await put.mock.results[0]?.value;
  };
  const command = open(NEW);
  await start(open(OLD));
  await expect(findAddresses(command, CONFIG)).rejects.toBeInstanceOf(UnreadableObject);
  await start(open(NEW, OLD));
  expect(await findAddresses(command, CONFIG)).toEqual([{ host: 'one', port: 7460 }]);
});
