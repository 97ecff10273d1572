import { existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { LedgerClient } from '../../../src/index.ts';
import { nodeIo } from '../../../src/io/node/io.ts';
import type { User } from '../../application/definitions.ts';
import type { Setup } from '../../application/setup.ts';
import { PATIENCE_MS } from '../../application/times.ts';
import { JournalFile } from './journal.ts';

/** Real processes share the address of nginx, and a directory with their secrets, flags and journal. */
export class RealSetup implements Setup {
  readonly directory: string;
  readonly endpoint: string;
  readonly journal: JournalFile;
  readonly clock = nodeIo().clock;
  /** The worker's is what the guide gives for a grace period of two minutes. */
  readonly timeouts = { producer: { deliveryTimeoutMs: PATIENCE_MS } };
  readonly flags = {
    add: (name: string) => writeFileSync(this.path(`flags/${name}`), ''),
    delete: (name: string) => rmSync(this.path(`flags/${name}`), { force: true }),
    has: (name: string) => existsSync(this.path(`flags/${name}`)),
  };

  constructor(directory: string, endpoint: string) {
    this.directory = directory;
    this.endpoint = endpoint;
    this.journal = new JournalFile(this.path('journal'));
  }

  path(file: string): string {
    return join(this.directory, file);
  }

  nowMs(): number {
    return Number(process.hrtime.bigint()) / 1e6;
  }

  createDatabase(name: string): DatabaseSync {
    return new DatabaseSync(this.path(`${name}.db`));
  }

  /** The client uses only the address of nginx, as if the brokers were in another network. */
  connect(user: User, clientId?: string): LedgerClient {
    const credentials = { user, password: readFileSync(this.path(`${user}.password`), 'utf8') };
    return new LedgerClient({
      endpoints: this.endpoint,
      relay: 'always',
      tls: { ca: this.path('ca.crt') },
      credentials,
      logger: false,
      ...(clientId && { clientId }),
    });
  }
}
