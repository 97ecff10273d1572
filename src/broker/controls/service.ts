import type { EventFields, EventName } from '../../metrics/events.ts';
import { checkUserGroupName } from '../../protocol/names.ts';
import { type KeyChange, type ListedControls, MAX_KEY_INTERVAL_MS, type TopicLimit } from '../../protocol/operations/group-controls.ts';
import { Op, type RequestBody } from '../../protocol/operations.ts';
import type { RequestKey } from '../../protocol/request-key.ts';
import { reportChange } from '../answers.ts';
import type { BrokerContext } from '../context.ts';
import { StateLimits } from '../limits.ts';
import { proposeChange } from '../proposals/changes.ts';
import type { PendingCommands } from '../proposals/pending-commands.ts';
import { nameRefusal } from '../refusals/name-refusal.ts';
import type { Session } from '../session.ts';
import type { CommandsIn } from '../state/command.ts';
import { type CONTROL_COMMANDS, UNCHANGED } from './commands.ts';
import type { PopGate } from './pop-gate.ts';
import { packSettings, UNTIL_RESUMED } from './state.ts';

/** A part of the list ends when it has this many groups and limits. */
const PART_ROWS = 500;

const TOO_MANY = `a broker group keeps settings, pauses or limits of ${StateLimits.maxControlledGroups} consumer groups, and ${StateLimits.maxGroupLimits} limits, at most: remove some (\`ledgermq group controls\` lists them)`;

/** One request that changes controls. */
interface Change {
  readonly op: (typeof Op)[
    | 'groupSettingsSet'
    | 'groupPause'
    | 'groupResume'
    | 'groupBackOff'
    | 'groupLimit'
    | 'groupFairLimit'
    | 'groupFair'];
  readonly command: CommandsIn<typeof CONTROL_COMMANDS>;
  /** null: consumers may ask for it so often that it is not logged. */
  readonly logged: readonly [event: EventName, fields: EventFields] | null;
}

/**
 * Handles requests about the controls of consumer groups. They take effect in PopGate, in the pull service and in the retry service;
 * ControlChanges tells the consumers.
 */
export class ControlService {
  readonly #context: BrokerContext;
  readonly #commands: PendingCommands;
  readonly #gate: PopGate;

  constructor(context: BrokerContext, commands: PendingCommands, gate: PopGate) {
    this.#context = context;
    this.#commands = commands;
    this.#gate = gate;
  }

  setSettings(session: Session, requestId: number, { group, settings }: RequestBody<'groupSettingsSet'>, key: RequestKey | null): void {
    const [maxAttempts, retryDelaysMs, order] = packSettings(settings);
    const command = { type: 'groupSettingsSet', group, maxAttempts, retryDelaysMs, order } as const;
    const fields = { maxAttempts, retryDelaysMs: retryDelaysMs.join(','), order };
    this.#change(session, requestId, key, { op: Op.groupSettingsSet, command, logged: ['consumer group settings', fields] });
  }

  pause(session: Session, requestId: number, { group, forMs }: RequestBody<'groupPause'>, key: RequestKey | null): void {
    const command = { type: 'groupPause', group, forMs, isBackOff: false } as const;
    this.#change(session, requestId, key, { op: Op.groupPause, command, logged: ['consumer group pause', { forMs }] });
  }

  resume(session: Session, requestId: number, { group }: RequestBody<'groupResume'>, key: RequestKey | null): void {
    const command = { type: 'groupResume', group, ifDue: false } as const;
    this.#change(session, requestId, key, { op: Op.groupResume, command, logged: ['consumer group resume', {}] });
  }

  backOff(session: Session, requestId: number, { group, forMs }: RequestBody<'groupBackOff'>, key: RequestKey | null): void {
    this.#change(session, requestId, key, {
      op: Op.groupBackOff,
      command: { type: 'groupPause', group, forMs, isBackOff: true },
      logged: null,
    });
  }

  limit(session: Session, requestId: number, { group, limit }: RequestBody<'groupLimit'>, key: RequestKey | null): void {
    const fault = shareFault(limit);
    const command = { type: 'groupLimit', group, ...limit } as const;
    if (fault !== null) session.refuse(requestId, 'BAD_REQUEST', fault);
    else this.#change(session, requestId, key, { op: Op.groupLimit, command, logged: ['consumer group limit', { ...limit }] });
  }

  fairLimit(session: Session, requestId: number, request: RequestBody<'groupFairLimit'>, key: RequestKey | null): void {
    const { perKey, ...shared } = request.limit;
    const fields = { ...shared, keyConcurrency: perKey.concurrency, keyMessages: perKey.messages, keyPerMs: perKey.perMs };
    const fault = shareFault(shared) ?? this.#fairnessFault(shared.topic, perKey);
    const command = { type: 'groupFairLimit', group: request.group, ...fields } as const;
    if (fault !== null) session.refuse(requestId, 'BAD_REQUEST', fault);
    else this.#change(session, requestId, key, { op: Op.groupFairLimit, command, logged: ['consumer group limit', fields] });
  }

  fair(session: Session, requestId: number, { group, perKey, ...own }: RequestBody<'groupFair'>, key: RequestKey | null): void {
    const { concurrency = UNCHANGED, rate } = perKey;
    const fields = { ...own, keyConcurrency: concurrency, keyMessages: rate?.messages ?? UNCHANGED, keyPerMs: rate?.perMs ?? UNCHANGED };
    const fault = own.isFair ? this.#fairnessFault(own.topic, rate) : null;
    const command = { type: 'groupFair', group, ...fields } as const;
    if (fault !== null) session.refuse(requestId, 'BAD_REQUEST', fault);
    else
      this.#change(session, requestId, key, {
        op: Op.groupFair,
        command,
        logged: ['consumer group fairness', { ...fields, isFair: String(own.isFair) }],
      });
  }

  #fairnessFault(topic: string, rate: KeyChange['rate']): string | null {
    if ((this.#context.state.topics.named(topic)?.priorities ?? 0) > 0)
      return `topic ${topic} has priorities, so its messages have no ordering keys that could take turns: use a topic without priorities`;
    if (rate === undefined || rate.messages === 0 || rate.perMs <= rate.messages * MAX_KEY_INTERVAL_MS) return null;
    return `the rate for a key must be at least 1 message in ${MAX_KEY_INTERVAL_MS} ms, not ${rate.messages} in ${rate.perMs} ms`;
  }

  #change(session: Session, requestId: number, key: RequestKey | null, { op, command, logged }: Change): void {
    const context = this.#context;
    const { group } = command;
    const undoing = this.#undoing(command);
    const name = nameRefusal(() => checkUserGroupName(group));
    if (name !== null) {
      session.refuse(requestId, name.code, name.detail);
      return;
    }
    const asking = { session, requestId, key };
    proposeChange(context, this.#commands, asking, {
      op,
      command,
      logged: logged === null ? null : [logged[0], { group, ...logged[1] }],
      subject: command,
      cause: (code) => (code === 'TOO_MANY' ? TOO_MANY : code === 'GROUP_MODE_CONFLICT' ? hasMembersText(group) : undefined),
      response: () => {
        if (undoing !== null) reportChange(context, session, requestId, ...undoing, null);
        return op === Op.groupBackOff ? this.#others() : { isKnown: context.state.groups.named(group) !== undefined, ...this.#others() };
      },
    });
  }

  /** The warning for a program that sets its own limit at each start, and so undoes what an operator has set. */
  #undoing(command: Change['command']): Change['logged'] {
    if (command.type !== 'groupLimit' && command.type !== 'groupFairLimit') return null;
    const { group, topic } = command;
    const { perKey, keepsFairness = false } = this.#context.state.controls.of(group)?.limits.get(topic)?.limit ?? {};
    if (command.type === 'groupFairLimit') return keepsFairness ? ['fairness replaced', { group, topic }] : null;
    return perKey !== undefined && !keepsFairness ? ['fairness switched off', { group, topic }] : null;
  }

  #others(): { readonly others?: readonly string[] } {
    const { topics, brokerName } = this.#context.state;
    const others = new Set<string>();
    for (const { placement } of topics.public()) for (const place of placement) others.add(place.brokerName);
    others.delete(brokerName);
    return others.size === 0 ? {} : { others: [...others] };
  }

  list(session: Session, requestId: number, { group: wanted, after }: RequestBody<'groupControls'>): void {
    const { access, state } = this.#context;
    const names = wanted === '' ? state.controls.groups() : [wanted];
    const groups: ListedControls[] = [];
    let rows = 0;
    for (const group of names) {
      if (rows >= PART_ROWS) break;
      const listed = group > after && access.seesGroup(session, group) ? this.describe(group) : null;
      if (listed === null) continue;
      groups.push(listed);
      rows += 1 + listed.limits.length;
    }
    session.respondInSteps(Op.groupControls, requestId, { groups, hasMore: wanted === '' && rows >= PART_ROWS });
  }

  /** @returns null if the group has no controls */
  describe(group: string): ListedControls | null {
    const { replica, state } = this.#context;
    const controls = state.controls.of(group);
    if (controls === undefined) return null;
    const { settings, pause } = controls;
    const limits = [...controls.limits.values()].map((share) => this.#gate.useOf(group, share));
    if (pause === null) return { group, settings, limits };
    const left = pause.untilMs !== UNTIL_RESUMED && { leftMs: Math.max(0, Math.ceil(pause.untilMs - replica.logTimeMs())) };
    return { group, settings, limits, pause: { ...left, isBackOff: pause.isBackOff } };
  }
}

function shareFault({ part, parts, concurrency }: TopicLimit): string | null {
  const isEmpty = part >= parts || (concurrency > 0 && concurrency < parts);
  return isEmpty ? `share ${part} of ${parts} of a concurrency of ${concurrency} would allow no delivery` : null;
}

const hasMembersText = (group: string): string =>
  `consumer group ${group} has members that pull from its queues, and limits apply only to pop consumers and RocketMQ's gRPC clients: stop the members first, or give them the options maxMessagesPerSecond and concurrency`;
