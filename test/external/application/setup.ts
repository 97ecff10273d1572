import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { LedgerClient } from '../../../src/index.ts';
import type { User } from './definitions.ts';

/** What all processes of the application share: their addresses, and a directory that stands for their secrets and their database. */
export class Setup {
  readonly directory: string;
  /** Of the nginx of each site, comma-separated. */
  readonly endpoint: string;
  /** The one name for HTTP, which the operator moves to the site that serves. */
  httpEndpoint: string;

  constructor(directory: string, endpoint: string) {
    this.directory = directory;
    this.endpoint = endpoint;
    this.httpEndpoint = endpoint.split(',')[0] as string;
  }

  path(file: string): string {
    return join(this.directory, file);
  }

  /** The client uses only the addresses of nginx, as if the brokers were in another network. */
  connect(user: User): LedgerClient {
    const credentials = { user, password: readFileSync(this.path(`${user}.password`), 'utf8') };
    return new LedgerClient({ endpoints: this.endpoint, relay: 'always', tls: { ca: this.path('ca.crt') }, credentials, logger: false });
  }

  /** Tells handlers that something has happened, such as the repair of a job's cause of failure. */
  setFlag(name: string): void {
    writeFileSync(this.path(`flags/${name}`), '');
  }

  hasFlag(name: string): boolean {
    return existsSync(this.path(`flags/${name}`));
  }
}
