/** Measures the time from send() to a waiting worker at a fixed rate, and prints the JSON line of `ledgermq bench`. ledgermq.sh calls this. */
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { Measurement } from '../../../src/cli/bench/load.ts';
import { Scratch } from '../../../src/cli/bench/scratch.ts';
import { LedgerClient } from '../../../src/index.ts';
import { steadyJobs } from '../../segments/support.ts';

const BODY_BYTES = 1024;

const text = { type: 'string', default: '' } as const;
const { values } = parseArgs({ options: { dir: text, rate: text, warmup: text, seconds: text } });
const [rate, seconds] = [Number(values.rate), Number(values.seconds)];

using scratch = new Scratch(values.dir, 1);
const result = await scratch.withCluster({}, console.error, async ({ endpoints }) => {
  const measurement = new Measurement();
  await using client = new LedgerClient({ endpoints });
  await using _ = await steadyJobs(client, { rate, size: BODY_BYTES }, (ms) => measurement.done(performance.now() - ms, 1));
  await sleep(1000 * Number(values.warmup));
  measurement.recording = true;
  await sleep(1000 * seconds);
  return measurement.result(`e2e-rate-${rate}`, BODY_BYTES, seconds);
});
console.log(JSON.stringify({ ...result, peer: 'ledgermq-worker' }));
