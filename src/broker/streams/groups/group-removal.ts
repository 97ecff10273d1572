import type { Budget, Task } from '../../../base/task.ts';
import { groupUsersText } from '../../../protocol/backlog-texts.ts';
import type { ErrorCode } from '../../../protocol/errors.ts';
import { checkGroupName, dlqTopicOf, isDlqTopic, retryTopicOf } from '../../../protocol/names.ts';
import type { RequestBody } from '../../../protocol/operations.ts';
import type { BrokerContext } from '../../context.ts';
import type { PresentWorkers } from '../../jobs/present-workers.ts';
import type { Lifecycle } from '../../lifecycle.ts';
import { type Answer, checkReady } from '../../requests/answers.ts';
import type { Deadline } from '../../requests/deadlines.ts';
import { change } from '../../requests/proposals/changes.ts';
import type { PendingCommands } from '../../requests/proposals/pending-commands.ts';

/** Maximum number of groups that one entry expires. Removing one from the sorted list of 50,000 takes up to 0.4 ms. */
const MAX_EXPIRED = 16;
/** The entry takes no further group once it has this many offsets: it checks each of them again. */
const MAX_EXPIRED_OFFSETS = 20_000;
/** Delay before the next such entry, for each group of the last one. */
const NEXT_MS_PER_GROUP = 20;

const DLQ_PREFIX_CHARACTERS = dlqTopicOf('').length;

/**
 * Deletes consumer groups: for `ledgermq group delete`, and when they have been idle for `groupIdleHours`. The leader
 * searches for idle groups regularly, and expires them in small entries. `state/group-commands.ts` has the conditions.
 */
export class GroupRemoval implements Deadline, Lifecycle {
  readonly #context: BrokerContext;
  readonly #commands: PendingCommands;
  readonly #isWaiting: (group: string) => boolean;
  readonly #workers: PresentWorkers;
  /** Groups that the last search found expired and that are not proposed yet, the next one last. */
  #found: string[] = [];
  dueMs = 0;
  slot = -1;

  /** @param isWaiting whether a pop request or a retry of the group is waiting, which apply cannot tell */
  constructor(
    context: BrokerContext,
    commands: PendingCommands,
    isWaiting: (group: string) => boolean,
    workers: PresentWorkers,
  ) {
    this.#context = context;
    this.#commands = commands;
    this.#isWaiting = isWaiting;
    this.#workers = workers;
  }

  delete({ group, deadLetters }: RequestBody<'groupDelete'>): Answer<'groupDelete'> {
    return change({
      command: () => {
        checkGroupName(group);
        checkReady(this.#context);
        return this.#workers(group).length > 0 ? 'GROUP_IN_USE' : { type: 'groupDelete', group, deadLetters };
      },
      logged: ['group delete', { group }],
      subject: { group },
      cause: (code) => this.#cause(code, group),
      response: ([left = 0]) => ({ deadLetters: left }),
    });
  }

  #cause(code: ErrorCode, group: string): string | undefined {
    if (code === 'GROUP_IN_USE') return this.#users(group);
    if (code !== 'TOO_MANY') return undefined;

    const cause = `broker group ${this.#context.state.brokerName} cannot keep the dead letters of further deleted groups`;
    return `${cause}: retry or remove those of ${group} first, or delete them with it (--with-dead-letters)`;
  }

  #users(group: string): string {
    const members = [...(this.#context.state.groups.named(group)?.members.keys() ?? [])];
    if (members.length > 0) return groupUsersText(group, members, 'members');
    const workers = this.#workers(group);
    if (workers.length > 0) return groupUsersText(group, workers, 'workers');
    return `consumer group ${group} has popped messages that are not acknowledged yet: stop its consumers first`;
  }

  becameReady(): void {
    this.#context.deadlines.set(this, this.#context.limits.groupExpiryCheckMs);
  }

  leadershipLost(): void {
    this.#context.deadlines.remove(this);
    this.#found = [];
  }

  close(): void {
    this.leadershipLost();
  }

  due(): void {
    const { deadlines, leadership, limits, scheduler } = this.#context;
    if (!leadership.ready) return;
    deadlines.set(this, limits.groupExpiryCheckMs);
    if (this.#found.length > 0) this.#expireNext();
    else scheduler.spawn(this.#search(scheduler), { priority: 'background', signal: leadership.signal });
  }

  /** The groups may change between the steps: the entry checks each one again. */
  *#search(budget: Budget): Task {
    const { replica, state } = this.#context;
    const { groups, groupCommands, topics } = state;
    const logTimeMs = replica.logTimeMs();
    const found: string[] = [];
    for (const { name } of groups.all()) {
      if (groupCommands.hasExpired(name, logTimeMs)) found.push(name);
      if (budget.shouldYield()) yield;
    }
    // A topic of dead letters can outlive its group, and expires once it is empty.
    for (const name of [...topics.names()]) {
      const group = name.slice(DLQ_PREFIX_CHARACTERS);
      if (isDlqTopic(name) && groups.named(group) === undefined && groupCommands.hasExpired(group, logTimeMs))
        found.push(group);
      if (budget.shouldYield()) yield;
    }
    this.#found = found.reverse();
    this.#expireNext();
  }

  #expireNext(): void {
    const { deadlines, leadership, metrics } = this.#context;
    const groups = this.#takeNext();
    if (groups.length === 0) return;
    this.#commands.propose({ type: 'groupsExpire', groups }, (error, results) => {
      const ended = groups.filter((_, at) => results[at] === 1);
      if (ended.length > 0)
        metrics.event('consumer groups expired', { count: ended.length, first: ended[0] as string });
      if (error === null && this.#found.length > 0 && leadership.ready)
        deadlines.set(this, NEXT_MS_PER_GROUP * groups.length);
    });
  }

  /**
   * The groups for one entry. It ends with the first that has a topic of its own, because deleting a topic searches
   * several large tables.
   */
  #takeNext(): string[] {
    const { groups, topics } = this.#context.state;
    const taken: string[] = [];
    for (let offsets = 0; taken.length < MAX_EXPIRED && offsets < MAX_EXPIRED_OFFSETS;) {
      const name = this.#found.pop();
      if (name === undefined) break;
      if (this.#isWaiting(name)) continue;
      taken.push(name);
      if (topics.named(retryTopicOf(name)) !== undefined || topics.named(dlqTopicOf(name)) !== undefined) break;
      offsets += groups.named(name)?.offsets.size ?? 0;
    }
    return taken;
  }
}
