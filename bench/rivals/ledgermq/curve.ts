/** Measures `ledgermq bench e2e` at each of RATES after one warm-up: `node curve.ts DIRECTORY [WORKERS]`. ledgermq.sh calls this. */
import type * as loads from '../../../src/cli/bench/load.ts';
import type * as scratches from '../../../src/cli/bench/scratch.ts';
import type * as clients from '../../../src/cli/connection/client.ts';
import { SETTLE_S, WARMUP_RATE } from '../../warm-up.ts';

const QUEUES = 8;

/** The checkout may be that of an earlier commit. */
const { CHECKOUT, RATES = '', SECONDS_EACH, WARMUP } = process.env;
const { benchEndToEnd } = (await import(`${CHECKOUT}/src/cli/bench/load.ts`)) as typeof loads;
const { Scratch } = (await import(`${CHECKOUT}/src/cli/bench/scratch.ts`)) as typeof scratches;
const { ensureTopic } = (await import(`${CHECKOUT}/src/cli/connection/client.ts`)) as typeof clients;

const [directory = '', workers] = process.argv.slice(2);
const onProgress = (line: string): void => console.error(line);

using scratch = new Scratch(directory, 1);
await scratch.withCluster({}, onProgress, async ({ brokers }) => {
  const load = { brokers, sizeBytes: 1024, inFlight: 16_384, workers: workers === undefined ? undefined : Number(workers), onProgress };
  // Each run has its own topic, so that it gets no messages that the one before has left.
  const run = async (topic: string, rate: number, warmupS: number, seconds: number): Promise<object> => {
    await ensureTopic(brokers, topic, QUEUES);
    return benchEndToEnd({ ...load, topic, group: topic, rate, warmupS, seconds });
  };

  await run('warm-up', WARMUP_RATE, 0, Number(WARMUP));
  for (const [at, rate] of RATES.split(' ').entries())
    console.log(JSON.stringify(await run(`rate-${at}`, Number(rate), SETTLE_S, Number(SECONDS_EACH))));
});
