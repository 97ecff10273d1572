import type { AddedJob, LedgerClient } from '../../../src/index.ts';

const pop = async (app: LedgerClient, { topic }: AddedJob) =>
  (await app.popConsumer({ group: topic, topic }).pop(1))[0];
const remove = (app: LedgerClient, { topic, msgId }: AddedJob) => app.jobs(topic).remove(msgId);

const kind = (
  name: string,
  state: string,
  end: (app: LedgerClient, job: AddedJob) => unknown,
  options = {},
  withinMs = 100,
) => ({
  name,
  state,
  end,
  options,
  withinMs,
});

/** Every way in which a job ends. Add it with `options`, and call `end` 4.2 s later. */
export const ENDS = [
  kind('a result', 'finished', async (app, job) => (await pop(app, job))?.ack(1)),
  kind('the result of a delayed job', 'finished', async (app, job) => (await pop(app, job))?.ack(1), {
    delayMs: 1_000,
  }),
  kind('a dead letter', 'deadLetter', async (app, job) => (await pop(app, job))?.deadLetter()),
  kind('a removal', 'skipped', remove),
  kind('the removal of a delayed job', 'skipped', remove, { delayMs: 9e6 }),
  kind('the removal of a job with a delay level', 'skipped', remove, { delayTimeLevel: 17 }),
  kind('a skipped backlog', 'skipped', (app, { topic }) => app.admin().skipAccumulatedMessages(topic, topic)),
  kind('an expiry', 'skipped', () => undefined, { ttlMs: 4_200 }, 700),
  kind('a deleted group', 'unknown', (app, { topic }) => app.admin().deleteGroup(topic, { force: true })),
  kind('a deleted topic', 'unknown', (app, { topic }) => app.admin().deleteTopic(topic)),
];
