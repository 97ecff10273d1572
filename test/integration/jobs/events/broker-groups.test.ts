import { expect, test } from 'vitest';
import type { JobQueue } from '../../../../src/index.ts';
import { GROUPS, inLab, type Lab } from '../moves/lab.ts';
import { bodies, collected, countRequests, ENDS, finishAll, idsOf, LOST, readAll } from './scene.ts';

const spread = (lab: Lab): Promise<JobQueue> => lab.create('spread', GROUPS, { queues: 1 });

async function addEach(jobs: JobQueue, count: number) {
  const added = [];
  for (const { body } of bodies(count)) added.push(await jobs.add(body));
  return added;
}

test('a page has the events of all broker groups, sorted by time', () =>
  inLab(async (lab) => {
    const jobs = await spread(lab);
    const { next } = await jobs.events();
    await jobs.work(() => {});
    const added = await addEach(jobs, 30);
    await jobs.idle();

    const { events } = await jobs.events({ cursor: next, types: ENDS });
    expect(new Set(added.map(({ brokerName }) => brokerName)).size).toBe(3);
    expect(idsOf(events)).toEqual(idsOf(added));
    expect(events).toEqual(events.toSorted((a, b) => a.timeMs - b.timeMs));
  }));

test('a follower waits at all broker groups, and leaves no requests behind at the quiet ones', () =>
  inLab(async (lab) => {
    const jobs = await spread(lab);
    await jobs.work(() => {});
    const { events } = collected(await jobs.follow({ types: ENDS }));
    const requests = countRequests();
    await lab.sleep(10_000);
    expect(requests.all).toBeLessThan(60);

    for (let n = 1; n <= 30; n++) {
      await jobs.add('x', { orderingKey: 'one group' });
      await lab.sleep(100);
      expect(events).toHaveLength(n);
    }
    expect(requests.mostOpen).toBeLessThanOrEqual(6);
  }));

test.each(['kill', 'power'] as const)('a group that is down (%s) holds up no other, and loses no event', (how) =>
  inLab(async (lab) => {
    const jobs = await spread(lab);
    const { next } = await jobs.events();
    const added = await addEach(jobs, 30);
    await finishAll(jobs);
    lab.kill('b', how);
    await lab.sleep(20_000);

    const beforeMs = lab.nowMs();
    const page = await jobs.events({ cursor: next, types: ENDS });
    expect(lab.nowMs() - beforeMs).toBeLessThan(500);
    expect(page.failed).toMatchObject([{ brokerName: 'b' }]);
    expect(idsOf(page.events)).toEqual(idsOf(added.filter(({ brokerName }) => brokerName !== 'b')));

    lab.start('b');
    await lab.sleep(20_000);
    const rest = await readAll(jobs, { cursor: page.next, types: ENDS });
    expect(idsOf([...page.events, ...rest.events])).toEqual(idsOf(added));
  }),
);

test('a group that misses the first call begins at the time of that call', () =>
  inLab(async (lab) => {
    const jobs = await spread(lab);
    await addEach(jobs, 30);
    await finishAll(jobs);
    lab.kill('b');
    await lab.sleep(5_000);
    const { next, failed } = await jobs.events();
    expect(failed).toMatchObject([{ brokerName: 'b' }]);

    lab.start('b');
    await lab.sleep(20_000);
    const added = await addEach(jobs, 30);
    await finishAll(jobs);
    expect(added.some(({ brokerName }) => brokerName === 'b')).toBe(true);
    expect(idsOf((await readAll(jobs, { cursor: next, types: ENDS })).events)).toEqual(idsOf(added));
  }));

test('a queue that moves keeps its followers, unless its old part is deleted before they have read it', () =>
  inLab(async (lab) => {
    const jobs = lab.queue;
    const { events } = collected(await jobs.follow({ types: ENDS }));
    const { next: unread } = await jobs.events();
    const added = await addEach(jobs, 10);
    await finishAll(jobs);
    const { next: read } = await readAll(jobs, { cursor: unread });

    await lab.move('b');
    const later = await addEach(jobs, 10);
    await finishAll(jobs);
    expect(idsOf((await readAll(jobs, { cursor: unread, types: ENDS })).events)).toEqual(idsOf([...added, ...later]));

    await lab.topics.drain('a');
    await lab.topics.remove('a', true);
    await lab.sleep(5_000);
    expect(await lab.port.brokerNames('q')).toEqual(['b']);
    await expect(jobs.events({ cursor: unread })).rejects.toMatchObject(LOST);
    expect(idsOf((await readAll(jobs, { cursor: read, types: ENDS })).events)).toEqual(idsOf(later));

    lab.kill('a');
    later.push(...(await addEach(jobs, 10)));
    await finishAll(jobs);
    await lab.sleep(100);
    expect(idsOf(events)).toEqual(idsOf([...added, ...later]));
    expect(lab.warnings.filter((text) => text.includes('follow'))).toEqual([]);
  }));

test('a cursor fails if a broker group may have got and lost the queue since', () =>
  inLab(async (lab) => {
    const jobs = lab.queue;
    const { next } = await jobs.events();
    await lab.move('b');
    await addEach(jobs, 3);
    await finishAll(jobs);

    await lab.move('a');
    await lab.topics.remove('b', true);
    await lab.sleep(5_000);
    expect(await lab.port.brokerNames('q')).toEqual(['a']);
    await expect(jobs.events({ cursor: next })).rejects.toMatchObject(LOST);
  }));
