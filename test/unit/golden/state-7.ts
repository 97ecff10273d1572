import { expect } from 'vitest';
import type { PackedUser } from '../../../src/protocol/access/user.ts';
import { Level5Entries, TOPIC_ID } from './state-5.ts';

const KEY = `${'A'.repeat(43)}=`;
export const PACKED_USER: PackedUser = [
  'billing',
  3,
  false,
  true,
  'A'.repeat(24),
  16_384,
  [[KEY, KEY]],
  ['billing.example'],
  [['Topic:orders*', 'Pub,Sub', ['10.0.0.0/8'], false]],
  false,
];

/** Adds entries by which every table and field that level 7 brought holds something. */
export class Level7Entries extends Level5Entries {
  override addAll(): void {
    super.addAll();
    this.command({ type: 'userPut', user: PACKED_USER, repairs: true });
    this.command({ type: 'setSetting', name: 'groupIdleMs', value: 86_400_000 });
    // An offset that an operator sets before the group begins, by a request whose answer is remembered.
    const command = { type: 'groupResetOffset', group: 'late', topicId: TOPIC_ID, queueId: 0, offset: 1 } as const;
    this.command({ type: 'once', client: 2 ** 52, number: 9, open: 7, redo: false, note: [1], command });
    // A message waits at the second level, and keeps its delay.
    this.command({ type: 'delayLevelsSet', delaysMs: [1_000, 5_000] });
    this.#failAndHang();
  }

  /** A member makes a dead letter with a reason, sends back a series, and then hangs. */
  #failAndHang(): void {
    const { groups, topics, timers, tokens } = this.machine;
    const who = { group: 'returns', member: 'm1' };
    const joinIndex = groups.named(who.group)?.members.get(who.member)?.joinIndex as number;
    const epoch = tokens.of(joinIndex);
    const owner = { ...who, topicId: TOPIC_ID, queueId: 0, epoch };
    const [again, dead] = ['%RETRY%', '%DLQ%'].map((prefix) => topics.named(`${prefix}${who.group}`)?.id) as [
      number,
      number,
    ];
    const position = this.batch({ count: 3 });
    const offset = (topics.queue(TOPIC_ID, 0)?.nextOffset as number) - 3;
    const origin = { originTopicId: TOPIC_ID, originOffset: offset, attempts: 1 };
    const letter = this.row(position, { ...origin, topicId: dead });
    this.command({ type: 'sendBackFor', ...owner, messages: [[offset, -1, 0]], reason: 'Error: no such account' }, [
      letter,
    ]);
    const series = this.row(position, {
      ...origin,
      topicId: again,
      originOffset: offset + 1,
      messageIndex: 1,
      count: 2,
    });
    this.command({ type: 'sendBackSeries', ...owner, messages: [[offset + 1, 0, 30_000]] }, [series]);
    expect(timers.wheel.joinedRetries).toBe(1);
    this.command({ type: 'offsetCommit', commits: [[who.group, who.member, [[TOPIC_ID, 0, offset, epoch]]]] });
    this.command({ type: 'groupSilence', ...who, joinIndex });
  }
}
