import { expect, test } from 'vitest';
import { Fifo } from '../../../src/base/fifo.ts';

test('values leave in their order, also after the queue was empty', () => {
  const fifo = new Fifo<number>();
  for (const values of [[1, 2, 3], [4], [5, 6]]) {
    for (const value of values) fifo.push(value);
    expect([fifo.size, fifo.first, fifo.last, [...fifo]]).toEqual([values.length, values[0], values.at(-1), values]);
    expect(values.map(() => fifo.shift())).toEqual(values);
    expect([fifo.size, fifo.first, fifo.last, fifo.shift()]).toEqual([0, undefined, undefined, undefined]);
  }
});

test('a cleared queue begins anew', () => {
  const fifo = new Fifo<number>();
  fifo.push(1);
  fifo.clear();
  fifo.push(2);
  expect([fifo.size, [...fifo]]).toEqual([1, [2]]);
});
