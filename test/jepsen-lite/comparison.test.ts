import { expect, test } from 'vitest';
import type { VerifyResult } from '../../src/cli/commands/verify-replicas.ts';
import { finalComparison } from './comparison.ts';

const identical = { identical: true, difference: null, damages: [] };
const repaired = { identical: false, difference: null, damages: [{ replicaId: 1 }] };
const different = { ...repaired, difference: { kind: 'log' } };

test.each([
  ['accepts planted damage that is repaired', true, [repaired, identical], true],
  ['rejects damage that stays', true, [repaired, repaired, identical], false],
  ['rejects damage that no fault has planted', false, [repaired, identical], false],
  ['rejects a difference beside the damage', true, [different, identical], false],
])('the final comparison %s', async (_, hasDamagedFiles, results, expected) => {
  const left = [...results] as unknown as VerifyResult[];
  expect((await finalComparison(async () => left.splice(0, 1), hasDamagedFiles))?.[0]?.identical).toBe(expected);
});
