import { bitsOf } from '../../../protocol/access/actions.ts';
import { type ErrorCode, LedgerError } from '../../../protocol/errors.ts';
import { checkUserGroupName } from '../../../protocol/names.ts';
import {
  checkOwnLimit,
  type KeyChange,
  type ListedControls,
  MAX_KEY_INTERVAL_MS,
  MAX_OWN_LIMITS,
  type TopicLimit,
} from '../../../protocol/operations/group-controls.ts';
import type { RequestBody, ResponseBody } from '../../../protocol/operations.ts';
import type { BrokerContext } from '../../context.ts';
import { StateLimits } from '../../limits.ts';
import { type Answer, type Asking, checkReady, inSteps, reportChange } from '../../requests/answers.ts';
import { change, type Logged } from '../../requests/proposals/changes.ts';
import type { Session } from '../../requests/session.ts';
import { pendingStepError } from '../../sending/delay/clock-wait.ts';
import type { CommandsIn } from '../../state/command.ts';
import type { StepWait } from '../pop/settling/step-wait.ts';
import type { PopGate } from './pop-gate.ts';
import { type CONTROL_COMMANDS, UNCHANGED } from './state/commands.ts';
import { haveSameAmounts, type LimitCommand, ownCountOf, packSettings, UNTIL_RESUMED } from './state/group-controls.ts';
import { packAmounts } from './state/own-limits.ts';

/** A page of the list ends when it has this many groups and limits. */
const PART_ROWS = 500;

const TOO_MANY = `a broker group keeps settings, pauses or limits of ${StateLimits.maxControlledGroups} consumer groups, and ${StateLimits.maxGroupLimits} limits, at most, and those of ${MAX_OWN_LIMITS} single keys in one queue: remove some (\`ledgermq group controls\` lists them)`;

/** Why apply refuses these commands with BAD_REQUEST. */
const BAD_REQUESTS: Partial<Record<ControlCommand['type'], string>> = {
  groupKeyLimit: 'only a fair queue can limit or pause one key: call fair(), or run `ledgermq group fair`, first',
  groupFair:
    'fairness cannot end while a key is paused, because its jobs would start: resume it first (`ledgermq group controls` lists the keys)',
};

type ControlCommand = CommandsIn<typeof CONTROL_COMMANDS>;

/**
 * Handles the requests that change or list the *controls* of consumer groups: their settings, pauses, limits and
 * fairness. The controls take effect in PopGate, in the pull service and in the retry service; ControlChanges tells the
 * consumers.
 */
export class ControlService {
  readonly #context: BrokerContext;
  readonly #gate: PopGate;
  /** Delays a back-off while log time is about to jump forwards, because the jump would end the pause early. */
  readonly #stepWait: StepWait;

  constructor(context: BrokerContext, gate: PopGate, stepWait: StepWait) {
    this.#context = context;
    this.#gate = gate;
    this.#stepWait = stepWait;
  }

  setSettings({ group, settings }: RequestBody<'groupSettingsSet'>, asking: Asking): Answer<'groupSettingsSet'> {
    const limits = this.#context.state.controls.of(group)?.limits.values();
    if (settings.order === 'queue' && limits?.some(({ limit }) => limit.perKey?.ofKeys !== undefined) === true) {
      const cause = `single keys have their own limit or pause in ${group}, which first in, first out cannot obey`;
      throw new LedgerError('GROUP_MODE_CONFLICT', `${cause}: use the order 'key', or end those limits and pauses`);
    }

    const [maxAttempts, retryDelaysMs, order] = packSettings(settings);
    const command = { type: 'groupSettingsSet', group, maxAttempts, retryDelaysMs, order } as const;
    return this.#change(asking, command, [
      'consumer group settings',
      { maxAttempts, retryDelaysMs: retryDelaysMs.join(','), order },
    ]);
  }

  pause({ group, forMs }: RequestBody<'groupPause'>, asking: Asking): Answer<'groupPause'> {
    const error = forMs > 0 ? pendingStepError(this.#context) : null;
    if (error !== null) throw error;

    return this.#change(asking, { type: 'groupPause', group, forMs, isBackOff: false }, [
      'consumer group pause',
      { forMs },
    ]);
  }

  resume({ group }: RequestBody<'groupResume'>, asking: Asking): Answer<'groupResume'> {
    return this.#change(asking, { type: 'groupResume', group, ifDue: false }, ['consumer group resume', {}]);
  }

  /** A handler pauses its whole group for a time. That may happen so often that no event is written for it. */
  backOff({ group, forMs }: RequestBody<'groupBackOff'>): Answer<'groupBackOff'> {
    checkUserGroupName(group);
    const command = { type: 'groupPause', group, forMs, isBackOff: true } as const;
    const reply = change<ResponseBody<'groupBackOff'>>({
      command,
      logged: null,
      subject: command,
      cause: (code) => controlCause(code, group),
      response: () => this.#others(),
    });
    return (request) => {
      if (!this.#stepWait.holds(() => reply(request))) reply(request);
    };
  }

  limit({ group, limit }: RequestBody<'groupLimit'>, asking: Asking): Answer<'groupLimit'> {
    const command = { type: 'groupLimit', group, ...limit } as const;
    if (!this.#mayChange(asking, command)) return this.#outcome(group);

    checkShare(limit);
    return this.#change(asking, command, ['consumer group limit', { ...limit }]);
  }

  fairLimit(
    { group, limit: { perKey, ...shared } }: RequestBody<'groupFairLimit'>,
    asking: Asking,
  ): Answer<'groupFairLimit'> {
    const fields = {
      ...shared,
      keyConcurrency: perKey.concurrency,
      keyMessages: perKey.messages,
      keyPerMs: perKey.perMs,
    };
    const command = { type: 'groupFairLimit', group, ...fields } as const;
    if (!this.#mayChange(asking, command)) return this.#outcome(group);

    checkShare(shared);
    this.#checkFairness(shared.topic, perKey);
    const before = this.#context.state.controls.of(group)?.limits.get(shared.topic)?.limit.perKey;
    if (before?.ofKeys !== undefined && !haveSameAmounts(before, perKey)) {
      const cause = `single keys of ${shared.topic} have their own limit or pause, so a limit cannot replace its fairness`;
      throw new LedgerError('BAD_REQUEST', `${cause}: use fair(), or \`ledgermq group fair\``);
    }
    return this.#change(asking, command, ['consumer group limit', fields]);
  }

  fair({ group, perKey, ...own }: RequestBody<'groupFair'>, asking: Asking): Answer<'groupFair'> {
    const { concurrency = UNCHANGED, rate } = perKey;
    const fields = {
      ...own,
      keyConcurrency: concurrency,
      keyMessages: rate?.messages ?? UNCHANGED,
      keyPerMs: rate?.perMs ?? UNCHANGED,
    };
    const command = { type: 'groupFair', group, ...fields } as const;
    if (!this.#mayChange(asking, command)) return this.#outcome(group);

    if (own.isFair) this.#checkFairness(own.topic, rate);
    return this.#change(asking, command, ['consumer group fairness', { ...fields, isFair: String(own.isFair) }]);
  }

  keyLimit({ limit, isPaused, ...key }: RequestBody<'groupKeyLimit'>, asking: Asking): Answer<'groupKeyLimit'> {
    const amounts = limit === undefined ? null : packAmounts(limit);
    const command = { type: 'groupKeyLimit', ...key, amounts, isPaused: isPaused ?? null } as const;
    if (!this.#mayChange(asking, command)) return this.#outcome(key.group);

    checkOwnLimit(key.orderingKey, limit);
    const topic = this.#context.state.topics.named(key.topic);
    const restricts = isPaused === true || Object.keys(limit ?? {}).length > 0;
    if (restricts && topic !== undefined && this.#gate.ignoresKeys(key.group, topic)) {
      const cause = `${key.group} runs its jobs first in, first out, so one key cannot be held back`;
      throw new LedgerError('GROUP_MODE_CONFLICT', `${cause}: use ordered: 'key'`);
    }

    const pause = isPaused !== undefined && { isPaused: String(isPaused) };
    return this.#change(asking, command, ['consumer group fairness', { ...key, ...limit, ...pause }]);
  }

  /**
   * Whether the command is to be proposed. Programs often set their queue's limit at each start. So a worker or sender
   * without the permission to change it may still ask for the limit that is in effect. That request changes nothing.
   * @throws LedgerError NO_PERMISSION, NOT_READY
   */
  #mayChange({ session }: Asking, command: LimitCommand): boolean {
    const { access, state } = this.#context;
    const { type, group, topic } = command;
    checkReady(this.#context);

    const usesGroup = access.mayInspectGroup(session, group) || (group === topic && access.maySend(session, topic));
    const need = { kind: 'Group', name: group, actions: bitsOf('Update') } as const;
    return access.mayChange(session, type, need, usesGroup && state.controls.isInEffect(command));
  }

  #checkFairness(topic: string, rate: KeyChange['rate']): void {
    if ((this.#context.state.topics.named(topic)?.priorities ?? 0) > 0)
      throw new LedgerError(
        'BAD_REQUEST',
        `topic ${topic} has priorities, so its messages have no ordering keys that could take turns: use a topic without priorities`,
      );
    if (rate === undefined || rate.messages === 0 || rate.perMs <= rate.messages * MAX_KEY_INTERVAL_MS) return;
    const cause = `the rate for a key must be at least 1 message in ${MAX_KEY_INTERVAL_MS} ms, not ${rate.messages} in ${rate.perMs} ms`;
    throw new LedgerError('BAD_REQUEST', cause);
  }

  #change(asking: Asking, command: ControlCommand, [event, fields]: Logged): Answer<'groupPause'> {
    const context = this.#context;
    const { group } = command;
    const undoing = this.#undoing(command);
    checkUserGroupName(group);
    return change({
      command,
      logged: [event, { group, ...fields }],
      subject: command,
      cause: (code) => (code === 'BAD_REQUEST' ? BAD_REQUESTS[command.type] : controlCause(code, group)),
      response: () => {
        if (undoing !== null) reportChange(context, asking, ...undoing);
        return this.#outcome(group);
      },
    });
  }

  #outcome(group: string): ResponseBody<'groupPause'> {
    return { isKnown: this.#context.state.groups.named(group) !== undefined, ...this.#others() };
  }

  /**
   * The warning to log if a command for a limit also changes the group's fairness, perhaps unintentionally: programs
   * often set their limit at each start. There are two cases. `groupFairLimit` replaces the fairness that `groupFair`
   * has set, or `groupLimit` ends the fairness that an earlier `groupFairLimit` has set.
   */
  #undoing(command: ControlCommand): Logged | null {
    if (command.type !== 'groupLimit' && command.type !== 'groupFairLimit') return null;
    const { group, topic } = command;
    const { perKey, keepsFairness = false } = this.#context.state.controls.of(group)?.limits.get(topic)?.limit ?? {};
    if (perKey?.ofKeys !== undefined) return null;
    if (command.type === 'groupFairLimit') return keepsFairness ? ['fairness replaced', { group, topic }] : null;
    return perKey !== undefined && !keepsFairness ? ['fairness switched off', { group, topic }] : null;
  }

  /** The other broker groups that share a topic with this one. The client must send them the change, too. */
  #others(): { readonly others?: readonly string[] } {
    const { topics, brokerName } = this.#context.state;
    const others = new Set<string>();
    for (const { placement } of topics.public()) for (const place of placement) others.add(place.brokerName);
    others.delete(brokerName);
    return others.size === 0 ? {} : { others: [...others] };
  }

  list({ group: wanted, after }: RequestBody<'groupControls'>, session: Session): Answer<'groupControls'> {
    const { access, state } = this.#context;
    const names = wanted === '' ? state.controls.groups() : [wanted];
    const groups: ListedControls[] = [];
    let rows = 0;
    for (const group of names) {
      if (rows >= PART_ROWS) break;
      const listed = group > after && access.seesGroup(session, group) ? this.describe(group) : null;
      if (listed === null) continue;
      groups.push(listed);
      rows += listed.limits.reduce((sum, limit) => sum + 1 + ownCountOf(limit), 1);
    }
    return inSteps({ groups, hasMore: wanted === '' && rows >= PART_ROWS });
  }

  /** @returns null if the group has no controls */
  describe(group: string): ListedControls | null {
    const { replica, state } = this.#context;
    const controls = state.controls.of(group);
    if (controls === undefined) return null;
    const { settings, pause } = controls;
    const limits = [...controls.limits.values()].map((share) => this.#gate.useOf(group, share));
    if (pause === null) return { group, settings, limits };
    const left = pause.untilMs !== UNTIL_RESUMED && {
      leftMs: Math.max(0, Math.ceil(pause.untilMs - replica.logTimeMs())),
    };
    return { group, settings, limits, pause: { ...left, isBackOff: pause.isBackOff } };
  }
}

/**
 * The limit of a spread topic is divided into `parts` shares, and this broker group gets the one with the index `part`.
 * Each share must allow at least one running job.
 */
function checkShare({ part, parts, concurrency }: TopicLimit): void {
  if (part >= parts || (concurrency > 0 && concurrency < parts))
    throw new LedgerError(
      'BAD_REQUEST',
      `share ${part} of ${parts} of a concurrency of ${concurrency} would allow no delivery`,
    );
}

function controlCause(code: ErrorCode, group: string): string | undefined {
  if (code !== 'GROUP_MODE_CONFLICT') return code === 'TOO_MANY' ? TOO_MANY : undefined;
  return `consumer group ${group} has members that pull from its queues, and limits apply only to workers and RocketMQ's gRPC clients: stop the members first, or give them the options maxMessagesPerSecond and concurrency`;
}
