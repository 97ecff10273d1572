import {
  type Credentials,
  type PackedUser,
  packUser,
  recordOf,
  type UserRecord,
} from '../../../../protocol/access/user.ts';

const encoder = new TextEncoder();
const decoder = new TextDecoder();
/** Index of the permissions in a PackedUser. */
const PERMISSIONS = 8;

/**
 * One version of a user's record, as bytes outside the heap. A record has four objects for each permission, so 10,000
 * records can be millions of objects, which every full garbage collection has to mark.
 */
export class StoredUser {
  /** The packed form as JSON, which gossip compares and sends: equal records have equal bytes in every release. */
  readonly bytes: Uint8Array;
  readonly deleted: boolean;
  /** Length of the JSON up to the comma before the permissions. */
  readonly #headBytes: number;

  constructor(user: UserRecord) {
    const packed = packUser(user);
    this.bytes = encoder.encode(JSON.stringify(packed));
    this.deleted = user.deleted;
    this.#headBytes = Buffer.byteLength(JSON.stringify(packed.slice(0, PERMISSIONS))) - 1;
  }

  packed(): PackedUser {
    return JSON.parse(decoder.decode(this.bytes)) as PackedUser;
  }

  /** Each call decodes the record again. */
  record(): UserRecord {
    return recordOf(this.packed());
  }

  /**
   * Does not decode the permissions: the time that they take would reveal to an unauthenticated client that the user
   * exists.
   */
  credentials(): Credentials {
    const head = decoder.decode(this.bytes.subarray(0, this.#headBytes));
    const { enabled, salt, iterations, passwords, dnsNames } = recordOf(JSON.parse(`${head},[],false]`) as PackedUser);
    return { enabled, salt, iterations, passwords, dnsNames };
  }
}
