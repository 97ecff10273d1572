import { expect, test, vi } from 'vitest';
import type { TopicState } from '../../../../src/broker/admin/topics/state/topics.ts';
import { RecentJobs } from '../../../../src/broker/jobs/ends/recent-jobs.ts';
import { Op } from '../../../../src/protocol/operations.ts';
import { idOf, JOBS, Notes } from './noted-jobs.ts';

/** Job 0 has finished, and job 1 waits. */
async function twoJobs() {
  const notes = new Notes();
  await notes.ask(Op.jobQueueMark, JOBS);
  notes.add(0, 1);
  await notes.write('result', 0, '"first"');
  return { notes, searches: vi.spyOn(notes.broker.ids, 'findKey') };
}

test('the leader answers for recent jobs without the index', async () => {
  const { notes, searches } = await twoJobs();
  expect(await notes.ends(0, 1)).toEqual(['"first"']);
  expect(searches).not.toHaveBeenCalled();
});

test('a job that it has forgotten is searched once', async () => {
  const { notes, searches } = await twoJobs();
  notes.broker.broker.bar('another site may serve');
  notes.broker.broker.bar(null);
  for (let i = 0; i < 3; i++) expect(await notes.ends(1)).toEqual([]);
  expect(searches).toHaveBeenCalledOnce();
});

test('it forgets a result that a trim has deleted', async () => {
  const { notes } = await twoJobs();
  notes.place('slow', 0);
  await notes.outliveResults();
  expect(await notes.ends(0)).toEqual(['unknown']);
});

test('after a reset, a job has its first result until it has a second', async () => {
  const { notes, searches } = await twoJobs();
  notes.state.pop.reset('g', 1, 0, 0);
  expect(await notes.ends(0)).toEqual(['"first"']);
  expect(searches).toHaveBeenCalled();
  await notes.write('result', 0, '"second"');
  expect(await notes.ends(0)).toEqual(['"second"']);
});

test('a result with an expired receipt is not remembered', async () => {
  const { notes } = await twoJobs();
  await notes.ask(Op.popNotes, {
    ...JOBS,
    kind: 'result',
    notes: [{ ...(await notes.take()), checkpoint: 1, id: idOf(1), json: '1' }],
  });
  expect(await notes.ends(1)).toEqual([]);
});

test('large results displace older ones, but no place, and no result that is asked for', () => {
  const { state } = new Notes();
  const [recent, topic] = [new RecentJobs(state), state.topics.named('jobs') as TopicState];
  for (let low = 0; low < 200; low++) {
    recent.placed(topic, 'g', idOf(low), { halfPosition: 0 });
    recent.finished(topic, 'g', idOf(low), 'x'.repeat(65_536));
    expect(recent.find(topic, 'g', idOf(0))).toBeTypeOf('string');
  }
  expect(recent.find(topic, 'g', idOf(1))).toEqual({ halfPosition: 0 });
});
