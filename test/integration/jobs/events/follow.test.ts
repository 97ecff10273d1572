import { expect, onTestFinished, vi } from 'vitest';
import { JournalReader } from '../../../../src/broker/jobs/events/journal-reader.ts';
import { bodies, collected, countRequests, ENDS, finishAll, idsOf, LOST, scenario } from './scene.ts';

scenario('a loop begins at the call, and gets each end through an outage', async ({ jobs, kill, start, sleep }) => {
  const feed = await jobs.follow({ types: ENDS });
  const added = await jobs.addMany(bodies(10));
  await finishAll(jobs);
  const { events } = collected(feed);

  kill('a');
  await sleep(60_000);
  start('a');
  added.push(...(await jobs.addMany(bodies(10))));
  await finishAll(jobs);
  await sleep(2_000);
  expect(idsOf(events)).toEqual(idsOf(added));
});

scenario('a loop ends with its signal, with break, and with its client', async ({ client, jobs, nowMs, sleep }) => {
  const requests = countRequests();
  const stop = new AbortController();
  const other = client();
  const stopped = collected(await jobs.follow({ signal: stop.signal }));
  const closed = collected(await other.jobs('q').follow());
  const broken = await jobs.follow();
  await jobs.add('x');
  await finishAll(jobs);
  for await (const event of broken) if (event.type === 'started') break;
  await sleep(500);

  const beforeMs = nowMs();
  stop.abort();
  await other.close();
  expect(await Promise.all([stopped.ended, closed.ended])).toEqual(['ended', 'ended']);
  expect(nowMs() - beforeMs).toBeLessThan(100);

  // Only the request of the open connection still waits.
  await sleep(100);
  expect(requests.open).toBe(1);
  const { all } = requests;
  await sleep(10_000);
  expect(requests).toMatchObject({ all, open: 0 });
});

scenario('a loop that has fallen behind retention throws', async ({ jobs, passHours }) => {
  const feed = await jobs.follow();
  await jobs.add('x');
  await finishAll(jobs);
  for (const hours of [24, 168]) await passHours(hours);
  expect(await collected(feed).ended).toMatchObject(LOST);
});

scenario('a waiting follower outlasts retention', async ({ jobs, passHours, sleep }) => {
  await jobs.add('x');
  await finishAll(jobs);
  const { events } = collected(await jobs.follow({ types: ENDS }));
  for (const hours of [24, 168]) await passHours(hours);

  const added = await jobs.add('y');
  await finishAll(jobs);
  await sleep(100);
  expect(idsOf(events)).toEqual([added.msgId]);
});

scenario('events of other types do not wake a follower', async ({ jobs, sleep }) => {
  await jobs.work(() => {});
  collected(await jobs.follow({ types: ['deadLetter'] }));
  const requests = countRequests();
  const reads = vi.spyOn(JournalReader.prototype, 'since');
  onTestFinished(() => reads.mockRestore());

  for (let n = 0; n < 100; n++) await Promise.all([jobs.add('x'), sleep(100)]);
  expect(requests.all).toBeLessThan(8);
  expect(reads.mock.calls.length).toBeLessThan(8);
});

scenario('many followers hold up no lookup, and all get an event at once', async ({ jobs, nowMs, sleep }) => {
  const followers = [];
  for (let n = 0; n < 300; n++) followers.push(collected(await jobs.follow({ types: ENDS })));
  const added = await jobs.add('x');
  await sleep(500);

  const beforeMs = nowMs();
  expect(await jobs.state(added)).toMatchObject({ state: 'waiting' });
  expect(nowMs() - beforeMs).toBeLessThan(100);

  await finishAll(jobs);
  await sleep(200);
  expect(followers.filter(({ events }) => events.length === 1)).toHaveLength(300);
});
