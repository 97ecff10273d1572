/** The client of ../floor/replica.ts, which has one queue and one worker. */
import { once } from 'node:events';
import { WebSocket } from 'ws';
import { HEADER_BYTES, numberOf, readFrames, seal } from '../floor/frame.ts';
import type { Queue } from './queue.ts';

const HEADER_ROOM = ' '.repeat(HEADER_BYTES);
/** The worker gathers its acknowledgements for this time. */
const ACKNOWLEDGE_MS = 5;

async function open(url: string): Promise<WebSocket> {
  // With a mask of zeros, ws does not copy the frame. LedgerMQ's client does the same.
  const socket = new WebSocket(url, { perMessageDeflate: false, generateMask: (mask) => void mask.fill(0) });
  await once(socket, 'open');
  return socket;
}

async function work<Data>(address: string, handler: (data: Data) => void): Promise<() => Promise<unknown>> {
  const socket = await open(`${address}/work`);
  const finished: number[] = [];
  const acknowledge = (): void => socket.send(Uint32Array.from(finished.splice(0)));

  const run = async (job: Buffer): Promise<void> => {
    await handler(JSON.parse(job.toString('utf8', HEADER_BYTES)) as Data);
    if (finished.push(numberOf(job)) === 1) setTimeout(acknowledge, ACKNOWLEDGE_MS);
  };
  socket.on('message', (jobs: Buffer) => readFrames(jobs, (job) => void run(job)));

  return () => {
    acknowledge();
    socket.close();
    return once(socket, 'close');
  };
}

export async function openQueue<Data>(address: string): Promise<Queue<Data>> {
  const socket = await open(`${address}/add`);
  const unconfirmed = new Map<number, () => void>();
  let added = 0;
  socket.on('message', (answer: Buffer) => {
    const number = answer.readUInt32LE(0);
    unconfirmed.get(number)?.();
    unconfirmed.delete(number);
  });

  return {
    add: (data) =>
      new Promise<void>((resolve) => {
        unconfirmed.set(++added, resolve);
        socket.send(seal(Buffer.from(HEADER_ROOM + JSON.stringify(data)), added));
      }),
    work: (handler) => work(address, handler),
  };
}
