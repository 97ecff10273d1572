/** The thread that serves jobs over HTTP, as a client of the cluster. */
import { workerData } from 'node:worker_threads';
import { VERSION } from '../../base/version.ts';
import type { Origin } from '../../client/connections/login.ts';
import { LedgerClient } from '../../client/ledger-client.ts';
import { originProof } from '../../protocol/access/origin-proof.ts';
import { ownBrokers } from '../requests/own-brokers.ts';
import { ThreadSide } from '../requests/thread-side.ts';
import type { HttpLogin } from './client-pool.ts';
import { HttpClients } from './clients.ts';
import { sharedDerivation } from './derived-keys.ts';
import type { HttpJobsData, JobHead, UncheckedLogin } from './request.ts';
import { JobService } from './service.ts';

const AGENT = `ledgermq-http/${VERSION}`;

const settings = workerData as HttpJobsData;
const { io, ...brokers } = ownBrokers(settings);
const options = {
  ...brokers,
  io: { ...io, deriveKey: sharedDerivation() },
  logger: false,
  openTelemetry: false,
} as const;

/** Quotas name a client by its id. */
function connect(login: HttpLogin | null): LedgerClient {
  const endpoints = broker.isDraining ? [...options.endpoints, ...settings.otherEndpoints] : options.endpoints;
  if (login === null) return new LedgerClient({ ...options, endpoints, clientId: 'http' }, AGENT, undefined);
  const { user, password, address, scope } = login;
  const { originKey } = settings;
  const origin: Origin | undefined =
    originKey === null
      ? undefined
      : (data) => ({ address, proof: originProof(originKey, address, data), ...(scope !== undefined && { scope }) });
  const client = new LedgerClient(
    { ...options, endpoints, clientId: `http-${user}`, credentials: { user, password } },
    AGENT,
    origin,
  );
  return client.givingUpIfDenied();
}

const broker = new ThreadSide<JobHead, UncheckedLogin>();
const clients = new HttpClients(settings, io.clock, connect, (login) => broker.notify(login));
const service = new JobService(settings, clients, io.clock);
broker.serve((request, wait) => service.answer(request, wait));
