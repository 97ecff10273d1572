import { type HistoryLine, workerOf } from '../history.ts';
import { Findings, type GuaranteeChecker, type Operation } from './operation.ts';

const NS_PER_S = 1e9;
/** Operations that store messages. Each worker makes those of one kind through one client. */
const WRITES: ReadonlySet<string> = new Set(['send', 'begin', 'effect']);
/** A client needs up to 15 s to give up a silent connection, and the next fault may silence its next one. */
export const MAX_STALL_S = 45;

/** A client's time since its last success. */
interface Wait {
  readonly since: HistoryLine;
  /** Seconds with a success of any client, when the wait began. */
  readonly servedS: number;
  isReported: boolean;
}

/** Reports a client without a successful write for MAX_STALL_S. Only seconds in which another write succeeded count. */
export class StalledChecker implements GuaranteeChecker {
  readonly name = 'stalled client';
  readonly guarantee = 'No client stalls while others are served.';
  readonly #findings = new Findings(this.name);
  readonly #waits = new Map<string, Wait>();
  #servedS = 0;
  #lastServedSecond = -1;
  #longestS = 0;

  invoked(line: HistoryLine): void {
    if (!WRITES.has(line.f)) return;
    const client = clientOf(line);
    if (!this.#waits.has(client)) this.#waits.set(client, { since: line, servedS: this.#servedS, isReported: false });
  }

  operation({ f, type, invoked, completed }: Operation): void {
    if (!WRITES.has(f)) return;
    const client = clientOf(invoked);
    const wait = this.#waits.get(client);
    if (wait !== undefined) this.#judge(client, wait, completed ?? invoked);
    if (type !== 'ok' || completed === null) return;
    this.#waits.delete(client);
    const second = Math.floor(completed.time / NS_PER_S);
    if (second > this.#lastServedSecond) this.#servedS++;
    this.#lastServedSecond = second;
  }

  end() {
    return this.#findings.all;
  }

  seen(): number {
    return this.#servedS;
  }

  looked(): string {
    return `${this.#servedS} s with writes; a client went without for up to ${this.#longestS} of them`;
  }

  #judge(client: string, wait: Wait, now: HistoryLine): void {
    const stalledS = this.#servedS - wait.servedS;
    this.#longestS = Math.max(this.#longestS, stalledS);
    if (stalledS <= MAX_STALL_S || wait.isReported) return;
    wait.isReported = true;
    this.#findings.add(
      `${client} has not succeeded for ${stalledS} s in which other clients have`,
      wait.since.index,
      now.index,
    );
  }
}

const clientOf = ({ f, process }: HistoryLine): string => `${f} of worker ${workerOf(process as number)}`;
