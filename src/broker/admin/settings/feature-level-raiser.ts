import type { EventFields } from '../../../metrics/events.ts';
import { type ErrorCode, LedgerError } from '../../../protocol/errors.ts';
import type { RequestBody } from '../../../protocol/operations.ts';
import type { BrokerContext } from '../../context.ts';
import type { Lifecycle } from '../../lifecycle.ts';
import { type Answer, checkReady, refuse } from '../../requests/answers.ts';
import type { Deadline } from '../../requests/deadlines.ts';
import type { PendingCommands } from '../../requests/proposals/pending-commands.ts';
import { ANY_REQUEST } from '../../requests/refusals/causes.ts';
import { requester, type Session } from '../../requests/session.ts';
import { LOWEST_SERVED_LEVEL } from './state/feature-level.ts';

/**
 * Wait between two checks. A replica announces its level when it connects, but nothing announces that the last replica
 * of an older release was removed: only the next check finds that. The wait doubles, so that a group that stays at its
 * level rarely checks.
 */
const FIRST_WAIT_MS = 1_000;
const LONGEST_WAIT_MS = 16_000;

export interface FeatureLevelPorts {
  /** Highest level that all replicas of the group support; 0 until each of them has announced its own. */
  readonly announcedLevel: () => number;
  /** Raise the level automatically; otherwise only raise() goes beyond `LOWEST_SERVED_LEVEL`. */
  readonly autoRaise: boolean;
  /** The level of the cluster that a new group joins. The group takes it even without `autoRaise`. */
  readonly startingLevel?: () => number;
}

/**
 * Raises the feature level of the group (leader only): at once to `LOWEST_SERVED_LEVEL`, and beyond it when all its
 * replicas support a higher one. The level is never lowered.
 */
export class FeatureLevelRaiser implements Deadline, Lifecycle {
  readonly #context: BrokerContext;
  readonly #commands: PendingCommands;
  readonly #ports: FeatureLevelPorts;
  /** A raise is in flight. */
  #proposed = false;
  #waitMs = FIRST_WAIT_MS;
  dueMs = 0;
  slot = -1;

  constructor(context: BrokerContext, commands: PendingCommands, ports: FeatureLevelPorts) {
    this.#context = context;
    this.#commands = commands;
    this.#ports = ports;
  }

  /** Call it before the other services of a new leader: their proposals may need the higher level. */
  becameReady(): void {
    this.check();
  }

  /** Below `LOWEST_SERVED_LEVEL`, a leader never gets becameReady(), so the first raise must begin here. */
  afterApply(): void {
    if (this.#context.state.featureLevel < LOWEST_SERVED_LEVEL) this.#look();
  }

  leadershipLost(): void {
    this.#context.deadlines.remove(this);
  }

  due(): void {
    this.#waitMs = Math.min(this.#waitMs * 2, LONGEST_WAIT_MS);
    this.#look();
  }

  /** Checks at once, and then at short intervals again. Called when a replica may have announced its level. */
  check(): void {
    this.#waitMs = FIRST_WAIT_MS;
    this.#look();
  }

  /** Proposes a raise if one is possible, and schedules the next check while the level can still rise by itself. */
  #look(): void {
    const { state, leadership, deadlines } = this.#context;
    const { autoRaise, announcedLevel, startingLevel } = this.#ports;
    const mustRise = leadership.hasAppliedNoop && state.featureLevel < LOWEST_SERVED_LEVEL;
    const mayRise =
      state.featureLevel < state.newestFeatureLevel && (autoRaise || state.featureLevel === LOWEST_SERVED_LEVEL);
    if (!mustRise && !(leadership.ready && mayRise)) return;

    deadlines.set(this, this.#waitMs);
    const highestLevel = autoRaise ? state.newestFeatureLevel : (startingLevel?.() ?? LOWEST_SERVED_LEVEL);
    const level = Math.min(announcedLevel(), highestLevel);
    if (level > Math.max(state.featureLevel, LOWEST_SERVED_LEVEL)) {
      const by = autoRaise ? 'all members announce it' : 'the other broker groups have it';
      this.#raise(level, { by }, () => undefined);
    } else if (mustRise) {
      // Peers that support less get no link, so this needs no announcements, and a replica that is down cannot stop it.
      this.#raise(LOWEST_SERVED_LEVEL, { by: 'this release serves no lower level' }, () => undefined);
    }
  }

  /**
   * Handles an operator's request (`ledgermq cluster upgrade`). Level 0 asks for the highest that all replicas support.
   */
  raise({ level }: RequestBody<'featureLevelRaise'>, session: Session): Answer<'featureLevelRaise'> {
    const { state } = this.#context;
    const announced = this.#ports.announcedLevel();
    const wanted = level === 0 ? Math.max(announced, state.featureLevel) : level;
    checkReady(this.#context);
    if (wanted <= state.featureLevel) return { featureLevel: state.featureLevel };
    if (wanted > announced)
      throw new LedgerError(
        'FEATURE_LEVEL',
        `broker group ${state.brokerName} stays at feature level ${state.featureLevel}, because a replica is down or runs a release without the requested level; \`ledgermq raft status\` shows the replicas`,
      );
    return ({ respond, requestId }) =>
      this.#raise(wanted, { by: `${session.clientId} (${session.address})`, ...requester(session) }, (error) => {
        if (error === null) respond({ featureLevel: state.featureLevel });
        else refuse(this.#context, session, requestId, error, ANY_REQUEST);
      });
  }

  /** @param by the requester, for the event log */
  #raise(level: number, by: EventFields, done: (error: ErrorCode | null) => void): void {
    const { state, metrics } = this.#context;
    if (this.#proposed) {
      done('BUSY');
      return;
    }
    this.#proposed = true;
    const from = state.featureLevel;
    this.#commands.propose({ type: 'featureLevelRaise', level }, (error) => {
      this.#proposed = false;
      metrics.event('feature level raised', { from, to: level, ...by, error: error ?? '' });
      done(error);
    });
  }
}
