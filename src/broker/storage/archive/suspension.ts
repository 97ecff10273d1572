import type { Lifecycle } from '../../lifecycle.ts';
import type { ArchiveState } from './state.ts';

/** Tells a client why a restored broker group refuses its request. */
export const suspendedCause = (brokerName: string): string =>
  `broker group ${brokerName} was restored from an archive and is suspended; an operator ends that with \`ledgermq cluster resume\``;

export const supersededCause = (brokerName: string): string =>
  `broker group ${brokerName} of this site has stopped for the other site; give clients an address of each site. \`ledgermq standby status\` shows more`;

/**
 * Wraps a service that acts when time has passed, such as retention, timers or the checks of transactions. In a
 * suspended broker group, the service learns of the leadership only when the group resumes. Log time has jumped from
 * the restored entry to the present, so the service would otherwise deliver, roll back or delete everything at once.
 */
export function restingWhileSuspended(archive: ArchiveState, service: Lifecycle): Lifecycle {
  let isWaiting = false;

  return {
    becameReady: (): void => {
      isWaiting = archive.isSuspended;
      if (!isWaiting) service.becameReady?.();
    },
    afterApply: (): void => {
      if (archive.isSuspended) return;
      if (isWaiting) service.becameReady?.();
      isWaiting = false;
      service.afterApply?.();
    },
    leadershipLost: (): void => {
      isWaiting = false;
      service.leadershipLost?.();
    },
    drained: (session): void => service.drained?.(session),
    closed: (session): void => service.closed?.(session),
    close: (): void => service.close?.(),
  };
}
