import { expect, test } from 'vitest';
import { readU32 } from '../../../../src/base/bytes.ts';
import { encodeCommand } from '../../../../src/broker/state/commands.ts';
import { Op } from '../../../../src/protocol/operations.ts';
import { EntryType } from '../../../../src/replica/types.ts';
import { idOf, JOBS, Notes } from './noted-jobs.ts';

const progressOf = async (notes: Notes, low: number) =>
  (await notes.ask(Op.jobNote, { ...JOBS, id: idOf(low), kind: 'progress' })).json;

test('a copy does not hide a note that was written while the leader made it', async () => {
  const notes = new Notes();
  notes.add(0);
  await notes.write('progress', 0, '2');
  const copy = encodeCommand({ type: 'progressCopies', group: 'g', topicId: 1, copies: [[0, 0, idOf(0), '1']] });
  notes.broker.replica.propose(EntryType.command, 0, 0, readU32(copy, 0), copy);
  notes.broker.replica.settle();
  expect(await progressOf(notes, 0)).toBe('2');

  const { endPosition } = notes.state;
  notes.fill(4);
  await notes.check(7);
  expect(notes.state.startPosition()).toBeGreaterThan(endPosition);
  expect(await progressOf(notes, 0)).toBe('2');
  notes.expectSameElsewhere();
});

test('only an acknowledgement that counts ends progress', async () => {
  const notes = new Notes();
  notes.add(0);
  const receipt = await notes.take();
  await notes.ask(Op.popNotes, { ...JOBS, kind: 'progress', notes: [{ ...receipt, id: idOf(0), json: '1' }] });

  await notes.ask(Op.popAck, { ...JOBS, receipts: [{ ...receipt, checkpoint: 1 }] });
  expect(await progressOf(notes, 0)).toBe('1');
  await notes.ask(Op.popAck, { ...JOBS, receipts: [receipt] });
  expect(await progressOf(notes, 0)).toBe('');
});

const LARGE = JSON.stringify('x'.repeat(4_000));

/** Gives jobs so much progress that sixteen of them fill a segment. */
async function withLargeProgress(notes: Notes, jobs: number): Promise<Notes> {
  for (let low = 0; low < jobs; low++) {
    notes.add(low);
    await notes.write('progress', low, LARGE);
  }
  notes.fill(4);
  return notes;
}

test('a trim waits while the disks have no room for the progress, and takes none of their last space', async () => {
  const notes = await withLargeProgress(new Notes(), 48);
  const { endPosition } = notes.state;
  notes.leaveFree(0.7);
  for (const days of [7, 0, 0, 0]) await notes.check(days);
  expect(notes.deletedSegments).toBe(0);
  expect(notes.state.endPosition - endPosition).toBeLessThan(4_000);
  expect(JSON.stringify(notes.broker.lastEvents.get('log not carried on'))).toContain('no room to copy the progress');

  notes.foreign = [0, 0, 0];
  for (const days of [0, 0]) await notes.check(days);
  expect(notes.deletedSegments).toBeGreaterThan(0);
  expect(await progressOf(notes, 0)).toBe(LARGE);
});

test('full disks are freed in steps if the progress of the whole trim does not fit', async () => {
  const notes = await withLargeProgress(new Notes(), 48);
  notes.leaveFree(1.8);
  for (const days of [7, ...Array(11).fill(0)]) await notes.check(days);
  expect(notes.deletedSegments).toBeGreaterThan(5);
  for (const low of [0, 24, 47]) expect(await progressOf(notes, low)).toBe(LARGE);
});

test("an operator's limit does not wait for room for the progress", async () => {
  const notes = await withLargeProgress(new Notes({ percent: 80 }), 48);
  notes.leaveFree(0.7);
  await notes.check();
  expect(notes.deletedSegments).toBeGreaterThan(0);
});
