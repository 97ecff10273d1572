import { deflateRawSync, inflateRawSync } from 'node:zlib';
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { atOnce, type Task } from '../../../../src/base/task.ts';
import type { Listener, News } from '../../../../src/broker/jobs/ends/end-watches.ts';
import { PartPool, PartWatch, partsOf } from '../../../../src/broker/jobs/flows/part-watch.ts';
import { decodeAfter, packAfter } from '../../../../src/protocol/after-list.ts';

const RUN = ['T', 'g', 'a', 'A'.repeat(16)] as const;
const listOf = (count: number) =>
  partsOf(packAfter('g', [false, [RUN], Array(count).fill(0), Array(count).fill(1)]), 'g');

test.each([
  ['no base64', 'g ?'],
  ['another group', packAfter('other', [false, [RUN], [0], [1]])],
  ['a number as a topic', packAfter('g', [false, [RUN.with(0, 7 as never) as never], [0], [1]])],
  ['a name that fits no datagram', packAfter('g', [false, [RUN.with(1, 'g'.repeat(2_000)) as never], [0], [1]])],
  ['a negative id', packAfter('g', [false, [RUN], [0], [-1]])],
  ['too large an id', packAfter('g', [false, [RUN], [0], [2 ** 53]])],
])('a list with %s has no parts to watch', (_, after) => expect(partsOf(after, 'g')).toEqual([]));

test('a list of any length is what zlib reads and writes, as released programs need', () => {
  for (let count = 1; count < 100; count++) {
    const json = JSON.stringify([false, [RUN], Array(count).fill(0), Array(count).fill(1)]);
    const own = packAfter('g', JSON.parse(json));
    expect(inflateRawSync(Buffer.from(own.slice(2), 'base64')).toString()).toBe(json);

    const released = decodeAfter(`g ${deflateRawSync(json).toString('base64')}`);
    expect([decodeAfter(own), released.jobs.length]).toEqual([released, count]);
  }
});

test('a text in place of a number is refused before it is copied for each job', () => {
  expect(() => decodeAfter(packAfter('g', [false, [RUN], [0, 0], ['x'.repeat(1e6) as never, 1]]))).toThrow(
    'no list of jobs',
  );
});

test('a watch counts its unfinished parts in any order of their ends, and returns its room', async () => {
  await fc.assert(
    fc.property(fc.shuffledSubarray([0, 1, 2, 3, 4]), (ends) => {
      const listeners: Listener[] = [];
      const pool = new PartPool(
        { spawn: (task: Task) => atOnce(task), shouldYield: () => false } as never,
        (_, listener) => {
          listeners.push(listener);
          return () => {};
        },
      );
      const heard: News[] = [];
      const watch = new PartWatch(pool, listOf(5), (news) => heard.push(news));
      watch.start();
      expect(watch.note()).toBeUndefined();

      for (const listener of listeners) listener('unfinished');
      for (const at of ends) listeners[at]?.('ended');
      const open = [0, 1, 2, 3, 4].filter((at) => !ends.includes(at));
      expect(heard).toEqual(open.length === 0 ? ['unfinished', 'ended'] : ['unfinished']);
      if (open.length > 0)
        expect(JSON.parse(watch.note() as string)).toMatchObject({ jobs: 5, ended: open[0], remaining: open.length });
      watch.close();
      expect(pool.used).toBe(0);
    }),
  );
});
