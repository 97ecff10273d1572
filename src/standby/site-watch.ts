import type { Archiver } from '../archive/upload/archiver.ts';
import type { Broker } from '../broker/broker.ts';
import type { SitePort } from '../broker/storage/archive/service.ts';
import type { ArchiveState } from '../broker/storage/archive/state.ts';
import { supersededCause } from '../broker/storage/archive/suspension.ts';
import type { BrokerConfig } from '../config.ts';
import type { Clock, Timer } from '../io/clock.ts';
import { type ObjectStore, StoreError } from '../io/object-store.ts';
import { untilBeat } from '../io/waits.ts';
import type { EventName, ReportEvent } from '../metrics/events.ts';
import type { RequestBody, ResponseBody } from '../protocol/operations.ts';
import { MAX_TEXT } from '../protocol/schema.ts';
import type { Replica } from '../replica/replica.ts';
import { Listener } from './echo.ts';
import {
  ABANDONED_MS,
  type Duty,
  dutyOf,
  type Handovers,
  recordOf,
  type Standing,
  withClaim,
  withoutStop,
} from './handover.ts';
import { Register } from './register.ts';
import type { RoleReport } from './report.ts';
import type { SiteProofs } from './site-proof.ts';

const TICK_MS = 1_000;
/** A barred replica may become a leader that can serve, at any moment. */
const BARRED_TICK_MS = 100;
/** A leader reads the register at about each tick, and so does a barred replica. */
const URGENT_READ_MS = 900;
const READ_MS = 5_000;
/**
 * A group that had no leader and no answer from the store for this long may have been replaced meanwhile. So may one
 * that starts.
 */
const ABSENCE_MS = 60_000;
/** Its leader then waits this long for the store. Beyond that, a store that is down would stop all sends. */
const DOUBT_MS = 10_000;
/**
 * Clients are warned after this time without an answer. It is below DOUBT_MS, so a site that starts warns before it
 * serves.
 */
const UNINFORMED_MS = 7_000;
/** The register is written again at this age, so that it needs no key of the archive that has been retired. */
const RENEW_MS = 24 * 3_600_000;

export interface SiteWatchPorts {
  readonly clock: Clock;
  readonly config: BrokerConfig;
  readonly store: ObjectStore;
  readonly proofs: SiteProofs;
  readonly formation: string;
  readonly state: ArchiveState;
  readonly replica: Pick<Replica, 'role'>;
  readonly broker: Pick<Broker, 'bar' | 'archive' | 'isEstablished' | 'ready'>;
  readonly archiver: Pick<Archiver, 'hurry' | 'progress' | 'echo'>;
  /** This replica must become a standby replica. Called at most once. */
  rejoin(): void;
  failed(error: unknown): void;
  readonly onEvent: ReportEvent;
}

/** Makes a member of a broker group with `standbyOf` do its duty by the register; see dutyOf(). */
export class SiteWatch implements SitePort {
  readonly #ports: SiteWatchPorts;
  readonly #register: Register;
  readonly #listener: Listener;
  /** The highest generation that the other site has proved through a client. */
  #proven = 0;
  /** null: the store has not answered yet. */
  #known: Handovers | null = null;
  /** Why the last read of the register has failed, and why the last commit has; '': it has not failed. */
  #readError = '';
  #commitError = '';
  #isInDoubt = true;
  /** Monotonic times. */
  #askedMs = Number.NEGATIVE_INFINITY;
  #informedMs: number;
  #presentMs = Number.NEGATIVE_INFINITY;
  #ledSinceMs: number | null = null;
  #stop = { handover: 0, version: 0, sinceMs: 0 };
  #isAsking = false;
  #isCommitting = false;
  #timer: Timer | null = null;
  #isClosed = false;

  /** Bars the broker until the store has answered. So call it before the replica starts. */
  constructor(ports: SiteWatchPorts) {
    this.#ports = ports;
    this.#register = new Register(ports.store, ports.clock, ports.config);
    this.#listener = new Listener(ports.store, ports.clock, ports.config);
    this.#informedMs = ports.clock.monotonicMs();

    ports.broker.archive.site = this;
    this.#tick();
  }

  close(): void {
    this.#isClosed = true;
    if (this.#timer !== null) this.#ports.clock.clearTimer(this.#timer);
  }

  report(): RoleReport {
    const { formation, state, broker, archiver } = this.#ports;
    const role = roleOf(broker);
    const isArchived = archiver.progress()?.lagBytes === 0;
    const member = {
      formation,
      role,
      isSuperseded: state.supersededBy > 0,
      isSuspended: state.isSuspended,
      isArchived,
    } as const;
    return { problem: this.#problem.slice(0, MAX_TEXT), copy: null, member };
  }

  get mayBeReplaced(): boolean {
    const { clock, state } = this.#ports;
    if (state.supersededBy > 0 || this.#readError !== '') return true;
    return clock.monotonicMs() - this.#informedMs > UNINFORMED_MS;
  }

  compare({ challenge, proof }: RequestBody<'siteStanding'>): ResponseBody<'siteStanding'> {
    const { config, proofs, state, onEvent } = this.#ports;
    const { generation } = state;

    const claimsNewer = proof !== undefined && proof.generation > Math.max(generation, this.#proven);
    if (claimsNewer && proofs.isOfOtherSite(proof)) {
      this.#proven = proof.generation;
      onEvent('promotion proved', { site: config.standbyOf, generation: proof.generation });
      this.#act();
    }

    const isStopped = state.supersededBy > 0 || this.#proven > generation;
    const standing = { generation, isStopped, challenge: proofs.challenge };
    if (challenge === undefined || isStopped) return standing;
    return { ...standing, proof: proofs.prove(generation, challenge) };
  }

  get #problem(): string {
    const { broker, config, state } = this.#ports;
    const error = this.#readError || (broker.ready ? this.#listener.error : '');
    if (error !== '') return `it would not notice a promotion of the other site: ${error}`;
    if (!broker.isEstablished || this.#known === null) return '';

    const duty = this.#duty?.kind;
    if (duty === 'stop' || duty === 'reinstate') {
      if (this.#commitError === '') return '';
      const change = duty === 'stop' ? 'has stopped' : 'serves again';
      return `its leader cannot commit that it ${change}: ${this.#commitError}`;
    }

    const record = recordOf(this.#known, config.brokerName);
    const isExplained =
      record !== undefined && (record.site !== config.clusterId || record.generation === state.generation);
    if (duty !== 'stayStopped' || isExplained) return '';
    return `it has stopped, although the archive does not give its group to site ${config.standbyOf}. If that site does not serve, and this is the log to continue, run \`ledgermq cluster resume --take-back\``;
  }

  get #standing(): Standing {
    const { config, formation, state } = this.#ports;
    return {
      site: config.clusterId,
      brokerName: config.brokerName,
      formation,
      generation: state.generation,
      supersededBy: state.supersededBy,
    };
  }

  get #duty(): Duty | null {
    const own = this.#standing;
    const duty = this.#known && dutyOf(this.#known, own);
    if (this.#proven <= own.generation || duty?.kind === 'rejoin' || duty?.kind === 'stop') return duty;
    return own.supersededBy < this.#proven ? { kind: 'stop', handover: this.#proven } : { kind: 'stayStopped' };
  }

  #tick(): void {
    const { clock, replica, broker, archiver } = this.#ports;
    const nowMs = clock.monotonicMs();
    this.#updateDoubt(nowMs);
    this.#act();
    if (this.#isClosed) return;

    const isBarred = this.#isInDoubt || (this.#duty?.kind ?? 'serve') !== 'serve';
    const tickMs = isBarred ? BARRED_TICK_MS : TICK_MS;
    this.#timer = clock.setTimer(untilBeat(clock, tickMs), () => this.#tick());

    const intervalMs = isBarred || replica.role().role === 'leader' ? URGENT_READ_MS : READ_MS;
    if (!this.#isAsking && nowMs - this.#askedMs >= intervalMs) void this.#ask();

    if (broker.ready) void this.#listener.poll();
    archiver.echo = this.#listener.echo;
  }

  #updateDoubt(nowMs: number): void {
    if (nowMs - this.#presentMs > ABSENCE_MS) {
      this.#isInDoubt = true;
      this.#ledSinceMs = null;
    }
    if (this.#ports.replica.role().leader === 0) return;

    this.#presentMs = nowMs;
    this.#ledSinceMs ??= nowMs;
    if (nowMs - this.#ledSinceMs >= DOUBT_MS) this.#isInDoubt = false;
  }

  async #ask(): Promise<void> {
    const { clock, broker, failed, onEvent } = this.#ports;
    this.#isAsking = true;
    this.#askedMs = clock.monotonicMs();

    try {
      this.#heard(await this.#register.read());
      if (broker.isEstablished) await this.#write();
      this.#readError = '';
    } catch (error) {
      if (!(error instanceof StoreError)) return failed(error);
      if (this.#readError === '' && !this.#isClosed) onEvent('handovers unknown', { error: error.message });
      this.#readError = error.message;
    }

    this.#isAsking = false;
  }

  #heard(now: Handovers): void {
    const nowMs = this.#ports.clock.monotonicMs();
    const handover = recordOf(now, this.#ports.config.brokerName)?.stop?.handover ?? 0;
    const { version } = this.#register;
    const hasChanged = handover !== this.#stop.handover || version !== this.#stop.version;
    if (hasChanged) this.#stop = { handover, version, sinceMs: nowMs };

    this.#known = now;
    this.#informedMs = nowMs;
    this.#presentMs = nowMs;
    this.#isInDoubt = false;
    this.#act();
  }

  /** Makes the changes of the register for which the leader is responsible. */
  async #write(): Promise<void> {
    const { clock, onEvent } = this.#ports;
    const { handover, sinceMs } = this.#stop;

    if (this.#duty?.kind === 'claim') {
      const claimed = await this.#register.change((now) => withClaim(now, this.#standing));
      this.#heard(claimed);
      onEvent('group claimed', { generation: this.#standing.generation });
    } else if (handover > 0 && clock.monotonicMs() - sinceMs >= ABANDONED_MS) {
      const cancelled = await this.#register.change((now) => withoutStop(now, handover));
      this.#heard(cancelled);
      if (this.#duty?.kind === 'reinstate') onEvent('handover cancelled', { handover });
    } else if (this.#register.ageMs > RENEW_MS) {
      this.#heard(await this.#register.renew(RENEW_MS));
    }
  }

  #act(): void {
    if (this.#isClosed) return;

    const { broker, config, state } = this.#ports;
    const duty = this.#duty ?? { kind: 'serve' };
    const mayServe = duty.kind === 'serve' || duty.kind === 'claim' || duty.kind === 'reinstate';
    if (mayServe) broker.bar(this.#isInDoubt ? doubtCause(config) : null);
    else broker.bar(supersededCause(config.brokerName));

    if (duty.kind === 'rejoin') {
      this.close();
      this.#ports.rejoin();
    } else if (duty.kind === 'stop') {
      this.#commit({ type: 'superseded', handover: duty.handover });
    } else if (duty.kind === 'reinstate') {
      this.#commit({ type: 'reinstated', generation: state.generation });
    }
  }

  /** After a refusal, the next tick tries again. */
  #commit(command: Parameters<Broker['archive']['commit']>[0]): void {
    const { broker, archiver, config, onEvent } = this.#ports;
    if (this.#isCommitting || !broker.isEstablished) return;

    this.#isCommitting = true;
    const { type, ...fields } = command;
    void broker.archive
      .commit(command)
      .then(() => {
        this.#commitError = '';
        archiver.hurry();
        const event: EventName = type === 'superseded' ? 'group superseded' : 'group reinstated';
        onEvent(event, { brokerName: config.brokerName, ...fields });
      })
      .catch(({ message }: Error) => {
        this.#commitError = message;
      })
      .finally(() => {
        this.#isCommitting = false;
      });
  }
}

function roleOf(broker: SiteWatchPorts['broker']): 'serving' | 'barred' | 'other' {
  if (broker.ready) return 'serving';
  return broker.isEstablished ? 'barred' : 'other';
}

const doubtCause = ({ brokerName, standbyOf }: BrokerConfig): string =>
  `broker group ${brokerName} is asking the archive whether site ${standbyOf} has replaced it; try again`;
