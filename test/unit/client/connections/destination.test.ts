import { expect, test } from 'vitest';
import { Destination, type DestinationOwner } from '../../../../src/client/connections/destination.ts';
import type { FrameConnection, FrameHandlers } from '../../../../src/io/net.ts';
import { ManualClock } from '../../../tools/support/manual-clock.ts';
import { SeededRandom } from '../../../tools/support/scripted-broker.ts';

test('the relay that has just failed is not dialled again, even if the list of relays has changed', async () => {
  const clock = new ManualClock();
  const dials: { url: string; fail(): void }[] = [];
  const dialFrames = (url: string, _maxBytes: number, handlers: FrameHandlers): FrameConnection => {
    const connection = { close() {}, destroy() {}, bufferedBytes: 0 } as FrameConnection;
    dials.push({ url, fail: () => handlers.onClose(connection) });
    return connection;
  };
  let entries = ['ws://c', 'ws://a'];
  const reconnect = { baseMs: 10, factor: 1, capMs: 10, jitter: false };
  const owner = {
    io: { clock, random: new SeededRandom(), net: { dialFrames } },
    options: { reconnect, requestTimeoutMs: 3_000, keepAliveMs: 5_000 },
    events: { onLost() {} },
    entries: () => entries,
  };
  const destination = new Destination('ws://leader', owner as unknown as DestinationOwner, true, 0);

  destination.link.connect();
  entries = ['ws://b', 'ws://c', 'ws://a'];
  dials[0]?.fail();
  await clock.run(10);

  expect(dials.map(({ url }) => url)).toEqual(['ws://c', 'ws://a']);
  destination.close();
});
