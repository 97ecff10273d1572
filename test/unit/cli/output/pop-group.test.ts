import { expect, test } from 'vitest';
import { formatPopGroup } from '../../../../src/cli/output/pop-group.ts';

test('a group that pops is described by its counts, its consumers and its oldest messages in progress', () => {
  const counts = { inProgress: 30, delivered: 50, acknowledged: 12, expired: 8 };
  const consumers = [
    { consumer: 'web-1', address: '10.0.0.7:4', kind: 'handler', topics: ['mails'], idleMs: 1_240, ...counts },
  ] as const;
  const message = {
    topic: 'mails',
    brokerName: 'a',
    queueId: 2,
    consumer: 'web-1',
    ageMs: 45_000,
    attempt: 3,
    visibleInMs: 1,
  };
  const messages = Array.from({ length: 30 }, (_, offset) => ({ ...message, offset }));
  const text = formatPopGroup('mailer', 39, {
    waiting: 5,
    inProgress: 30,
    retrying: 4,
    deadLetters: 1,
    consumers,
    messages,
    blocked: null,
  });
  const lines = text.split('\n').map((line) => line.trim().replace(/ +/g, ' '));
  expect(lines.slice(0, 2)).toEqual([
    'mailer: 1 pop consumer, lag 39',
    '5 waiting, 30 in progress, 4 waiting for a retry, 1 dead',
  ]);
  expect(lines).toEqual(
    expect.arrayContaining(['web-1 handler 10.0.0.7:4 mails 30 12 8 1.2', 'in progress, the oldest 20:']),
  );
  expect(lines.filter((line) => /^mails a 2 \d+ web-1 45 3$/.test(line))).toHaveLength(20);
});
