/**
 * A process of the application that measure.ts directs, with the Node client of a broker:
 * `node application.ts BROKER ADDRESS`
 */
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
/** Unlike performance.now(), this clock is the same in the process that adds and the one that works. */
const nowMs = (): number => Number(process.hrtime.bigint()) / 1e6;
const newJob = (): Job => ({ addedMs: nowMs(), text: TEXT });

const [broker = '', address = ''] = process.argv.slice(2);
const openQueue = await clientOf(broker);
const clients = new Map<string, Queue<Job>[]>();
const latenciesMs: number[] = [];

/** Later steps get the same clients. */
async function clientsOf(queue: string, count: number): Promise<Queue<Job>[]> {
  const opened = clients.get(queue) ?? [];
  clients.set(queue, opened);
  while (opened.length < count) opened.push(await openQueue(address, queue));
  return opened.slice(0, count);
}

/** @returns the number of jobs */
async function pace(live: Queue<Job>, rate: number, seconds: number): Promise<number> {
  const startMs = performance.now();
  const elapsedS = (): number => (performance.now() - startMs) / 1000;
  let jobs = 0;
  let confirmed = 0;
  const confirm = (): void => void confirmed++;

  for (let dueS = 0; dueS < seconds && elapsedS() < seconds;) {
    await sleep(Math.max(1, (dueS - elapsedS()) * 1000));
    for (const nowS = elapsedS(); dueS <= nowS && jobs - confirmed < rate / 2; jobs++) {
      // A rejection ends the process.
      void live.add(newJob()).then(confirm);
      dueS -= Math.log(1 - Math.random()) / rate;
    }
  }
  while (confirmed < jobs) await sleep(1);
  return jobs;
}

/** @returns the number of jobs */
async function send(senders: readonly Queue<Job>[], maxJobs: number, seconds: number): Promise<number> {
  const endMs = performance.now() + 1000 * seconds;
  let jobs = 0;
  const loop = async (sender: Queue<Job>): Promise<void> => {
    while (jobs < maxJobs && performance.now() < endMs) {
      jobs++;
      await sender.add(newJob());
    }
  };
  await Promise.all(senders.map(loop));
  return jobs;
}

/** @returns the number of jobs */
async function carryOut(step: Step, senders: readonly Queue<Job>[]): Promise<number> {
  const first = senders[0] as Queue<Job>;
  switch (step.kind) {
    case 'pace':
      return pace(first, step.rate, step.seconds);
    case 'send':
      return send(senders, step.jobs, step.seconds);
    case 'work':
      await first.work(({ addedMs }) => void latenciesMs.push(nowMs() - addedMs), HANDLERS);
      return 0;
    case 'collect':
      while (latenciesMs.length < step.jobs) await sleep(1);
      return step.jobs;
    case 'drain':
      await drain(first, step.jobs, HANDLERS);
      return step.jobs;
  }
}

async function run(step: Step): Promise<Outcome> {
  const opened = await clientsOf(step.queue, step.kind === 'send' ? step.senders : 1);
  const startMs = performance.now();
  const jobs = await carryOut(step, opened);
  const seconds = (performance.now() - startMs) / 1000;
  return { jobs, seconds, latenciesMs: step.kind === 'collect' ? latenciesMs.splice(0) : [] };
}

for await (const line of createInterface({ input: process.stdin }))
  console.log(JSON.stringify(await run(JSON.parse(line) as Step)));
process.exit();
