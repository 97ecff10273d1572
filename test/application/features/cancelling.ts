import assert from 'node:assert/strict';
import type { NewJob } from '../../../src/index.ts';
import { describeJob } from '../account.ts';
import { assertNone } from '../audits.ts';
import type { Feature } from '../feature.ts';

const PAGES = 12;
const PAGE_MS = 300;
/** Without an incident, the push reaches a worker at once, and its handler looks at the signal ten times a second. */
const ABORT_MS = 500;

/** The job that splits a document has the jobs of its pages, which the account knows already. */
interface Part {
  readonly pages?: readonly NewJob<object>[];
}

export const cancelling: Feature<Part> = {
  name: 'cancelling',
  promise: 'after a forced removal by key, no job with that key runs or waits, although handlers were adding more',
  queues: ['documents'],
  async round(stage) {
    const { application } = stage;
    const key = stage.unique();
    const pages = Array.from({ length: PAGES }, () => stage.prepare({}, { keys: [key] }));
    const split = await stage.add({ pages: pages.map(({ message }) => message as NewJob<object>) }, { keys: [key] });
    const jobs = [split, ...pages.map(({ job }) => job)];
    for (const job of jobs) job.fate = 'removed';
    await application.until(
      () => `${describeJob(split)} to begin`,
      () => split.runs.length > 0,
    );
    await application.sleep(stage.random.between(0, PAGES * PAGE_MS));

    const beganMs = application.setup.nowMs();
    // A worker that is cut off cannot confirm that its handlers add no more.
    await stage.operateDespite('JOB_RUNNING', (queue) => queue.removeAll({ key, force: true }));
    const isOver = (): boolean => jobs.every(({ runs }) => runs.every(({ outcome }) => outcome !== null));
    await application.sleep(ABORT_MS);
    application.account.update();
    if (!application.wasDisturbedSince(beganMs)) assert.ok(isOver(), `a handler of ${key} has not been told`);

    await application.until(() => `the handlers of ${key} to end`, isOver);
    const { removed, running } = await stage.operate((queue) => queue.removeAll({ key, dryRun: true }));
    assert.deepEqual({ removed, running }, { removed: 0, running: 0 }, `jobs of ${key} have survived`);
    assertNone(jobs, 'have finished', ({ runs }) => runs.some(({ outcome }) => outcome === 'finished'));
  },
  /** No job ends by itself, and the split does not look at its signal while it adds. */
  async handle({ topic, data: { pages = [] } }, { client, context, flags, sleep }) {
    for (const { body, ...options } of pages) {
      const { id } = body as { id: string };
      context.closing.throwIfAborted();
      if (flags.has(id)) continue;
      flags.add(id);
      await client.jobs(topic).add(body as never, options);
      await sleep(PAGE_MS);
    }
    for (;;) {
      context.signal.throwIfAborted();
      context.closing.throwIfAborted();
      await sleep(100);
    }
  },
};
