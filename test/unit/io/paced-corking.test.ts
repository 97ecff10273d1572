import { setImmediate as nextTurn } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { PacedCorking } from '../../../src/io/node/paced-corking.ts';
import { countingScheduler } from '../../tools/support/counting-scheduler.ts';

const afterCallback = (): Promise<void> => new Promise((resolve) => process.nextTick(resolve));

function world(count: number, writesPerTurn: number) {
  const written: number[] = [];
  const sockets = Array.from({ length: count }, (_, id) => ({
    writableCorked: 0,
    cork() {
      this.writableCorked++;
    },
    uncork() {
      this.writableCorked--;
      written.push(id);
    },
  }));
  return { corking: new PacedCorking(countingScheduler({ defer: setImmediate }, writesPerTurn)), sockets, written };
}

test('the writes of one callback to a socket leave together, right after it', async () => {
  const { corking, sockets, written } = world(2, 16);
  for (const socket of [...sockets, ...sockets]) corking.cork(socket);
  expect(written).toEqual([]);
  await afterCallback();
  expect([written, sockets.map(({ writableCorked }) => writableCorked)]).toEqual([
    [0, 1],
    [0, 0],
  ]);
});

test('many sockets are written over several turns, in their order', async () => {
  const { corking, sockets, written } = world(100, 16);
  for (const socket of sockets) corking.cork(socket);
  await afterCallback();
  const counts = [written.length];
  for (let turn = 0; turn < 7; turn++) {
    await nextTurn();
    counts.push(written.length);
  }
  expect(Math.max(...counts.map((count, turn) => count - (counts[turn - 1] ?? 0)))).toBe(16);
  expect(written).toEqual(sockets.map((_, id) => id));
});

test('a socket that is about to be destroyed does not wait, and is written once', async () => {
  const { corking, sockets, written } = world(3, 1);
  for (const socket of sockets) corking.cork(socket);
  await afterCallback();
  corking.uncork(sockets[2] as (typeof sockets)[number]);
  await nextTurn();
  await nextTurn();
  expect(written).toEqual([0, 2, 1]);
});

test('a few answers in each turn never wait', async () => {
  const { corking, sockets, written } = world(300, 16);
  for (const [id, socket] of sockets.entries()) {
    corking.cork(socket);
    await afterCallback();
    expect(written.length).toBe(id + 1);
    if (id % 3 === 2) await nextTurn();
  }
});

test('later answers are written after the last waiting socket was destroyed', async () => {
  const { corking, sockets, written } = world(2, 1);
  for (const socket of sockets) corking.cork(socket);
  await afterCallback();
  corking.uncork(sockets[1] as (typeof sockets)[number]);
  await nextTurn();
  corking.cork(sockets[0] as (typeof sockets)[number]);
  await afterCallback();
  expect(written).toEqual([0, 1, 0]);
});
