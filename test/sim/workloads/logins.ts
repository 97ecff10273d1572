import { LedgerClient } from '../../../src/client/ledger-client.ts';
import type { ClientCredentials } from '../../../src/client/options.ts';
import type { Io } from '../../../src/io/io.ts';
import { LedgerError } from '../../../src/protocol/errors.ts';
import type { Stage } from '../actors.ts';
import { Violation } from '../checkers/violation.ts';
import { CREDENTIALS } from '../logins.ts';
import type { Prng } from '../prng.ts';
import { sleep, type Workload } from './workload.ts';

/** Clients that must never get an answer: without a login, with a wrong password, and with an unknown user. */
const STRANGERS: readonly (ClientCredentials | undefined)[] = [
  undefined,
  { ...CREDENTIALS, password: 'guessed' },
  { ...CREDENTIALS, user: 'stranger' },
];

async function intrude(io: Io, stage: Stage, credentials: ClientCredentials | undefined): Promise<void> {
  for (;;) {
    const client = new LedgerClient({
      endpoints: stage.endpoints,
      logger: false,
      io,
      ...(credentials && { credentials }),
    });
    try {
      await client.admin().topics();
      throw new Violation('stranger admitted', `a client with ${JSON.stringify(credentials)} got an answer`);
    } catch (error) {
      if (!(error instanceof LedgerError)) throw error;
    }
    await client.close();
    await sleep(io, 2_000);
  }
}

/** Every broker requires a login, and every client of the run logs in. Unauthenticated clients try, too. */
export function makeLogins(_prng: Prng): Workload {
  return {
    actors: STRANGERS.map((credentials) => (io: Io, stage: Stage) => intrude(io, stage, credentials)),
    config: { clientAccess: 'enforce' },
    unfinished: () => null,
    judge: () => undefined,
  };
}
