import { channel } from 'node:diagnostics_channel';
import { once } from 'node:events';
import { type AddressInfo, connect, createServer } from 'node:net';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { describe, expect, test } from 'vitest';
import { PacedClock } from '../../src/io/node/paced-clock.ts';

/** Its time passes only by the work of a test. */
class TestClock extends PacedClock {
  nowMs = 0;
  readonly calls: string[] = [];

  override monotonicMs(): number {
    return this.nowMs;
  }

  work(name: string, ms: number, then = () => {}): void {
    this.defer(() => {
      this.calls.push(name);
      this.nowMs += ms;
      then();
    });
  }

  /** @returns the calls of each of the next turns */
  async turns(count: number, before = () => {}): Promise<string[]> {
    const turns: string[] = [];
    while (turns.length < count) {
      before();
      await nextTurn();
      turns.push(this.calls.splice(0).join(''));
    }
    return turns;
  }
}

describe('deferred calls of a replica', () => {
  test('short ones share a turn, and those that they defer follow in the next', async () => {
    using clock = new TestClock();
    clock.work('a', 0.5, () => clock.work('c', 0.5));
    clock.work('b', 0.5);
    expect(await clock.turns(3)).toEqual(['ab', 'c', '']);
  });

  test('long ones are spread over turns, and no later one overtakes them', async () => {
    using clock = new TestClock();
    clock.work('a', 2, () => clock.work('e', 0));
    clock.work('b', 2);
    clock.work('c', 50);
    clock.work('d', 1);
    expect(await clock.turns(4)).toEqual(['ab', 'c', 'de', '']);
  });

  test('work behind a promise counts', async () => {
    using clock = new TestClock();
    void new Promise<void>((resolve) => clock.work('a', 0, resolve)).then(() => (clock.nowMs += 5));
    clock.work('b', 0);
    expect(await clock.turns(2)).toEqual(['a', 'b']);
  });

  test('calls that other immediates defer keep their order, and none is lost', async () => {
    using clock = new TestClock();
    setImmediate(() => clock.work('b', 5, () => clock.work('d', 5)));
    clock.work('a', 5, () => clock.work('c', 5));
    expect((await clock.turns(8)).join('')).toBe('abcd');
  });

  test('connections that never stop arriving delay them only briefly', async () => {
    using clock = new TestClock();
    clock.work('a', 0, () => clock.work('b', 0));
    const turns = await clock.turns(6, () => {
      clock.nowMs += 2;
      channel('net.server.socket').publish({});
    });
    expect(turns).toEqual(['', '', 'a', '', '', 'b']);
  });

  test('waiting connections are accepted without a piece of long work between each two', async () => {
    using clock = new TestClock();
    const count = 100;
    const piecesAtAccept: number[] = [];
    const { promise: accepted, resolve } = Promise.withResolvers<void>();
    await using server = createServer((socket) => {
      socket.destroy();
      if (piecesAtAccept.push(clock.calls.length) === count) resolve();
    });
    await once(server.listen(0, '127.0.0.1'), 'listening');
    for (let i = 0; i < count; i++) connect((server.address() as AddressInfo).port, '127.0.0.1').on('error', () => {});
    const piece = (): void => void (piecesAtAccept.length < count && clock.work('a', 8, piece));
    piece();
    await accepted;
    expect(new Set(piecesAtAccept).size).toBeLessThan(count / 2);
  });
});
