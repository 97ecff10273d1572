import { hostPort } from '../../base/host-port.ts';
import type { BrokerConfig } from '../../config.ts';
import type { Clock, Timer } from '../../io/clock.ts';
import type { ReportEvent } from '../../metrics/events.ts';

/** The replicas of a new group may be started one after the other. */
const WARNING_INTERVAL_MS = 30_000;

type Addresses = Pick<BrokerConfig, 'replicas' | 'replicaId' | 'port'>;

/**
 * Warns while a new broker group waits for replicas. A wrong address causes no other event: the dials fail silently and
 * are repeated.
 */
export class FormationWatch {
  readonly #clock: Pick<Clock, 'setTimer' | 'clearTimer'>;
  #timer: Timer;

  /** @param missing ids of the replicas that were not heard from; none once the group is formed */
  constructor(
    config: Addresses,
    clock: Pick<Clock, 'setTimer' | 'clearTimer'>,
    missing: () => readonly number[],
    event: ReportEvent,
  ) {
    this.#clock = clock;
    const check = (): void => {
      const ids = missing();
      if (ids.length === 0) return;
      event('doubtful configuration', { warning: warningOf(config, ids) });
      this.#timer = clock.setTimer(WARNING_INTERVAL_MS, check);
    };
    this.#timer = clock.setTimer(WARNING_INTERVAL_MS, check);
  }

  close(): void {
    this.#clock.clearTimer(this.#timer);
  }
}

function warningOf({ replicas, replicaId, port }: Addresses, missing: readonly number[]): string {
  const awaited = replicas
    .filter((one) => missing.includes(one.replicaId))
    .map((one) => `${one.replicaId}@${hostPort(one.host, one.port)}`);
  const listedPort = replicas.find((one) => one.replicaId === replicaId)?.port ?? port;
  const advice =
    listedPort === port
      ? 'start them, and check these addresses and that TCP reaches the next port above each'
      : `this replica has the port ${port}, but ${listedPort} in replicas`;
  return `a new broker group needs all its replicas, and there is no link to ${awaited.join(', ')}; ${advice}`;
}
