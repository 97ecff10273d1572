import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { crc32 } from '../../../../../../../src/base/crc.ts';
import { atOnce, NO_LIMIT } from '../../../../../../../src/base/task.ts';
import { hashOf } from '../../../../../../../src/broker/streams/groups/state/assignment/hash.ts';
import { stickyAmong } from '../../../../../../../src/broker/streams/groups/state/assignment/sticky.ts';

const slice = (brokerName: string, queues: number) =>
  Array.from({ length: queues }, (_, queueId) => ({ brokerName, queueId }));
const memberNames = fc.uniqueArray(fc.stringMatching(/^[a-z0-9]{1,12}@[0-9]$/), { minLength: 1, maxLength: 12 });

function ownersByName(
  topic: string,
  queues: readonly { brokerName: string; queueId: number }[],
  members: readonly string[],
): string[] {
  return Array.from(atOnce(stickyAmong(members)(topic, queues, NO_LIMIT)), (at) => members[at] as string);
}

describe('sticky assignment', () => {
  test('loads differ by at most one', async () => {
    await fc.assert(
      fc.property(memberNames, fc.integer({ min: 1, max: 200 }), (members, queues) => {
        const loads = new Map(members.map((member) => [member, 0]));
        for (const owner of ownersByName('T', slice('a', queues), members))
          loads.set(owner, (loads.get(owner) as number) + 1);
        const sorted = [...loads.values()].sort((a, b) => a - b);
        expect((sorted.at(-1) as number) - (sorted[0] as number)).toBeLessThanOrEqual(1);
        expect(sorted.reduce((a, b) => a + b, 0)).toBe(queues);
      }),
    );
  });

  test('a pure function: the order of members and of queues does not matter', async () => {
    await fc.assert(
      fc.property(
        memberNames,
        fc.integer({ min: 1, max: 60 }),
        fc.iterator(fc.nat(), { minLength: Number.POSITIVE_INFINITY }),
        (members, count, noise) => {
          const shuffle = <T>(list: readonly T[]): T[] =>
            list
              .map((value) => ({ value, at: noise.next().value as number }))
              .sort((a, b) => a.at - b.at)
              .map(({ value }) => value);
          const queues = [...slice('a', count), ...slice('b', count)];
          const expected = new Map(
            ownersByName('T', queues, members).map((owner, i) => [JSON.stringify(queues[i]), owner]),
          );
          const shuffled = shuffle(queues);
          const owners = ownersByName('T', shuffled, shuffle(members));
          for (let i = 0; i < shuffled.length; i++) expect(owners[i]).toBe(expected.get(JSON.stringify(shuffled[i])));
        },
      ),
    );
  });

  test('a member that comes or goes moves little more than its own share', () => {
    let moved = 0;
    let least = 0;
    for (let round = 0; round < 40; round++) {
      const members = Array.from({ length: 2 + (round % 9) }, (_, i) => `round${round}-client${i}@1`);
      const queues = slice('a', 64);
      const before = ownersByName(`topic${round}`, queues, members);
      const after = ownersByName(`topic${round}`, queues, [...members, 'one more@1']);
      moved += before.filter((owner, i) => owner !== after[i]).length;
      least += Math.floor(queues.length / (members.length + 1));
    }
    // A naive split (averagely) moves about half of all queues: 3.5 times the least.
    expect(moved / least).toBeLessThan(2);
  });

  test('no skew over several topics: the larger shares are drawn topic by topic', () => {
    const members = ['a@1', 'b@1', 'c@1', 'd@1', 'e@1'];
    const loads = new Map(members.map((member) => [member, 0]));
    for (let topic = 0; topic < 400; topic++) {
      const [owner] = ownersByName(`topic-${topic}`, slice('a', 1), members);
      loads.set(owner as string, (loads.get(owner as string) as number) + 1);
    }
    for (const load of loads.values()) expect(load).toBeGreaterThan(50);
  });

  /**
   * Queues, members, checksum of the assignment. Two members have the same hash, and the first 40 queues occur twice.
   */
  const ASSIGNED = [
    [5, 2, 2_004_553_118],
    [64, 9, 3_693_241_876],
    [300, 50, 2_746_236_732],
    [30, 400, 3_725_296_288],
    [1_000, 100, 3_275_368_809],
  ] as const;
  const assigned = (queues: number, members: number): Int32Array => {
    const names = ['plumless', 'buckeroo', ...Array.from({ length: members - 2 }, (_, i) => `client-${i}@1`)];
    return atOnce(
      stickyAmong(names)('T', [...slice('a', queues), ...slice('a', Math.min(queues, 40)), ...slice('b', 3)], NO_LIMIT),
    );
  };

  test('the assignment is that of the first release: replicas and leaders of all releases must come to the same', () => {
    expect(hashOf('plumless')).toBe(hashOf('buckeroo'));
    for (const [queues, members, checksum] of ASSIGNED)
      expect([queues, members, crc32(new Uint8Array(assigned(queues, members).buffer))]).toEqual([
        queues,
        members,
        checksum,
      ]);
  });

  test('it costs little more than one score for each queue and member, also when most members get nothing', () => {
    const { imul } = Math;
    let calls = 0;
    Math.imul = (a, b) => {
      calls++;
      return imul(a, b);
    };
    try {
      for (const [queues, members] of ASSIGNED.slice(2)) {
        calls = 0;
        const scores = assigned(queues, members).length * members;
        // Three multiplications a score.
        expect(calls / 3 / scores).toBeLessThan(1.2);
      }
    } finally {
      Math.imul = imul;
    }
  });
});
