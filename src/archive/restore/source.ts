import type { BrokerConfig } from '../../config.ts';
import { type ObjectStore, StoreError } from '../../io/object-store.ts';
import { History } from '../history.ts';
import { surveyOf } from '../restore-points.ts';
import { showRanges } from './plan.ts';

export interface SourceChoice {
  /** Name of a history; needed if the broker group has several. */
  readonly history?: string | undefined;
  /** The restored group takes the place of one with the same cluster id. */
  readonly replaces: boolean;
}

export interface RestoreSource {
  readonly history: History;
  /** The highest that any history of the broker group has. */
  readonly term: number;
  readonly epoch: number;
}

/** Finds the history from which the replica with this configuration is restored. Rejects with a StoreError. */
export async function findSource(
  store: ObjectStore,
  config: BrokerConfig,
  choice: SourceChoice,
  wallMs: number,
): Promise<RestoreSource> {
  const { clusterId, brokerName } = config;
  const all = await History.find(store, { brokerName });
  let term = 0;
  let epoch = 0;
  for (const each of all) {
    const status = await each.status();
    term = Math.max(term, each.info.term, status?.term ?? 0);
    epoch = Math.max(epoch, each.info.epoch);
    if (each.place.clusterId !== clusterId) continue;
    if (!choice.replaces)
      throw new StoreError(
        `the archive has a cluster ${clusterId} already. Give the restored one another clusterId, so that the two can never meet. To replace a group that is lost, add --replace`,
      );
    if (status !== null && wallMs < status.freshUntilMs)
      throw new StoreError(
        `broker group ${brokerName} of cluster ${clusterId} may still run: it has just written to ${each.url}. Stop all its replicas, and try again in ${Math.ceil((status.freshUntilMs - wallMs) / 1_000)} s`,
      );
  }
  const history = await chooseHistory(store, all, brokerName, choice.history);
  if (choice.replaces && choice.history === undefined && history.place.clusterId !== clusterId)
    throw new StoreError(
      `the only history of broker group ${brokerName} belongs to cluster ${history.place.clusterId}, not to ${clusterId}, which is to be replaced. Correct clusterId or --from, or confirm with --history ${history.place.name}`,
    );
  checkSegmentBytes(history, config);
  return { history, term, epoch };
}

/** A copy of a history has that history's segment size. @throws StoreError if the setting asks for another one */
export function checkSegmentBytes({ url, info }: History, { segmentBytes }: BrokerConfig): void {
  if (segmentBytes === 0 || segmentBytes === info.segmentBytes) return;
  throw new StoreError(
    `${url} has segments of ${info.segmentBytes} bytes; set segmentBytes to that for all replicas, or remove the setting`,
  );
}

/**
 * Never chooses between several, not even by the wanted time: a drill that archives itself can outlive its original,
 * and is then the only one with the latest times.
 * @param all the histories of the broker group
 */
export async function chooseHistory(
  store: ObjectStore,
  all: readonly History[],
  brokerName: string,
  name: string | undefined,
): Promise<History> {
  if (all.length === 0) {
    const groups = [...new Set((await History.find(store)).map(({ place }) => place.brokerName))];
    const remedy =
      groups.length === 0
        ? "give the brokers' archiveUrl"
        : `it has ${groups.join(', ')}, and a group keeps its brokerName`;
    throw new StoreError(`${store.url} has no archive of broker group ${brokerName}; ${remedy}`);
  }
  const named = all.filter(({ place }) => name === undefined || place.name === name);
  if (named.length === 1) return named[0] as History;
  const lines: string[] = [];
  for (const history of all)
    lines.push(
      `\n  ${history.place.name} of cluster ${history.place.clusterId}: ${showRanges((await surveyOf(history)).ranges)}`,
    );
  const problem =
    named.length === 0 ? `no history ${name}; it has these` : 'several histories; choose one with --history';
  throw new StoreError(`broker group ${brokerName} has ${problem}:${lines.join('')}`);
}
