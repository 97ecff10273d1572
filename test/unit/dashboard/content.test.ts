import { expect, test } from 'vitest';
import type { ReceivedMessage } from '../../../src/client/messages/message.ts';
import { bodyStartOf } from '../../../src/dashboard/search/content.ts';

test.each([
  ['short text', Buffer.from('<b>1</b>'), { text: '<b>1</b>', isBinary: false, cut: false }],
  [
    'long text, without half a character',
    Buffer.from(`x${'ä'.repeat(99)}`),
    { text: `x${'ä'.repeat(59)}`, isBinary: false, cut: true },
  ],
  ['binary data', Buffer.from([0x1f, 0x8b, 0]), { text: '1f 8b 00', isBinary: true, cut: false }],
  ['long binary data', Buffer.alloc(17, 0xff), { text: Array(16).fill('ff').join(' '), isBinary: true, cut: true }],
  ['a damaged body', null, null],
])('the start of %s', (_, body, expected) => {
  expect(bodyStartOf({ hasBody: body !== null, bodyView: body } as unknown as ReceivedMessage)).toEqual(expected);
});
