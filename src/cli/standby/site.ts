/** Reaches one of two sites for the command `standby`: its archive, and the admin ports of its replicas. */

import { Agent } from 'node:https';
import { setTimeout as sleep } from 'node:timers/promises';
import { hostPort } from '../../base/host-port.ts';
import { decodePem } from '../../base/key-pair.ts';
import type { BrokerConfig } from '../../config.ts';
import { readBoundedFile } from '../../io/node/bounded-file.ts';
import { defaultCas } from '../../io/node/default-cas.ts';
import { httpCall } from '../../io/node/http-call.ts';
import { nodeIo } from '../../io/node/io.ts';
import { readSecretFile } from '../../io/node/secret-file.ts';
import { type Address, findAddresses } from '../../standby/addresses.ts';
import type { Site } from '../../standby/operating/survey.ts';
import { Register } from '../../standby/register.ts';
import { type ReplicaReport, replicaReport } from '../../standby/report.ts';
import { configuration } from '../commands/broker.ts';
import { CommandError, type Context, Exit, usageError } from '../context.ts';
import { openArchiveFor } from '../input/archive-flags.ts';

const TIMEOUT_MS = 10_000;
/** A replica that did not answer the last time delays a round by only this much. */
const SILENT_MS = 100;
const MAX_STATUS_BYTES = 1024 * 1024;

/** All other flags are settings of a replica. */
export interface SiteFlags extends Record<string, unknown> {
  readonly json?: boolean;
}

export interface OpenSite extends Site, Disposable {
  /** Why replicas did not answer the last time. */
  silences(): string[];
}

/** @throws CommandError, StoreError */
export async function openSite(context: Context, flags: SiteFlags): Promise<OpenSite> {
  const { config } = configuration(context, flags);
  const { clusterId, standbyOf, archiveUrl } = config;
  if (standbyOf === '')
    throw usageError(
      'name the two sites with --cluster-id THIS --standby-of OTHER, or give the settings of a replica with --config',
    );
  const store = await openArchiveFor(
    context,
    archiveUrl,
    { ...config, archiveCredentials: config.archiveCredentials || 'env' },
    'archiveUrl',
  );
  try {
    const ports = new AdminPorts(config, await findAddresses(store, config));
    if ((await ports.reports()).length === 0) {
      const why =
        ports.silences().join('; ') || `none has run with standbyOf=${standbyOf} and the archive ${store.url}`;
      throw new CommandError(Exit.unreachable, `no replica of site ${clusterId} answers: ${why}`);
    }
    const { clock } = nodeIo();
    const register = new Register(store, clock, config);
    const reports = ports.reports.bind(ports);
    const silences = ports.silences.bind(ports);
    return { clusterId, standbyOf, clock, store, register, reports, silences, [Symbol.dispose]: () => store.close() };
  } catch (error) {
    store.close();
    throw error;
  }
}

interface Port {
  readonly url: URL;
  /** The last answer, or why there was none. null: it has not been asked yet. */
  outcome: ReplicaReport | string | null;
  asking: Promise<void> | null;
}

class AdminPorts {
  readonly #config: BrokerConfig;
  readonly #ports: readonly Port[];
  readonly #call: { readonly headers: Record<string, string>; readonly agent?: Agent };

  constructor(config: BrokerConfig, addresses: readonly Address[]) {
    const { adminTls, adminTokenFile } = config;
    const urls = new Set(
      addresses.map(
        ({ host, port }) => `http${adminTls === 'required' ? 's' : ''}://${hostPort(host, port + 2)}/api/status`,
      ),
    );
    this.#config = config;
    this.#ports = [...urls].map((url) => ({ url: new URL(url), outcome: null, asking: null }));
    this.#call = {
      headers: adminTokenFile === '' ? {} : { authorization: `Bearer ${readSecretFile(adminTokenFile)}` },
      ...(adminTls === 'required' && { agent: new Agent({ ca: trustOf(config), allowPartialTrustChain: true }) }),
    };
  }

  async reports(): Promise<ReplicaReport[]> {
    await Promise.all(
      this.#ports.map((port) => {
        port.asking ??= this.#ask(port);
        return typeof port.outcome === 'string' ? Promise.race([port.asking, sleep(SILENT_MS)]) : port.asking;
      }),
    );
    const reports = this.#ports.flatMap(({ outcome }) => (typeof outcome === 'string' ? [] : (outcome ?? [])));
    // A replica may answer at an address that a removed one had, too.
    return [...new Map(reports.map((report) => [`${report.brokerName}-${report.replicaId}`, report])).values()];
  }

  silences(): string[] {
    return this.#ports.flatMap(({ url, outcome }) => (typeof outcome === 'string' ? `${url.host}: ${outcome}` : []));
  }

  async #ask(port: Port): Promise<void> {
    port.outcome = await this.#report(port.url).catch(
      (error: NodeJS.ErrnoException) => error.message || String(error.code),
    );
    port.asking = null;
  }

  async #report(url: URL): Promise<ReplicaReport> {
    const { clusterId, standbyOf } = this.#config;
    const { status, body } = await httpCall({
      method: 'GET',
      url,
      ...this.#call,
      maxBytes: MAX_STATUS_BYTES,
      timeoutMs: TIMEOUT_MS,
    });
    if (status === 401) throw new Error('it needs its token; give the setting adminTokenFile');
    if (status !== 200) throw new Error(`it answers ${status}; give the setting adminTls as the replicas have it`);
    const { standby } = JSON.parse(body.toString()) as { readonly standby?: unknown };
    if (standby === undefined) throw new Error('it runs without the setting standbyOf');
    const report = replicaReport(standby, 'standby');
    if (report.clusterId === clusterId && report.standbyOf === standbyOf) return report;
    throw new Error(`it belongs to site ${report.clusterId}, with standbyOf=${report.standbyOf}`);
  }
}

/** As a broker checks its peers. */
function trustOf({ caFile, tlsCertFile }: BrokerConfig): string[] {
  return [casOf(caFile), decodePem(readBoundedFile(tlsCertFile))];
}

/** @param caFile the setting: empty, PEM text, or the name of a file */
function casOf(caFile: string): string {
  if (caFile === '') return defaultCas();
  return caFile.includes('-----BEGIN') ? caFile : decodePem(readBoundedFile(caFile));
}
