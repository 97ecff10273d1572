import type { UserAdmin, UserOutcome } from '../../../src/client/admin/users.ts';
import type { Io } from '../../../src/io/io.ts';
import type { UserRecord } from '../../../src/protocol/access/user.ts';
import { type ErrorCode, LedgerError } from '../../../src/protocol/errors.ts';
import type { Stage } from '../actors.ts';
import { Violation } from '../checkers/violation.ts';
import { accessWithLogins, SUPER_USER } from '../logins.ts';
import { Prng } from '../prng.ts';
import { clientOf, type InTheEnd, sleep, type Workload } from './workload.ts';

const NAMES = ['billing', 'till', 'audit'] as const;
const ADMINISTRATORS = 2;
/** Administrators act on a common beat, so that their changes collide. */
const BEAT_MS = 600;

/** A change that every broker group has confirmed. */
interface Confirmed {
  readonly version: number;
  /** The topic on which the user has a permission; null: the user was deleted. */
  readonly topic: string | null;
}

/**
 * Two administrators create, change and delete the same users. Two different changes that were confirmed everywhere
 * never have the same version. At the end all broker groups have the same records, and none is older than what was
 * confirmed.
 */
class UserReferee {
  readonly #confirmed = new Map<string, Confirmed>();
  /** Administrators whose last change is not confirmed by all groups yet. */
  readonly #busy = new Set<number>();

  begins(administrator: number): void {
    this.#busy.add(administrator);
  }

  ended(administrator: number): void {
    this.#busy.delete(administrator);
  }

  confirmed(name: string, change: Confirmed): void {
    const before = this.#confirmed.get(name);
    if (before?.version === change.version && before.topic !== change.topic)
      throw new Violation(
        'users differ',
        `two changes of ${name} became version ${change.version}: ${before.topic} and ${change.topic}`,
      );
    if (before === undefined || before.version < change.version) this.#confirmed.set(name, change);
  }

  unfinished(): string | null {
    return this.#busy.size === 0 ? null : 'a change of a user is not confirmed everywhere';
  }

  judge(brokerNames: readonly string[], { usersAt }: InTheEnd): void {
    const [first = [], ...others] = brokerNames.map((brokerName) => usersAt(brokerName));
    for (const other of others) {
      if (JSON.stringify(other) !== JSON.stringify(first))
        throw new Violation('users differ', `${shown(first)} and ${shown(other)}`);
    }
    for (const [name, { version, topic }] of this.#confirmed) {
      const found = first.find((user) => user.name === name);
      const isThere =
        found !== undefined && (found.version > version || (found.version === version && topicOf(found) === topic));
      if (!isThere)
        throw new Violation(
          'users differ',
          `version ${version} of ${name} was confirmed, and ${shown(first)} is there`,
        );
    }
  }
}

const topicOf = ({ deleted, permissions }: UserRecord): string | null =>
  deleted ? null : (permissions[0]?.resource ?? '');

const shown = (users: readonly UserRecord[]): string =>
  users.map(({ name, version, deleted }) => `${name} ${version}${deleted ? ' deleted' : ''}`).join(', ') || 'none';

async function operate(io: Io, stage: Stage, referee: UserReferee, administrator: number): Promise<void> {
  const prng = new Prng(io.random.u32());
  const users = clientOf(io, stage).admin().users();
  while (stage.open) {
    await sleep(io, prng.between(1, 2) * BEAT_MS - (stage.nowMs % BEAT_MS));
    referee.begins(administrator);
    await change(stage, users, referee, prng, prng.pick(NAMES));
    if (!stage.open) break;
  }
  // Also repairs the groups that missed a change.
  for (const name of NAMES) while (!(await change(stage, users, referee, prng, name))) await sleep(io, 200);
  referee.ended(administrator);
  await new Promise<void>(() => {});
}

/** @returns whether all groups have confirmed it */
async function change(
  stage: Stage,
  users: UserAdmin,
  referee: UserReferee,
  prng: Prng,
  name: string,
): Promise<boolean> {
  const topic = prng.chance(0.3) ? null : `Topic:t${prng.between(1, 1_000)}`;
  const permissions = topic === null ? [] : [{ resource: topic, actions: ['Pub'] }];
  const outcome = await tried(() => (topic === null ? users.delete(name) : users.update(name, { permissions })));
  if (outcome !== 'USER_NOT_FOUND') return noted(stage, referee, name, outcome, topic);
  return noted(stage, referee, name, await tried(() => users.create(name, { permissions })), topic ?? '');
}

async function tried(ask: () => Promise<UserOutcome>): Promise<UserOutcome | ErrorCode> {
  try {
    return await ask();
  } catch (error) {
    if (!(error instanceof LedgerError)) throw error;
    return error.code;
  }
}

function noted(
  { groups }: Stage,
  referee: UserReferee,
  name: string,
  outcome: UserOutcome | ErrorCode,
  topic: string | null,
): boolean {
  // The client may not even know a group that is down.
  if (typeof outcome === 'string' || !groups.every(({ brokerName }) => outcome.done.includes(brokerName))) return false;
  referee.confirmed(name, { version: outcome.version, topic });
  return true;
}

export function makeUsers(_prng: Prng, brokerNames: readonly string[]): Workload {
  const referee = new UserReferee();
  return {
    actors: Array.from(
      { length: ADMINISTRATORS },
      (_, at) => (io: Io, stage: Stage) => operate(io, stage, referee, at),
    ),
    isLocal: true,
    // With a secret, groups also repair each other.
    config: { peerSecret: 'secret of the simulation' },
    serverOptions: (io, { clientAccess }) =>
      clientAccess === 'enforce' ? { access: accessWithLogins(io, SUPER_USER) } : {},
    unfinished: () => referee.unfinished(),
    judge: (_retained, inTheEnd) => referee.judge(brokerNames, inTheEnd),
  };
}
