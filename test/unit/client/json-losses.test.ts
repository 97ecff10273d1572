import { Readable } from 'node:stream';
import { runInNewContext } from 'node:vm';
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { withoutObject } from '../../../src/client/producing/message-checks.ts';
import { noteJsonOf } from '../../../src/client/results/note-json.ts';
import { jsonOf } from '../../../src/client/typed/json-body.ts';

class Money {
  readonly #cents = 5;
  get cents(): number {
    return this.#cents;
  }
}
class Box {
  readonly content: unknown;
  constructor(content: unknown) {
    this.content = content;
  }
}
class EmptyFilter {
  isEmpty(): boolean {
    return true;
  }
}

const EMPTIED: Record<string, unknown> = {
  Set: new Set([1]),
  'empty Set': new Set(),
  Map: new Map([[1, 2]]),
  WeakMap: new WeakMap(),
  Error: new Error('declined'),
  'Error with a code': Object.assign(new Error('declined'), { code: 402 }),
  'Error of another realm': runInNewContext('Object.assign(new Error("declined"), { code: 402 })'),
  DOMException: new DOMException('aborted'),
  promise: Promise.resolve(1),
  ArrayBuffer: new ArrayBuffer(4),
  DataView: new DataView(new ArrayBuffer(4)),
  RegExp: /a/,
  Headers: new Headers({ a: 'b' }),
  URLSearchParams: new URLSearchParams('a=b'),
  Blob: new Blob(['a']),
  iterator: [1].values(),
  stream: Readable.from(['a']),
  'class with private fields': new Money(),
};
const KEPT: unknown[] = [
  {},
  Object.create(null),
  Object.create({ inherited: new Set() }),
  runInNewContext('({ empty: {} })'),
  new EmptyFilter(),
  new Date(0),
  new URL('https://example.com'),
  Buffer.from('a'),
  new Uint8Array(2),
  new Float32Array([0.5]),
  Object(5),
  Object.assign(new Set([1]), { toJSON: () => [1] }),
  { constructor: 'Ann', method() {}, missing: undefined },
];

const WRAPPERS: readonly ((value: unknown) => object)[] = [
  (value) => ({ before: 1, value, after: {} }),
  (value) => [null, value],
  (value) => new Box(value),
  (value) => ({ toJSON: () => ({ value }) }),
];
const wrappings = fc.array(fc.constantFrom(...WRAPPERS), { minLength: 1, maxLength: 5 });
const wrapped = (value: unknown, wrappers: typeof WRAPPERS): object =>
  wrappers.reduce((inner, wrap) => wrap(inner), value) as object;

const ENCODERS: readonly ((value: object) => unknown)[] = [
  (body) => withoutObject({ topic: 't', body }).body,
  (value) => noteJsonOf('result', value),
  (value) => noteJsonOf('progress', value),
];

test.each(Object.entries(EMPTIED))('a %s is refused anywhere in a body, result or progress', async (_name, value) => {
  await fc.assert(
    fc.property(wrappings, fc.constantFrom(...ENCODERS), (wrappers, encode) => {
      expect(() => encode(value as object)).toThrow('BAD_REQUEST');
      expect(() => encode(wrapped(value, wrappers))).toThrow('whose content JSON drops');
    }),
    { numRuns: 20 },
  );
});

test.each([Number.NaN, Infinity, -Infinity, new Date(Number.NaN), new Float32Array([1, Number.NaN])])(
  '%s, which would become null, is refused anywhere',
  async (value) => {
    await fc.assert(
      fc.property(wrappings, fc.constantFrom(...ENCODERS), (wrappers, encode) => {
        expect(() => encode(wrapped(value, wrappers))).toThrow('write null or a string');
      }),
      { numRuns: 20 },
    );
  },
);

test('other values are encoded as by JSON.stringify()', async () => {
  const values = fc.oneof(fc.jsonValue(), fc.constantFrom(...KEPT));
  await fc.assert(
    fc.property(values, wrappings, fc.constantFrom(...ENCODERS), (value, wrappers, encode) => {
      const whole = wrapped(value, wrappers);
      expect(encode(whole)).toBe(JSON.stringify(whole));
    }),
    { numRuns: 500 },
  );
});

test('the error names the place and the remedy', () => {
  expect(() => jsonOf({ items: [{ tags: new Set() }] })).toThrow(
    'items[0].tags in body is a Set, whose content JSON drops: write [...set]',
  );
  expect(() => jsonOf({ price: Number.NaN })).toThrow('price in body is number NaN');
  expect(() => noteJsonOf('result', { user: Promise.resolve() })).toThrow(/user in the result of a job .*: await it/);
});
