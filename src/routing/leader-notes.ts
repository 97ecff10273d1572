import { MAX_GROUP_CHARACTERS, MAX_TOPIC_CHARACTERS } from '../protocol/names.ts';
import type { ByteReader, ByteWriter } from './byte-cursor.ts';
import { destinationOf, type MemberRow } from './member-table.ts';
import type { HostPort } from './records.ts';

/** The numeric fields of each kind of note, in their order in the datagram. A kind is encoded as its position here. */
const FIELDS = {
  finished: ['version', 'token', 'wantsAnswer'],
  borrow: ['version', 'term', 'serial', 'running', 'wantsLoan'],
  lend: ['version', 'term', 'serial', 'running'],
  askHolders: ['index', 'serial', 'version', 'subject', 'isRetry'],
  holders: ['index', 'serial', 'isVacated'],
  stragglers: ['version', 'token'],
  givenUp: [],
} as const;
type Kind = keyof typeof FIELDS;
const KINDS = Object.keys(FIELDS) as Kind[];
const ID_BYTES = 16;

/** What one leader tells another about a consumer group in a topic. `peer` is the other broker group. */
export type LeaderNote<K extends Kind> = Readonly<
  Record<'peer' | 'topic' | 'group', string> & Record<(typeof FIELDS)[K][number], number>
> & {
  /** Each has 32 hexadecimal digits. */
  readonly ids?: readonly string[];
};

/** Notes may be lost, late or repeated. src/broker/rescaling/seals, loans, moves and given-up give them their meaning. */
export interface LeaderNotePort {
  send<K extends Kind>(kind: K, note: LeaderNote<K>): void;
  listen<K extends Kind>(kind: K, listener: (note: LeaderNote<K>) => void): void;
}

/** For a cluster without other broker groups. */
export const NO_LEADER_NOTES: LeaderNotePort = { send: () => undefined, listen: () => undefined };

interface Ports {
  leaderOf(brokerName: string): MemberRow | undefined;
  begin(type: 'leaderNote'): ByteWriter;
  send(datagram: ByteWriter, to: HostPort): void;
}

/** A datagram has one note: its kind (u8), a topic, a consumer group, its numbers (u64), and its ids. */
export class LeaderNotes implements LeaderNotePort {
  readonly #ports: Ports;
  readonly #listeners = new Map<Kind, (note: never) => void>();

  constructor(ports: Ports) {
    this.#ports = ports;
  }

  listen<K extends Kind>(kind: K, listener: (note: LeaderNote<K>) => void): void {
    this.#listeners.set(kind, listener);
  }

  send<K extends Kind>(kind: K, note: LeaderNote<K>): void {
    const leader = this.#ports.leaderOf(note.peer);
    if (leader === undefined) return;

    const to = destinationOf(leader);
    const datagram = this.#ports.begin('leaderNote');
    datagram.u8(KINDS.indexOf(kind));
    datagram.text(note.topic);
    datagram.text(note.group);
    for (const field of FIELDS[kind]) datagram.u53((note as LeaderNote<Kind>)[field]);
    for (const id of note.ids ?? []) datagram.bytes(Buffer.from(id, 'hex'));

    this.#ports.send(datagram, to);
  }

  /**
   * Notes count only from the known leader of their broker group. Those of later releases are skipped.
   * @throws MalformedBytes
   */
  receive(sender: MemberRow, body: ByteReader): void {
    const peer = sender.record.brokerName;
    const kind = KINDS[body.u8()];
    if (kind === undefined || this.#ports.leaderOf(peer) !== sender) return;

    const topic = body.text(MAX_TOPIC_CHARACTERS);
    const group = body.text(MAX_GROUP_CHARACTERS);
    const numbers = Object.fromEntries(FIELDS[kind].map((field) => [field, body.u53()]));
    const ids: string[] = [];
    while (body.left >= ID_BYTES) {
      const id = Buffer.from(body.bytes(ID_BYTES));
      ids.push(id.toString('hex').toUpperCase());
    }

    this.#listeners.get(kind)?.({ peer, topic, group, ...numbers, ids } as never);
  }
}
