import type { BrokerConfig } from '../../config.ts';
import { TrustedProxies } from '../../dashboard/http/proxies.ts';
import { type AdminHttpSources, type AdminStatus, startAdminHttp } from '../../gateway/admin-http.ts';
import type { Io } from '../../io/io.ts';
import type { Listener } from '../../io/net.ts';
import { remoteAddressOf } from '../../io/node/sockets.ts';
import type { ReportEvent } from '../../metrics/events.ts';
import { descriptorShares } from '../descriptors.ts';
import { healthOf, statusOf } from '../monitoring/health.ts';
import type { ServerMetrics } from '../monitoring/server-metrics.ts';
import { reportRefusedToken } from '../security/refused-token.ts';
import type { ServerView } from '../server-view.ts';
import { type AdminKeys, dashboardOf } from './dashboard.ts';

type Settings = NonNullable<AdminStatus['settings']>;
type Pages = NonNullable<AdminHttpSources['pages']>;

/** A standby replica has no broker that the dashboard could ask. */
function unlessStandby(server: ServerView, { standbyOf }: BrokerConfig, pages: Pages): Pages {
  return async (request, response) => {
    if (server.state !== 'following') return await pages(request, response);
    request.resume();
    response.writeHead(503, { 'content-type': 'text/plain', 'cache-control': 'no-store' });
    response.end(
      `This replica is a standby of site ${standbyOf}, so it has no dashboard. \`ledgermq standby status\` shows its state.\n`,
    );
  };
}

/** Health, metrics, status and dashboard of one replica, on port P + 2. */
export async function openAdmin(
  server: ServerView,
  config: BrokerConfig,
  io: Io,
  metrics: ServerMetrics,
  settings: Settings,
  keys: AdminKeys,
  event: ReportEvent,
): Promise<Listener> {
  const startedMs = io.clock.monotonicMs();
  const proxies = new TrustedProxies(config.trustedProxies === '' ? [] : config.trustedProxies.split(','));
  const dashboard = dashboardOf(config, io.clock, keys, proxies, event);
  const sources: AdminHttpSources = {
    scheduler: io.scheduler,
    token: keys.adminToken,
    onTokenRefused: (request) => reportRefusedToken(remoteAddressOf(request.socket), request.headers, proxies, event),
    hostNames: [config.advertisedHost, ...config.adminHosts.split(',')],
    health: healthOf(server),
    metricsContentType: metrics.contentType,
    metrics: () => metrics.scrape(),
    status: () => ({
      ...statusOf(server, config, Math.round(io.clock.monotonicMs() - startedMs)),
      settings: withSegmentBytes(settings, server),
    }),
    pages: dashboard?.pages && unlessStandby(server, config, dashboard.pages),
  };
  const { adminConnections } = descriptorShares(io.descriptorLimit, config.maxConnections);
  const listener = await startAdminHttp(
    config.host,
    config.port + 2,
    sources,
    adminConnections,
    server.tls?.port('admin'),
  );
  return {
    port: listener.port,
    close: async () => {
      await dashboard?.close();
      await listener.close();
    },
  };
}

/** Shows the size in force, also if the broker group has chosen it. */
function withSegmentBytes(settings: Settings, { recovered }: ServerView): Settings {
  const given = settings['segmentBytes'];
  if (given === undefined || recovered === null) return settings;
  return { ...settings, segmentBytes: { ...given, value: recovered.log.verifier.segmentBytes } };
}
