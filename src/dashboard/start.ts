import { timingSafeEqual } from 'node:crypto';
import type { Random } from '../io/random.ts';
import type { Brokers } from './connected.ts';
import { startDashboardHttp } from './http/http.ts';
import { PAGE_FILES } from './http/page-files.ts';
import { PageService } from './http/service.ts';
import { OpenGate } from './logins/open-gate.ts';
import { Refusal } from './refusal.ts';

const TOKEN_BYTES = 24;

/** A running dashboard. */
export interface Dashboard {
  /** The address to open, with the token. */
  readonly url: string;
  close(): Promise<void>;
}

/**
 * Starts the dashboard on this machine. It connects to the cluster at the first request, so it starts without a broker,
 * too. The files of the page are open. Everything else needs the token, which only the printed address has, so that
 * neither other users of this machine nor other sites in the browser can read messages or run actions.
 * @param brokers how to reach the cluster @param port 0 selects a free port
 * @throws Error with the code EADDRINUSE if the port is taken
 */
export async function startDashboard(brokers: Brokers, port: number, random: Random): Promise<Dashboard> {
  const bytes = new Uint8Array(TOKEN_BYTES);
  random.fill(bytes);
  const token = Buffer.from(bytes).toString('base64url');
  const gate = new OpenGate(brokers, { user: null, isReadOnly: false }, ({ authorization }) =>
    checkToken(authorization, token),
  );
  const service = new PageService(PAGE_FILES, gate);
  const listener = await startDashboardHttp(port, (request) => service.answer(request));
  return {
    url: `http://127.0.0.1:${listener.port}/#token=${token}`,
    close: async () => {
      gate.close();
      await listener.close();
    },
  };
}

/** @throws Refusal UNAUTHORIZED */
export function checkToken(header: string | undefined, token: string): void {
  const given = Buffer.from(header ?? '');
  const expected = Buffer.from(`Bearer ${token}`);
  if (given.length !== expected.length || !timingSafeEqual(given, expected))
    throw new Refusal(
      401,
      'UNAUTHORIZED',
      'The token is missing or wrong: open the address that the program printed when it started.',
    );
}
