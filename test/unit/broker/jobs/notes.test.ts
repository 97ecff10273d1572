import { expect, test } from 'vitest';
import { StateLimits } from '../../../../src/broker/limits.ts';
import { noteHash } from '../../../../src/protocol/note-hash.ts';
import { Op } from '../../../../src/protocol/operations.ts';
import { keyHash } from '../../../../src/protocol/record-batch-encoder.ts';
import { idOf, JOBS, Notes } from './noted-jobs.ts';

test('a topic has a limited number of marks, and each ends with its group', async () => {
  const notes = new Notes();
  await notes.ask(Op.jobQueueMark, JOBS);
  for (let i = 1; i < StateLimits.maxMarkedGroups; i++) await notes.ask(Op.jobQueueMark, { ...JOBS, group: `g${i}` });
  expect(await notes.ask(Op.jobQueueMark, { ...JOBS, group: 'more' })).toBe('TOO_MANY');
  notes.run({ type: 'groupDelete', group: 'g', deadLetters: true });
  expect(await notes.ask(Op.jobQueueMark, { ...JOBS, group: 'more' })).toEqual({});
});

test('the answer ends at the first unfinished job', async () => {
  const notes = new Notes();
  notes.add(0, 1, 2, 3);
  await notes.write('result', 0, '"first"');
  await notes.ask(Op.popAck, { ...JOBS, receipts: [await notes.take()] });
  await notes.take();
  await notes.write('result', 3, '"last"');
  expect(await notes.ends(0, 1, 7, 2, 3)).toEqual(['"first"', 'skipped', 'absent']);
});

test('a result outlives its job, and a job that outlives its result is not taken for skipped', async () => {
  const notes = new Notes();
  notes.add(0, 1);
  await notes.write('result', 0, '"deleted"');
  // This group makes retention copy both jobs.
  notes.place('slow', 0);
  const { endPosition } = notes.state;
  await notes.outliveResults();
  expect(notes.state.startPosition()).toBeGreaterThan(endPosition);
  await notes.write('result', 1, '"kept"');
  expect(await notes.ends(0, 1)).toEqual(['unknown', '"kept"']);
});

test('a job that retention has taken from its queue is not taken for removed while the log still has its bytes', async () => {
  const notes = new Notes();
  notes.add(0);
  // A trim in steps moves the start of the queues further than that of the log.
  notes.state.topics.queue(1, 0)?.logBegins(1);
  expect(await notes.ends(0)).toEqual(['unknown']);
});

test('full disks refuse progress, but store a result', async () => {
  const notes = new Notes();
  notes.add(0);
  const note = { ...(await notes.take()), id: idOf(0), json: '1' };
  notes.foreign = [20.5, 20.5, 20.5];
  await notes.check();
  expect(await notes.ask(Op.popNotes, { ...JOBS, kind: 'progress', notes: [note] })).toBe('DISK_FULL');
  expect(await notes.ask(Op.popNotes, { ...JOBS, kind: 'result', notes: [note] })).toEqual({ expired: [] });
});

test('two notes for one job cannot share a request, since the index would also lead to the refused one', async () => {
  const notes = new Notes();
  notes.add(0);
  const note = { ...(await notes.take()), id: idOf(0), json: '1' };
  expect(await notes.ask(Op.popNotes, { ...JOBS, kind: 'result', notes: [{ ...note, checkpoint: 1 }, note] })).toBe(
    'BAD_REQUEST',
  );
});

test('a search passes over the notes and the messages that only share its hash', async () => {
  const notes = new Notes();
  const putLast = (hash: number) =>
    notes.broker.ids.putKeys(1, [hash], notes.broker.replica.positions.at(-1) as number, notes.state.logTimeMs);
  notes.add(0);
  await notes.write('progress', 0, '5');
  putLast(keyHash('order-7'));
  putLast(noteHash('progress', 'g', idOf(1)));
  notes.add(1);
  putLast(noteHash('progress', 'g', idOf(0)));
  const progressOf = (low: number) => notes.ask(Op.jobNote, { ...JOBS, id: idOf(low), kind: 'progress' });
  expect([await progressOf(0), await progressOf(1)]).toEqual([{ json: '5' }, {}]);
  const query = { topic: 'jobs', key: 'order-7', fromTimeMs: 0, toTimeMs: Number.MAX_SAFE_INTEGER, max: 10 };
  expect(await notes.ask(Op.messageQuery, query)).toEqual({ found: [], next: null });
  expect(notes.broker.damaged).toEqual([]);
});
