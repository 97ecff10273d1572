import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { RenewedMap } from '../../../src/base/renewed-map.ts';

test('it has the same entries in the same order as a Map, across its renewals', () => {
  const steps = fc.array(fc.record({ key: fc.nat(5), isSet: fc.boolean() }), { minLength: 200, maxLength: 300 });
  void fc.assert(
    fc.property(steps, (drawn) => {
      const renewed = new RenewedMap<number, object>();
      const plain = new Map<number, object>();
      for (const step of drawn) {
        if (step.isSet) {
          renewed.set(step.key, step);
          plain.set(step.key, step);
        } else {
          expect(renewed.take(step.key)).toBe(plain.get(step.key));
          plain.delete(step.key);
        }
        expect([renewed.size, renewed.entries()]).toEqual([plain.size, [...plain]]);
      }
    }),
    { numRuns: 20 },
  );
});
