import { once } from 'node:events';
import { connect } from 'node:net';
import { expect, test } from 'vitest';
import { OneBroker } from '../../../tools/support/server/one-broker.ts';
import { beginUpload, call } from './http.ts';

test('a stopping broker closes its port, and serves the connections that it has accepted', async () => {
  await using broker = await OneBroker.start(() => ({ autoCreateTopics: 'on', drainTimeoutMs: 120_000 }));
  const slow = beginUpload(broker.port, 'mails/jobs', 'content-length: 2');
  const kept = beginUpload(broker.port, 'mails/jobs', 'content-length: 0');
  const idle = beginUpload(broker.port, 'mails/jobs', 'content-length: 0');
  for (const { answer } of [kept, idle]) expect(await answer).toMatch(/ 201 .*keep-alive/is);
  await call(broker.port, 'POST mails/jobs');
  const idleEnd = once(idle.socket, 'end');

  const drained = broker.server.drain();
  const dial = () => {
    const socket = connect(broker.port, '127.0.0.1');
    return once(socket, 'connect').then(
      () => void socket.destroy(),
      ({ code }) => code,
    );
  };
  await expect.poll(dial, { timeout: 20_000 }).toBe('ECONNREFUSED');

  kept.socket.write(
    'POST /v1/queues/mails/jobs HTTP/1.1\r\nhost: localhost\r\nprefer: wait=60\r\ncontent-length: 0\r\n\r\n',
  );
  expect(String(await once(kept.socket, 'data'))).toMatch(/ 202 .*connection: close/is);
  slow.socket.write('{}');
  expect(await slow.answer).toMatch(/ 201 /);
  await Promise.all([drained, idleEnd]);
}, 60_000);
