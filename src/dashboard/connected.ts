import type { ClientCore } from '../client/client-core.ts';
import type { Origin } from '../client/connections/login.ts';
import { openCore } from '../client/open-core.ts';
import type { ClientOptions } from '../client/options.ts';
import { DASHBOARD_AGENT } from '../protocol/operations/diagnosis.ts';
import { Op } from '../protocol/operations.ts';
import { ANSWER_MS, clusterOf } from './cluster.ts';
import { type Sources, sourcesOf, type Viewer } from './sources.ts';

/** How the dashboard reaches the cluster. */
export type Brokers = ClientOptions & { readonly endpoints: readonly string[] };

/** The data for one viewer, with a client of its own, so that the brokers check this viewer's permissions. */
export interface Connected {
  readonly sources: Sources;
  /** Waits for the first broker. @throws LedgerError NO_ROUTE, AUTHENTICATION_FAILED */
  reach(timeoutMs: number): Promise<void>;
  /**
   * Checks that a broker still accepts the login.
   * @throws LedgerError AUTHENTICATION_FAILED; NO_ROUTE if none is connected
   */
  confirm(): Promise<void>;
  close(): void;
}

/** @param origin see openCore() */
export function connect(brokers: Brokers, viewer?: Viewer, origin?: Origin): Connected {
  const core = openCore({ ...brokers, openTelemetry: false, logger: false }, DASHBOARD_AGENT, {}, origin);
  return {
    sources: sourcesOf(clusterOf(core, brokers.endpoints), viewer),
    reach: async (timeoutMs) => void (await core.router.findBrokers(timeoutMs)),
    confirm: () => confirm(core),
    close: () => core.close(),
  };
}

/** Brokers end the connections of a login that is no longer valid. Only the next dial says why. */
async function confirm(core: ClientCore): Promise<void> {
  if (
    await core.askAny(Op.ping, {}, ANSWER_MS).then(
      () => true,
      () => false,
    )
  )
    return;
  const links = core.connections.all;
  await new Promise<void>((resolve) => {
    let open = links.length;
    for (const link of links)
      link.whenReady(ANSWER_MS, (isReady) => {
        if (--open === 0 || isReady || link.denials.error !== null) resolve();
      });
  });
  if (!links.some(({ ready }) => ready)) throw core.router.unreachable('no broker is connected');
}
