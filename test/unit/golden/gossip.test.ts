import { describe, expect, test } from 'vitest';
import { filterOf, filterOfIds, idsOfFilter, mayHave } from '../../../src/broker/rescaling/seals/state/key-filter.ts';
import { ByteReader, ByteWriter } from '../../../src/routing/byte-cursor.ts';
import { DatagramType } from '../../../src/routing/datagram.ts';
import { type Hint, JobHints } from '../../../src/routing/job-hints.ts';
import { LeaderNotes } from '../../../src/routing/leader-notes.ts';
import { decodeGroup, encodeGroup } from '../../../src/routing/record-codec.ts';
import { golden } from './golden.ts';

const ID = 'AB'.repeat(16);
const DATAGRAM_BYTES = 1_000;
const LEADER = { record: { brokerName: 'b', replicaId: 1, address: { host: 'b-1', port: 7461 } } } as never;
const HINTS: readonly Hint[] = ['question', 'unfinished', 'ended'];
const NOTES = {
  finished: { version: 4, token: 2 ** 40, wantsAnswer: 1 },
  borrow: { version: 4, term: 3, serial: 9, running: 2, wantsLoan: 1 },
  lend: { version: 4, term: 3, serial: 9, running: 2 },
  askHolders: { index: 77, serial: 9, version: 4, subject: 2, isRetry: 1 },
  holders: { index: 77, serial: 9, isVacated: 1 },
  stragglers: { version: 4, token: 2 ** 40 },
};

/** Ports that collect the type and the body of each datagram. */
function fakePorts() {
  const sent: Uint8Array[] = [];
  const deferred: (() => void)[] = [];
  const ports = {
    clock: { defer: (work: () => void) => deferred.push(work) },
    leaderOf: () => LEADER,
    capacity: () => DATAGRAM_BYTES,
    begin(type: keyof typeof DatagramType) {
      const datagram = new ByteWriter(DATAGRAM_BYTES);
      datagram.u8(DatagramType[type]);
      return datagram;
    },
    send: (datagram: ByteWriter) => sent.push(Uint8Array.from(datagram.written)),
  };
  return { ports: ports as never, sent, deferred };
}

const named = (names: readonly string[], sent: readonly Uint8Array[]) =>
  new Map(names.map((name, at) => [name, sent[at] as Uint8Array]));
const bodyOf = (datagram: Uint8Array): ByteReader => new ByteReader(datagram.subarray(1));

describe('golden files', () => {
  test("a group's record with its feature level is written and read as ever", () => {
    const voters = [{ replicaId: 1, host: 'b-1', port: 7460 }];
    const record = {
      brokerName: 'b',
      term: 3,
      configVersion: 2,
      logIndex: 77,
      leader: 1,
      voters,
      learners: [],
      featureLevel: 12,
    };
    const pinned = golden('gossip-group-12', new Map([['bytes', encodeGroup(record)]]));
    expect(decodeGroup(pinned.get('bytes') as Uint8Array)).toEqual(record);
  });

  test('hints about jobs are written and read as ever', () => {
    const { ports, sent, deferred } = fakePorts();
    const hints = new JobHints(ports);
    const job = { brokerName: 'b', topic: 't', group: 'g', msgId: ID };
    for (const hint of HINTS) hints.send(hint, job);
    for (const work of deferred) work();
    const pinned = golden('job-hints-12', named(HINTS, sent));

    const heard: unknown[] = [];
    hints.listen((...hint) => heard.push(hint));
    for (const datagram of pinned.values()) hints.receive(LEADER, bodyOf(datagram));
    expect(heard).toEqual(HINTS.map((hint) => [hint, job]));
  });

  test('notes between leaders are written and read as ever', () => {
    const { ports, sent } = fakePorts();
    const notes = new LeaderNotes(ports);
    const kinds = Object.keys(NOTES) as (keyof typeof NOTES)[];
    const noteOf = (kind: keyof typeof NOTES) => ({ peer: 'b', topic: 't', group: 'g', ...NOTES[kind], ids: [ID] });
    for (const kind of kinds) notes.send(kind, noteOf(kind) as never);
    const pinned = golden('leader-notes-12', named(kinds, sent));

    const heard: unknown[] = [];
    for (const kind of kinds) notes.listen(kind, (note) => heard.push([kind, note]));
    for (const datagram of pinned.values()) notes.receive(LEADER, bodyOf(datagram));
    expect(heard).toEqual(kinds.map((kind) => [kind, noteOf(kind)]));
  });

  test('the note to a given-up broker group is written and read as ever', () => {
    const { ports, sent } = fakePorts();
    const notes = new LeaderNotes(ports);
    const note = { peer: 'b', topic: '', group: '', ids: [] };
    notes.send('givenUp', note);
    const pinned = golden('leader-notes-14', named(['givenUp'], sent));

    const heard: unknown[] = [];
    notes.listen('givenUp', (read) => heard.push(read));
    notes.receive(LEADER, bodyOf(pinned.get('givenUp') as Uint8Array));
    expect(heard).toEqual([note]);
  });

  test('the filter of keys that have not passed a seal is written and read as ever', () => {
    const hashes = [1, 0x8000_0001];
    const made = Buffer.from(idsOfFilter(filterOf(hashes)).join(''), 'hex');
    const pinned = golden('key-filter-12', new Map([['bytes', made]])).get('bytes') as Uint8Array;

    const read = filterOfIds([Buffer.from(pinned).toString('hex')]);
    expect([...hashes, 2].map((hash) => mayHave(read, hash))).toEqual([true, true, false]);
  });
});
