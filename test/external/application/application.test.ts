import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { beforeAll, describe, test } from 'vitest';
import { IS_FULL } from '../../tools/tiers.ts';
import type { Faults } from './faults.ts';
import { FEATURES } from './features.ts';
import { GENERAL, runApplication } from './run.ts';

const SEED = Number(process.env['LEDGERMQ_APPLICATION_SEED'] ?? 1);
const SERIES = Number(process.env['LEDGERMQ_APPLICATION_SERIES'] ?? (IS_FULL ? 4 : 1));
const STORE = IS_FULL ? 's3' : 'directory';
const SERIES_TIMEOUT_MS = 20 * 60_000;

describe(`a whole application in production, with seed ${SEED}`, () => {
  const log = (text: string): void => void process.stdout.write(`${text}\n`);
  let faults: Faults;

  beforeAll(async () => {
    const directory = mkdtempSync(join(tmpdir(), 'ledgermq-application-'));
    log(`After a fault, the journal and the brokers' logs stay in ${directory}`);
    faults = await runApplication({ directory, seed: SEED, series: SERIES, store: STORE, log });
    if (faults.isEmpty) rmSync(directory, { recursive: true });
  }, SERIES * SERIES_TIMEOUT_MS);

  for (const promise of [...Object.values(GENERAL), ...FEATURES.map((feature) => feature.promise)])
    test(promise, () => {
      if (faults.of(promise).length > 0) throw new Error(faults.of(promise).join('\n\n'));
    });
});
