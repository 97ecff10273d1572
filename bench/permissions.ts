import { Access } from '../src/broker/admin/access/access.ts';
import { Accounts } from '../src/broker/admin/access/accounts.ts';
import type { Session } from '../src/broker/requests/session.ts';
import { nodeIo } from '../src/io/node/io.ts';
import { needsOf } from '../src/protocol/access/actions.ts';
import { deletedUser } from '../src/protocol/access/user-versions.ts';
import { OPERATIONS } from '../src/protocol/operations.ts';

/**
 * Measures what permissions cost a broker for each request, with `clientAccess=enforce` and a user with 20 entries:
 * `node bench/permissions.ts`. A send request has the messages of many calls, and one check for each queue.
 */
const RUN_MS = 100;
const ROUNDS = 3;
const TOPICS = 20;

const topics = Array.from({ length: TOPICS }, (_, at) => `orders-${at}`);
const permissions = topics.map((topic) => ({
  resource: `Topic:${topic}`,
  actions: ['Pub', 'Sub'] as const,
  sources: ['127.0.0.0/8'],
  effect: 'Allow' as const,
}));
const group = { resource: 'Group:billing*', actions: ['Sub'] as const, sources: [], effect: 'Allow' as const };
const user = { ...deletedUser('billing', 1), enabled: true, deleted: false, permissions: [...permissions, group] };
const accounts = new Accounts({ get: () => user }, () => null, new Uint8Array(0));
const access = new Access('enforce', accounts, nodeIo().clock, () => undefined);
const session = {
  clientId: 'c',
  address: '127.0.0.1:1',
  closed: false,
  identity: { user: 'billing', storedKey: null, tls: undefined },
} as unknown as Session;

const parts = topics.map((topic) => ({ topic }));
let unseen = 0;
const pull = { group: 'billing', topic: 'orders-7' };
const CASES: readonly (readonly [string, () => unknown])[] = [
  ['send to one queue', () => access.refusalsToSend(session, parts.slice(0, 1))],
  ['send to 20 queues', () => access.refusalsToSend(session, parts)],
  ['pull', () => access.refusalOf(session, 'pull', needsOf(OPERATIONS.pull.needs as never, pull))],
  [
    'a topic that was not checked before',
    () => (access.maySend(session, `orders-${TOPICS + unseen++}`) ? 'allowed' : null),
  ],
  ['the first send of a session', firstSend],
];

function firstSend(): unknown {
  access.forget(session);
  return access.refusalsToSend(session, parts.slice(0, 1));
}

function meanNs(run: () => unknown): number {
  let runs = 0;
  const startMs = performance.now();
  let nowMs = startMs;
  while (nowMs - startMs < RUN_MS) {
    for (let i = 0; i < 1_000; i++) if (run() !== null) throw new Error('the check has an unexpected result');
    runs += 1_000;
    nowMs = performance.now();
  }
  return ((nowMs - startMs) * 1e6) / runs;
}

for (const [name, run] of CASES) {
  const rounds = Array.from({ length: ROUNDS }, () => meanNs(run)).sort((a, b) => a - b);
  console.log(`${name}: ${Math.round(rounds[Math.floor(ROUNDS / 2)] as number)} ns`);
}
