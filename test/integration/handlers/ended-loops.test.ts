import { expect, test } from 'vitest';
import { simulate } from '../jobs/cluster.ts';

test.each([
  ['forgets its consumer is warned', [expect.stringContaining('still owns queues: close it')]],
  ['enters a slow one is not warned', []],
])('a program that leaves a loop and %s', (does, expected) =>
  simulate(1, ['a'], async ({ client, sleep, warnings }) => {
    const app = client();
    await app.admin().createTopic('T', { queues: 1 });
    await app.producer().send({ topic: 'T', body: 'x' });
    const consumer = app.consumer({ group: 'g', topic: 'T' });
    for await (const _ of consumer) break;

    if (does.startsWith('enters')) await consumer[Symbol.asyncIterator]().next();
    await sleep(120_000);
    expect(warnings).toEqual(expected);
  }),
);
