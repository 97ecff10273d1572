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
  expect(await progressOf(notes, 0)).toBeUndefined();
});

test('a trim waits while the disks have no room for the progress', async () => {
  const notes = new Notes();
  const json = JSON.stringify('x'.repeat(4_000));
  for (let low = 0; low < 12; low++) {
    notes.add(low);
    await notes.write('progress', low, json);
  }
  notes.fill(4);

  notes.foreign = [16.8, 16.8, 16.8];
  for (const days of [7, 0]) await notes.check(days);
  expect(notes.deletedSegments).toBe(0);
  expect(JSON.stringify(notes.broker.lastEvents.get('log not carried on'))).toContain('no room to copy the progress');

  notes.foreign = [0, 0, 0];
  for (const days of [0, 0]) await notes.check(days);
  expect(notes.deletedSegments).toBeGreaterThan(0);
  expect(await progressOf(notes, 0)).toBe(json);
});
