import type { Item } from './anti-entropy.ts';
import { fragmentsOf } from './fragments.ts';
import type { MemberRow, MemberTable } from './member-table.ts';
import type { OwnRecord } from './own-record.ts';
import { encodeState, ItemKind } from './record-codec.ts';
import type { RecordTable } from './record-table.ts';
import type { BrokerKey } from './records.ts';

/**
 * Items that an exchange sends for a key of the fingerprints: `b/` a broker, `g/` a group, `t/` a group's topic. A
 * record that is too large for one datagram is split into fragments. Removed records and unconfirmed (stale) members
 * yield none.
 */
export function itemsOf(key: string, own: OwnRecord, members: MemberTable, table: RecordTable): readonly Item[] {
  const [kind, ...rest] = key.split('/') as [string, ...string[]];
  const name = rest.join('/');

  if (kind === 'b') {
    if (name === own.key) return fragmentsOf({ kind: ItemKind.broker, bytes: own.bytes });
    const row = members.get(name);
    return row === undefined || row.stale ? [] : fragmentsOf({ kind: ItemKind.broker, bytes: row.bytes });
  }

  if (kind === 'g') {
    const row = table.groups.get(name);
    return row === undefined ? [] : fragmentsOf({ kind: ItemKind.group, bytes: row.bytes });
  }

  const row = table.topic(rest[0] as string, rest.slice(1).join('/'));
  return row === undefined ? [] : fragmentsOf({ kind: ItemKind.topic, bytes: row.bytes });
}

/**
 * A report about a member's current state.
 * @param version the version of the member's record that the report is about
 * @param by the broker that makes the report
 */
export function stateItem({ record, state }: MemberRow, version: number, by: BrokerKey, reset: boolean): Item {
  return { kind: ItemKind.state, bytes: encodeState({ broker: record, version, state, reset, by }) };
}
