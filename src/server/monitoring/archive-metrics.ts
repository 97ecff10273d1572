import type { MetricsRegistry } from '../../metrics/registry.ts';
import type { ArchiveProgress } from '../../protocol/operations/archive.ts';
import { type CopyReport, STANDBY_STATES } from '../../standby/report.ts';
import type { ServerView } from '../server-view.ts';
import type { BindGauge } from './sampled.ts';

export function bindArchive(registry: MetricsRegistry, gauge: BindGauge, view: ServerView): void {
  const ofLeader = (read: (progress: ArchiveProgress) => number) => (): number | null => {
    const progress = view.archiver?.progress() ?? null;
    return progress === null ? null : read(progress);
  };
  gauge(
    'ledgermq_archive_lag_seconds',
    ofLeader(({ lagMs }) => lagMs / 1_000),
  );
  gauge(
    'ledgermq_archive_lag_bytes',
    ofLeader(({ lagBytes }) => lagBytes),
  );
  gauge(
    'ledgermq_archive_failing',
    ofLeader(({ error }) => Number(error !== '')),
  );
  gauge('ledgermq_archive_uploaded_bytes_total', () => view.archiver?.uploadedBytes);
  gauge('ledgermq_archive_gaps_total', () => view.archiver?.gaps);
  gauge('ledgermq_group_held', () => Number(view.stateMachine?.archive.isSuspended === true));
  gauge('ledgermq_group_superseded', () => Number((view.stateMachine?.archive.supersededBy ?? 0) > 0));
  const copy = (): CopyReport | undefined => view.standby?.report().copy;
  registry.source('ledgermq_standby_state', (emit) => {
    const now = copy()?.state;
    if (now !== undefined) for (const state of STANDBY_STATES) emit(Number(state === now), state);
  });
  gauge('ledgermq_standby_lag_seconds', () => view.standby && view.standby.report().copy.lagMs / 1_000);
  gauge('ledgermq_standby_followed_groups', () => copy()?.groups);
  gauge('ledgermq_standby_unheard', () => view.standby && Number(copy()?.isHeard === false));
}
