import { expect, test } from 'vitest';
import { Link } from '../../../../src/client/connections/link.ts';
import { decodeRequest, encodeResponse } from '../../../../src/protocol/frame.ts';
import { Op } from '../../../../src/protocol/operations.ts';
import { ManualClock } from '../../../tools/support/manual-clock.ts';
import { MemoryNet } from '../../../tools/support/memory-net.ts';
import { RESPONSES } from '../../../tools/support/protocol/samples.ts';
import { ScriptedGroup, SeededRandom } from '../../../tools/support/scripted-broker.ts';

test('a broker that needs long for each hello gets a second dial, and no third', async () => {
  const clock = new ManualClock();
  const net = new MemoryNet(clock);
  let dials = 0;
  net.listen('ws://a:1', () => {
    dials++;
    return {
      onFrame: (connection, frame) => {
        const { requestId } = decodeRequest(frame);
        clock.setTimer(20_000, () =>
          connection.send(encodeResponse(Op.hello, requestId, { ...RESPONSES[Op.hello], enforcesLevel: true })),
        );
      },
      onClose: () => {},
    };
  });
  const options = {
    hello: { clientId: 'test', namespace: '', zone: '', agent: 'test' },
    reconnect: { baseMs: 10, factor: 2, capMs: 100, jitter: false },
    requestTimeoutMs: 3_000,
    keepAliveMs: 5_000,
    maxFrameBytes: 1e7,
    maxPendingRequests: 100,
  };
  const events = { onReady: () => {}, onLost: () => {}, onPush: () => {} };
  const link = new Link('ws://a:1', { clock, net, random: new SeededRandom() }, options, events);
  link.connect();

  await clock.run(24_000);
  expect([link.ready, dials]).toEqual([true, 2]);
  link.close();
});

test('a change that may have been executed does not end as BUSY, which would deny that', async () => {
  const group = new ScriptedGroup();
  const client = group.client();
  let attempts = 0;
  group.transactions = () => (['OUTCOME_UNKNOWN', 'NOT_READY'] as const)[attempts++] ?? 'BUSY';
  const outcome = client
    .admin()
    .cancelDelayed('0'.repeat(32), 't')
    .catch(({ code }) => code);
  await group.clock.run(60_000);
  expect([attempts > 2, await outcome]).toEqual([true, 'OUTCOME_UNKNOWN']);
});
