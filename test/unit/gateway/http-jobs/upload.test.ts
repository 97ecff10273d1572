import type { IncomingMessage } from 'node:http';
import { Readable } from 'node:stream';
import { expect, test } from 'vitest';
import { HostShares } from '../../../../src/gateway/http-jobs/host-shares.ts';
import { Upload } from '../../../../src/server/endpoints/http-jobs/upload.ts';

function begin(all: HostShares, host: string) {
  const request = new Readable({ read() {} });
  const upload = new Upload(request as IncomingMessage, all, host);
  const send = (bytes: number): boolean => request.emit('data', Buffer.alloc(bytes));
  return { upload, send, end: () => request.emit('end'), body: upload.read(1_000) };
}

test('unfinished uploads of one host leave bytes for another', async () => {
  const all = new HostShares(100);
  const slow = Array.from({ length: 10 }, () => begin(all, 'slow'));
  for (const { send } of slow) send(10);
  const other = begin(all, 'other');
  other.send(5);
  other.end();
  expect(await other.body).toHaveLength(5);
  expect(slow.at(-1)?.upload.refusal).toMatchObject({ code: 'BUSY' });
  for (const { upload } of [...slow, other]) upload.release();
  expect(all.total).toBe(0);
});

test('bytes that arrive after the answer take no place, as when the thread has ended', () => {
  const all = new HostShares(100);
  const { upload, send } = begin(all, 'host');
  send(10);
  upload.release();
  send(10);
  expect(all.total).toBe(0);
});
