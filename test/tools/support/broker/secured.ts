import type { AccessMode } from '../../../../src/broker/admin/access/access.ts';
import { NEWEST_FEATURE_LEVEL } from '../../../../src/broker/admin/settings/state/feature-level.ts';
import { actionsOf, type Permission, resourceOf } from '../../../../src/protocol/access/permissions.ts';
import { packUser, type UserRecord } from '../../../../src/protocol/access/user.ts';
import { BrokerHarness } from '../fake-broker.ts';
import { SeededRandom } from '../scripted-broker.ts';
import { userOf } from '../users.ts';

/** Reads `Pub,Sub Topic:orders*`, with `Deny` in front if wanted. */
export function entry(text: string): Permission {
  const [, effect, actions = '', resource = ''] = /^(?:(Deny) )?(\S+) (\S+)$/.exec(text) ?? [];
  return {
    resource: resourceOf(resource),
    actions: actionsOf(actions),
    sources: [],
    effect: effect === 'Deny' ? 'Deny' : 'Allow',
  };
}

/** A ready broker whose access is restricted. */
export class SecuredBroker {
  readonly harness: BrokerHarness;
  /** The super user in the configuration. */
  admin: UserRecord | null;
  readonly #versions = new Map<string, number>();

  /** @param hasAdmin whether the configuration has the super user `admin` */
  constructor(mode: AccessMode = 'enforce', hasAdmin = true) {
    this.admin = hasAdmin ? userOf('admin', { type: 'super' }) : null;
    const access = {
      mode,
      admin: () => this.admin,
      decoyKey: new Uint8Array(0),
      random: new SeededRandom(),
    };
    const featureLevel = { announcedLevel: () => NEWEST_FEATURE_LEVEL, autoRaise: true };
    this.harness = new BrokerHarness({}, undefined, {}, { access, featureLevel });
    this.harness.replica.leadReady();
    this.harness.replica.settle();
  }

  /** Stores a user with these permissions, or replaces it. */
  put(name: string, entries: readonly string[], more: Partial<UserRecord> = {}): void {
    const version = (this.#versions.get(name) ?? 0) + 1;
    this.#versions.set(name, version);
    const user = userOf(name, { version, permissions: entries.map(entry), ...more });
    this.harness.machine.users.handle({ type: 'userPut', user: packUser(user), repairs: false });
  }
}
