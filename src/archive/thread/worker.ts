/** The thread of a ThreadStore. */
import { type MessagePort, parentPort, workerData } from 'node:worker_threads';
import { openStore } from '../../io/node/open-store.ts';
import { NodeRandom } from '../../io/node/random.ts';
import { UnreadableObject } from '../../io/object-store.ts';
import { EncryptedStore } from '../encrypted-store.ts';
import { type Answer, type Call, movable, type ThreadData } from './thread-store.ts';

const { address, keys } = workerData as ThreadData;
// A rejection ends the thread, which fails its calls with the reason.
const opened = openStore(address, process.env).then((inner) => new EncryptedStore(inner, keys, new NodeRandom()));
const broker = parentPort as MessagePort;

broker.on('message', async (call: Call & { readonly id: number }) => {
  const { id } = call;
  const store = await opened;
  try {
    const result = await ('bytes' in call
      ? store[call.method](call.name, call.bytes)
      : store[call.method](call.name, call.after));
    broker.postMessage({ id, result } satisfies Answer, movable(result));
  } catch (error) {
    broker.postMessage({
      id,
      error: (error as Error).message,
      isUnreadable: error instanceof UnreadableObject,
    } satisfies Answer);
  }
});
