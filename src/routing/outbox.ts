import type { DatagramSocket } from '../io/net.ts';
import type { Item } from './anti-entropy.ts';
import type { ByteWriter } from './byte-cursor.ts';
import { type DatagramCodec, DatagramType } from './datagram.ts';
import type { GossipCounts } from './gossip-counts.ts';
import { stateItem } from './items.ts';
import { destinationOf, type MemberRow, type MemberTable } from './member-table.ts';
import type { OwnRecord } from './own-record.ts';
import type { Destination, HostPort } from './records.ts';
import { type Rumors, retransmitLimit } from './rumors.ts';

/** Composes this broker's datagrams and sends them, encrypted to members that can read that. */
export class Outbox {
  readonly #codec: DatagramCodec;
  readonly #own: OwnRecord;
  readonly #members: MemberTable;
  readonly #rumors: Rumors;
  readonly #counts: GossipCounts;
  /** null: nothing is sent. */
  socket: DatagramSocket | null = null;

  constructor(codec: DatagramCodec, own: OwnRecord, members: MemberTable, rumors: Rumors, counts: GossipCounts) {
    this.#codec = codec;
    this.#own = own;
    this.#members = members;
    this.#rumors = rumors;
    this.#counts = counts;
  }

  begin(type: keyof typeof DatagramType, to: Destination): ByteWriter {
    return this.#codec.begin(DatagramType[type], this.#own.sender, to.readsEncrypted);
  }

  /** Largest item, in bytes, that still fits. */
  capacity(datagram: ByteWriter): number {
    return this.#codec.capacity(datagram);
  }

  /** Whether the datagram's receivers may have this item. */
  admits(datagram: ByteWriter, item: Item): boolean {
    return this.#codec.admits(datagram, item);
  }

  item(datagram: ByteWriter, item: Item): void {
    this.#codec.item(datagram, item);
  }

  send(datagram: ByteWriter, to: HostPort): void {
    if (this.socket !== null) this.#transmit(this.#codec.seal(datagram), to);
  }

  /**
   * Fills the rest of the datagram with rumors and sends it.
   * @param about items that are written first; a member row stands for its current state
   */
  sendFilled(datagram: ByteWriter, to: HostPort, about: readonly (Item | MemberRow)[]): void {
    this.#write(datagram, about);
    this.#fill(datagram, 1);
    this.send(datagram, to);
  }

  /** Sends only these items. */
  sendItems(datagram: ByteWriter, to: HostPort, items: readonly Item[]): void {
    this.#write(datagram, items);
    this.send(datagram, to);
  }

  /**
   * Sends rumors, or only `item`, to several members. All members that read encrypted datagrams share one datagram, and
   * the others share a second one.
   */
  notify(rows: readonly MemberRow[], item?: Item): void {
    const places = rows.map((row) => destinationOf(row));
    for (const isEncrypted of [true, false]) {
      const [first, ...more] = places.filter(({ readsEncrypted }) => readsEncrypted === isEncrypted);
      if (first === undefined || this.socket === null) continue;

      const datagram = this.begin('gossip', first);
      if (item === undefined) this.#fill(datagram, 1 + more.length);
      else this.#write(datagram, [item]);

      const bytes = this.#codec.seal(datagram);
      for (const to of [first, ...more]) this.#transmit(bytes, to);
    }
  }

  #write(datagram: ByteWriter, items: readonly (Item | MemberRow)[]): void {
    for (const one of items) {
      const item = 'key' in one ? this.#currentStateOf(one) : one;
      // With names of 250 characters, not all items fit. An exchange brings the rest.
      if (item.bytes.length <= this.capacity(datagram) && this.admits(datagram, item)) this.item(datagram, item);
    }
  }

  #currentStateOf(row: MemberRow): Item {
    return stateItem(row, row.stateVersion, this.#own.record, row.suspicion?.reset ?? false);
  }

  #fill(datagram: ByteWriter, targets: number): void {
    this.#rumors.fill(targets, retransmitLimit(this.#members.size), (kind, bytes) => {
      const item = { kind, bytes };
      // A rumor that the datagram does not admit counts as sent. Otherwise it would wait for ever if no member is
      // allowed to have it.
      if (!this.admits(datagram, item)) return true;
      if (bytes.length > this.capacity(datagram)) return false;

      this.item(datagram, item);
      return true;
    });
  }

  #transmit(bytes: Uint8Array, to: HostPort): void {
    this.#counts.datagramsOut++;
    this.#counts.bytesOut += bytes.length;
    this.socket?.send(bytes, to.host, to.port);
  }
}
