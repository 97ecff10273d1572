/** The application that measure.ts directs, with the Node client of a broker: `node application.ts BROKER ADDRESS` */
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';
import { clientOf, drain, HANDLERS, type Queue } from '../node/queue.ts';
import type { Outcome, Step } from './measure.ts';

interface Job {
  readonly addedMs: number;
  readonly text: string;
}

/** Makes a job about 200 bytes of JSON. */
const TEXT = 'a'.repeat(165);
const newJob = (): Job => ({ addedMs: performance.now(), text: TEXT });

const [broker = '', address = ''] = process.argv.slice(2);
const openQueue = await clientOf(broker);
const open = (name: string): Promise<Queue<Job>> => openQueue(address, name);
const live = await open('live');
const latenciesMs: number[] = [];
await (await open('live')).work(({ addedMs }) => void latenciesMs.push(performance.now() - addedMs), HANDLERS);

async function pace(rate: number, seconds: number): Promise<Outcome> {
  const startMs = performance.now();
  const elapsedS = (): number => (performance.now() - startMs) / 1000;
  let jobs = 0;
  for (let dueS = 0; dueS < seconds && elapsedS() < seconds; ) {
    await sleep(Math.max(1, (dueS - elapsedS()) * 1000));
    for (const nowS = elapsedS(); dueS <= nowS && jobs - latenciesMs.length < rate / 2; jobs++) {
      // A rejection ends the process.
      void live.add(newJob());
      dueS -= Math.log(1 - Math.random()) / rate;
    }
  }
  while (latenciesMs.length < jobs) await sleep(1);
  return { jobs, seconds: elapsedS(), latenciesMs: latenciesMs.splice(0) };
}

async function fill(name: string, jobs: number, senders: number): Promise<Outcome> {
  const startMs = performance.now();
  let left = jobs;
  const send = async (): Promise<void> => {
    const queue = await open(name);
    while (left-- > 0) await queue.add(newJob());
  };
  await Promise.all(Array.from({ length: senders }, send));
  return { jobs, seconds: (performance.now() - startMs) / 1000 };
}

async function run(step: Step): Promise<Outcome> {
  if (step.kind === 'pace') return pace(step.rate, step.seconds);
  if (step.kind === 'fill') return fill(step.queue, step.jobs, step.senders);
  return { jobs: step.jobs, seconds: await drain(await open(step.queue), step.jobs, HANDLERS) };
}

for await (const line of createInterface({ input: process.stdin })) console.log(JSON.stringify(await run(JSON.parse(line) as Step)));
process.exit();
