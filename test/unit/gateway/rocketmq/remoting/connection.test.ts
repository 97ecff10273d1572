import { expect, test } from 'vitest';
import {
  type Answer,
  MAX_OPEN_BYTES,
  MAX_OPEN_REQUESTS,
  MAX_UNADMITTED_BYTES,
  MAX_UNADMITTED_REQUESTS,
  MAX_UNREAD_BYTES,
  RemotingConnection,
} from '../../../../../src/gateway/rocketmq/remoting/connection.ts';
import { encodeHead, FrameFlag } from '../../../../../src/gateway/rocketmq/remoting/frame.ts';
import { Admission } from '../../../../../src/io/admission.ts';

/** A connection whose client reads only when the test says so. */
class World {
  state: 'reading' | 'paused' | 'ended' | 'destroyed' = 'reading';
  readonly answers: ((answer: Answer) => void)[] = [];
  readonly refusals: string[] = [];
  readonly stream = {
    ...{ remoteAddress: '192.0.2.1:5', localAddress: '192.0.2.2:3', isEncrypted: false, bufferedBytes: 0 },
    write: (bytes: Uint8Array): void => {
      this.stream.bufferedBytes += bytes.length;
    },
    pause: this.#enter('paused'),
    resume: this.#enter('reading'),
    end: this.#enter('ended'),
    destroy: this.#enter('destroyed'),
  };
  readonly connection: RemotingConnection;

  constructor(admission = new Admission(100)) {
    this.connection = new RemotingConnection(this.stream, {
      maxFrameBytes: 2 * MAX_OPEN_BYTES,
      unauthenticated: admission.enter(this.stream.destroy),
      serve: () => new Promise((resolve) => this.answers.push(resolve)),
      onRefused: (reason) => this.refusals.push(reason),
    });
  }

  request(count = 1, bodyBytes = 0, flag = 0): void {
    const head = encodeHead(
      { isBinary: true, code: 1, language: 'GO', version: 1, opaque: 1, flag, remark: '', fields: {} },
      bodyBytes,
    );
    this.connection.onData(Buffer.concat(Array(count).fill(Buffer.concat([head, Buffer.alloc(bodyBytes)]))));
  }

  async answer(index: number, answer: Answer = {}): Promise<void> {
    this.answers[index]?.(answer);
    await Promise.resolve();
  }

  #enter(state: World['state']): () => void {
    return () => {
      this.state = state;
    };
  }
}

test.each([
  ['requests', MAX_OPEN_REQUESTS, 0],
  ['bytes', 2, MAX_OPEN_BYTES / 2],
])('a client with too many open %s is not read until some are answered', async (_, count, bodyBytes) => {
  const world = new World();
  world.connection.admit();
  world.request(count + 1, bodyBytes);
  expect([world.state, world.answers.length]).toEqual(['paused', count]);
  await world.answer(0);
  expect([world.state, world.answers.length]).toEqual(['paused', count + 1]);
  await world.answer(1);
  expect(world.state).toBe('reading');
});

test('a client that does not read its answers is not read either, and is disconnected when they pile up', async () => {
  const world = new World();
  world.connection.admit();
  world.request(2);
  await world.answer(0, { body: Buffer.alloc(MAX_OPEN_BYTES) });
  world.request();
  expect([world.state, world.answers.length]).toEqual(['paused', 2]);
  world.stream.bufferedBytes = 0;
  world.connection.onDrain();
  expect([world.state, world.answers.length]).toEqual(['reading', 3]);
  world.stream.bufferedBytes = MAX_UNREAD_BYTES;
  await world.answer(1);
  expect([world.state, world.refusals]).toEqual(['destroyed', [expect.stringContaining('has not read')]]);
});

test('one-way requests get no answer, and responses are not served', async () => {
  const world = new World();
  world.request(1, 0, FrameFlag.oneWay);
  world.request(1, 0, FrameFlag.response);
  await world.answer(0);
  expect([world.answers.length, world.stream.bufferedBytes]).toEqual([1, 0]);
});

test('a connection ends after its last answer', async () => {
  const world = new World();
  world.request();
  world.connection.end();
  expect(world.state).toBe('reading');
  await world.answer(0);
  expect([world.state, world.stream.bufferedBytes > 0]).toEqual(['ended', true]);
});

test('clients without a login share a limit on memory, which does not apply to the others', () => {
  const admission = new Admission(100);
  const worlds = Array.from({ length: 10 }, () => new World(admission));
  worlds[9]?.connection.admit();
  for (const world of worlds) world.request(1, MAX_OPEN_BYTES);
  expect(worlds.map(({ refusals }) => refusals.length)).toEqual([0, 0, 0, 0, 0, 0, 0, 0, 1, 0]);
});

test('a client has few open requests until it is admitted', () => {
  const world = new World();
  world.request(100);
  expect([world.state, world.answers.length]).toEqual(['paused', MAX_UNADMITTED_REQUESTS]);
  world.connection.admit();
  expect([world.state, world.answers.length]).toEqual(['reading', 100]);
});

test('a client without a login cannot pile up refusals', async () => {
  const world = new World();
  world.request();
  await world.answer(0, { body: Buffer.alloc(MAX_UNADMITTED_BYTES) });
  world.request();
  expect([world.state, world.answers.length]).toEqual(['paused', 1]);
});
