import type { Platform } from '../recording.ts';
import type { Run } from '../scraper.ts';
import type { Stage } from '../stage.ts';

/**
 * Something that happens to a cluster of its own, which has the topic `orders`. It is secure unless it says otherwise.
 */
export interface Fault extends Run {
  /** Default: servers. */
  readonly platform?: Platform;
  /** All alerts that it raises, without their prefix. */
  readonly alerts: readonly string[];
  /**
   * By alert: the events, metrics and commands that its runbook names under "Look", with what they must show at the
   * end.
   */
  readonly shows: Readonly<Record<string, Readonly<Record<string, RegExp>>>>;
  /** Runs before the first scrape. */
  prepare?(stage: Stage): Promise<unknown>;
  /** Begins when the healthy cluster has been scraped, and must end within the `minutes` that follow. */
  happen(stage: Stage): Promise<unknown>;
}

/** A service that sends until the run ends, whatever becomes of its messages. */
export function keepSending(stage: Stage, { topic = 'orders', client = stage.client, everyMs = 2_000 } = {}): void {
  const producer = client.producer();
  stage.every(everyMs, async () => void producer.send({ topic, body: 'x' }).catch(() => {}));
}
