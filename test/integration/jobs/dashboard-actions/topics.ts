/** Deleting a topic, and storing a message in one. */

import { expect } from 'vitest';
import { Jobs, ORDERING_KEYS } from './jobs.ts';
import { GROUP, TOPIC } from './operator.ts';
import { HOUR_MS, type Scene } from './scene.ts';

const SCHEDULE = 'nightly';

/** The bodies in all queues of the topic. */
async function storedBodies({ app }: Scene): Promise<string[]> {
  const reader = app.pullConsumer();
  const pulls = (await reader.queues(TOPIC)).map((queue) => reader.pull(queue, 0));
  return (await Promise.all(pulls)).flatMap(({ messages }) => messages.map((message) => message.text()));
}

export async function deleteTopic(scene: Scene): Promise<void> {
  const { prng, app } = scene;
  const jobs = new Jobs(scene, { topics: [TOPIC], isStream: prng.chance(0.5) });
  await jobs.create();
  await jobs.send(prng.between(0, 20), ['finished', 'retrying']);
  await jobs.work();
  if (prng.chance(0.3)) await jobs.addQueues();
  await jobs.send(prng.between(0, 10), ['finished']);
  await jobs.send(prng.pick([0, 1, 7]), ['delayed']);
  await scene.openPage();

  const dialog = await scene.operator.deleteTopic();
  scene.note('plan', dialog);
  const announced = jobs.all.length;
  if (dialog !== null) expect(dialog.count, 'the messages that will be lost').toBe(announced);

  const { report } = await scene.confirm(dialog, {
    'a message arrives': () => jobs.send(1, ['finished']),
    'a delayed message arrives': () => jobs.send(1, ['delayed']),
    'queues are added': () => jobs.addQueues().then(() => jobs.send(5, ['finished'])),
  });

  const parts = await app.admin().topics([TOPIC]);
  if (parts.length === 0) {
    expect(dialog, 'the dialog of a topic that is gone').not.toBeNull();
    expect(jobs.all.length, 'the messages that are lost').toBe(announced);
    if (!scene.hidesOutcome) expect(report, 'the report of a deletion').not.toBeNull();
    return;
  }

  expect(report, 'the report, although the topic exists').toBeNull();
  const { delayed } = await app.admin().countJobs(GROUP, TOPIC);
  expect((await storedBodies(scene)).length + delayed, 'the messages after a refusal').toBe(jobs.all.length);
}

/** “Send a test message”, and “Run” of a schedule. */
export async function storeMessage(scene: Scene): Promise<void> {
  const { prng, app, operator } = scene;
  await app.admin().createTopic(TOPIC, { queues: 2 });
  await app.admin().setSchedule(SCHEDULE, { everyMs: 24 * HOUR_MS, message: { topic: TOPIC, body: SCHEDULE } });
  await scene.openPage();

  const isSend = prng.chance(0.5);
  const message = { body: 'test', ...(prng.chance(0.5) && { orderingKey: prng.pick(ORDERING_KEYS) }) };
  scene.note('action', isSend ? message : SCHEDULE);
  const dialog = isSend ? operator.send(message) : operator.runSchedule(SCHEDULE);
  const { report } = await scene.confirm(dialog, {
    'queues are added': () => app.admin().updateTopic(TOPIC, { queues: 4 }),
  });

  await scene.sleep(2_000);
  const stored = await storedBodies(scene);
  if (report !== null || stored.length > 0) expect(stored, 'the messages').toEqual([isSend ? message.body : SCHEDULE]);
}
