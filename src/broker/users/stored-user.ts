import { type PackedUser, packUser, recordOf, type UserRecord } from '../../protocol/access/user.ts';

const encoder = new TextEncoder();
const decoder = new TextDecoder();

/**
 * One version of a user's record, as bytes outside the heap. A record has four objects for each permission, so 10,000 records can be
 * millions of objects, which every full garbage collection has to mark. Only users that log in at this broker need theirs.
 */
export class StoredUser {
  /** The packed form as JSON, which gossip compares and sends: equal records have equal bytes in every release. */
  readonly bytes: Uint8Array;
  #retained: UserRecord | null = null;

  constructor(user: UserRecord) {
    this.bytes = encoder.encode(JSON.stringify(packUser(user)));
  }

  packed(): PackedUser {
    return JSON.parse(decoder.decode(this.bytes)) as PackedUser;
  }

  /** The record, for a single use. */
  record(): UserRecord {
    return this.#retained ?? recordOf(this.packed());
  }

  /** The record, as the same object in every call. */
  retainedRecord(): UserRecord {
    this.#retained = this.record();
    return this.#retained;
  }
}
