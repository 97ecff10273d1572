import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { BoundedMap } from '../../../src/base/bounded-map.ts';

describe('BoundedMap', () => {
  test('has the keys that were set or used last, whatever get() has read', async () => {
    const call = fc.tuple(fc.constantFrom('set', 'use', 'get'), fc.nat(9));
    await fc.assert(
      fc.property(fc.integer({ min: 1, max: 6 }), fc.array(call, { size: 'medium' }), (maxSize, calls) => {
        const map = new BoundedMap<number, string>(maxSize);
        for (const [method, key] of calls) {
          if (method === 'set') map.set(key, 'set');
          else if (method === 'use') map.use(key, () => 'made');
          else map.get(key);
        }

        const touched = calls.filter(([method]) => method !== 'get').map(([, key]) => key);
        const newestFirst = [...new Set(touched.toReversed())];
        expect([...map.keys()].toReversed()).toEqual(newestFirst.slice(0, maxSize));
      }),
      { seed: 1 },
    );
  });

  test('use() makes a value only for a missing key, and drops nothing if that throws', () => {
    const map = new BoundedMap<string, string>(1);
    const refuse = () => {
      throw new Error('refused');
    };

    expect(map.use('a', (key) => `made for ${key}`)).toBe('made for a');
    expect(() => map.use('b', refuse)).toThrow('refused');
    expect(map.use('a', refuse)).toBe('made for a');
  });
});
