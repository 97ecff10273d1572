import type { AccessOptions } from '../../../src/broker/admin/access/logins.ts';
import { NEWEST_FEATURE_LEVEL } from '../../../src/broker/admin/settings/state/feature-level.ts';
import type { BrokerStateMachine } from '../../../src/broker/state/state-machine.ts';
import type { GroupPort } from '../../../src/client/admin/group-port.ts';
import type { Reply } from '../../../src/client/client-core.ts';
import { SigningKey } from '../../../src/protocol/access/encrypted-password.ts';
import { ADMIN } from '../../../src/protocol/access/user.ts';
import { type ErrorCode, LedgerError } from '../../../src/protocol/errors.ts';
import { Op, type RequestOp, type Requests } from '../../../src/protocol/operations.ts';
import { BrokerHarness, makeBatch } from './fake-broker.ts';
import { FakeClock } from './fake-clock.ts';
import { fakePort } from './fake-port.ts';
import { SeededRandom } from './scripted-broker.ts';
import { userOf } from './users.ts';

/** A request that has no answer after this many turns of the event loop gets none. */
const MAX_TURNS = 20;

/** Broker groups without a network, for functions of the client that ask every group. */
export class BrokerGroups {
  #groups: ReadonlyMap<string, BrokerHarness>;
  #commits = 0;
  readonly clock = new FakeClock();
  /** Groups without a leader. */
  readonly away = new Set<string>();
  /** Called before each request. */
  before: (brokerName: string, op: RequestOp) => Promise<void> | void = () => undefined;

  /** Groups whose configuration has the super user `admin`. */
  readonly withAdmin = new Set<string>();

  constructor(...names: string[]) {
    this.#groups = new Map(
      names.map((name) => [
        name,
        ready(name, () => (this.withAdmin.has(name) ? userOf(ADMIN, { type: 'super' }) : null)),
      ]),
    );
  }

  /** @param secrets text in the signingKeyFile of each group; null: it has none */
  static withSecrets(secrets: Readonly<Record<string, string | null>>): BrokerGroups {
    const groups = new BrokerGroups();
    groups.#groups = new Map(
      Object.entries(secrets).map(([name, secret]) => [
        name,
        ready(name, () => null, secret === null ? null : new SigningKey(secret)),
      ]),
    );
    return groups;
  }

  broker(brokerName: string): BrokerHarness {
    return this.#groups.get(brokerName) as BrokerHarness;
  }

  state(brokerName: string): BrokerStateMachine {
    return (this.#groups.get(brokerName) as BrokerHarness).machine;
  }

  /** Stores a batch of small messages in a queue. */
  store(brokerName: string, topic: string, queueId: number, count: number): void {
    const broker = this.#groups.get(brokerName) as BrokerHarness;
    broker.sent(broker.session(), topic, queueId, makeBatch({ count }));
  }

  /** @param parts replace those of the client's core */
  port(parts: object = {}): GroupPort {
    let byte = 0;
    const random = { u32: () => 1, unit: () => 0.5, fill: (bytes: Uint8Array) => void bytes.fill(++byte) };
    return fakePort([...this.#groups.keys()], (brokerName, op, body) => this.#ask(brokerName, op, body), {
      io: { clock: this.clock, random },
      sleep: async (delayMs: number) => this.clock.advance(delayMs),
      ...parts,
    });
  }

  async #ask<O extends RequestOp>(brokerName: string, op: O, body: Requests[O]): Promise<Reply<O>> {
    await this.before(brokerName, op);
    if (this.away.has(brokerName)) throw new LedgerError('NO_ROUTE');
    const broker = this.#groups.get(brokerName) as BrokerHarness;
    const session = broker.session(this.withAdmin.has(brokerName) ? ADMIN : undefined);
    // Without a key, a commit would wait for others to join it.
    const key = op === Op.offsetCommit ? { client: 1, number: ++this.#commits, open: this.#commits } : undefined;
    const requestId = broker.request(session, op, body, undefined, key);
    broker.replica.settle();
    // Some answers wait for a read, or for a later turn.
    for (let turn = 0; turn < MAX_TURNS && !session.answers.has(requestId); turn++) {
      await new Promise((resolve) => setImmediate(resolve));
      broker.clock.runDeferred();
    }
    const answer = session.answers.get(requestId);
    if (typeof answer === 'string') throw new LedgerError(answer as ErrorCode);
    return { body: answer, raw: session.raws.get(requestId) ?? new Uint8Array(0) } as Reply<O>;
  }
}

function ready(brokerName: string, admin: AccessOptions['admin'], signingKey: SigningKey | null = null): BrokerHarness {
  const access = { mode: 'open', admin, decoyKey: new Uint8Array(0), signingKey, random: new SeededRandom() } as const;
  const broker = new BrokerHarness({}, undefined, {}, { brokerName, access });
  broker.featureLevel.announcedLevel = () => NEWEST_FEATURE_LEVEL;
  broker.replica.leadReady();
  broker.ask(broker.session(), Op.featureLevelRaise, { level: 0 });
  return broker;
}
