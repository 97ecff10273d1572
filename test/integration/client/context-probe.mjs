/**
 * Gives the client every kind of function, and records the tenant that each call finds in an AsyncLocalStorage. Each
 * call then enters a tenant of its own, which no later call may see. It is plain JavaScript, so that the installed
 * package can run it, also with --no-async-context-frame, where the storage works differently.
 */
import { AsyncLocalStorage } from 'node:async_hooks';
import { DatabaseSync } from 'node:sqlite';
import { setTimeout as sleep } from 'node:timers/promises';

const OF_STREAMS = ['handler', 'batchHandler', 'filter', 'schema', 'onError', 'onSlowHandler', 'onExpired'];
const OF_MAKER = [
  ...OF_STREAMS.flatMap((name) => [`stream ${name}`, `worker ${name}`]),
  ...['onAssigned', 'onRevoked', 'load', 'save', 'signal'].map((name) => `stream ${name}`),
  ...['tag', 'signal', 'closing'].map((name) => `worker ${name}`),
  ...['selector', 'check', 'onError', 'prune'].map((name) => `producer ${name}`),
];

/** The tenants that each function must find. Those that belong to one call stay with its caller. */
export const EXPECTED = {
  ...Object.fromEntries(OF_MAKER.map((name) => [name, ['maker']])),
  'client logger': ['client'],
  'send callback': ['request'],
  'local transaction': ['request'],
};

const tenant = new AsyncLocalStorage();
const seen = new Map();

const probe =
  (name, then = () => {}) =>
  (...given) => {
    seen.set(name, [...(seen.get(name) ?? []), tenant.getStore() ?? 'none']);
    tenant.enterWith(`an earlier ${name}`);
    return then(...given);
  };
const fail = () => Promise.reject(new Error('expected'));
const accept = () => true;

/** A listener inherits the context of its handler, so this handler enters no tenant. */
const listening = (kind, signal) => (_, context) =>
  new Promise((resolve) => {
    context[signal].addEventListener('abort', probe(`${kind} ${signal}`, resolve));
    probe(`listening ${kind} ${signal}`)();
  });

/** The options of one consumer for each kind of function. */
function consumerOptions(kind, { defineTopic }) {
  const validate = probe(`${kind} schema`, (value) => ({ value }));
  const typed = defineTopic('events', { '~standard': { version: 1, vendor: 'probe', validate } });
  return [
    { handler: probe(`${kind} handler`), filter: probe(`${kind} filter`, accept) },
    { batchHandler: probe(`${kind} batchHandler`), batchSize: 2 },
    { handler() {}, topic: typed },
    { handler: fail, maxAttempts: 1, onError: probe(`${kind} onError`) },
    { handler: () => sleep(30), slowHandlerMs: 1, onSlowHandler: probe(`${kind} onSlowHandler`) },
    { handler: () => sleep(300), concurrency: 1, topic: 'expiring', onExpired: probe(`${kind} onExpired`) },
    { handler: listening(kind, 'signal'), ...(kind === 'worker' && { abortsAtClose: true }) },
  ];
}

function makeConsumers(client, ledgermq) {
  const offsetStore = {
    load: probe('stream load', async (_, queues) => queues.map(() => -1)),
    save: probe('stream save', async () => {}),
  };
  const streams = [
    ...consumerOptions('stream', ledgermq),
    { handler() {}, onAssigned: probe('stream onAssigned'), onRevoked: probe('stream onRevoked') },
    { handler() {}, messageModel: 'broadcasting', instanceName: 'a', offsetStore, persistConsumerOffsetIntervalMs: 20 },
    { handler: fail, maxAttempts: 1 },
  ];
  const workers = [
    ...consumerOptions('worker', ledgermq),
    { handlers: { created: probe('worker tag') } },
    { handler: listening('worker', 'closing') },
  ];
  const common = { topic: 'events', consumeFromWhere: 'first' };
  return [
    ...streams.map((options, at) => client.consumer({ ...common, group: `stream-${at}`, ...options })),
    ...workers.map((options, at) => client.popConsumer({ ...common, group: `worker-${at}`, ...options })),
  ];
}

function makeProducers(client, { SqliteOutcomes }) {
  const store = new SqliteOutcomes(new DatabaseSync(':memory:'));
  store.prune = probe('producer prune', () => 0);
  return {
    plain: client.producer({ messageQueueSelector: probe('producer selector', (queues) => queues[0]) }),
    database: client.databaseProducer({ group: 'database', store }),
    checked: client.transactionProducer({
      group: 'checked',
      checkLocalTransaction: probe('producer check', fail),
      onError: probe('producer onError'),
    }),
  };
}

async function send({ plain, database, checked }) {
  const message = { topic: 'events', tag: 'created', body: {} };
  const sent = (each) => new Promise((resolve) => plain.send(each, probe('send callback', resolve)));
  await Promise.all([message, message, { topic: 'expiring', body: {}, ttlMs: 200 }].map(sent));
  await database.sendInTransaction(message, () => {});
  const undecided = probe('local transaction', () => 'unknown');
  await checked.sendInTransaction(message, undecided, { checkImmunityTimeInSeconds: 0 });
}

/** @returns the tenants that the calls of each function in EXPECTED have found */
export async function tenantsOfCalls(ledgermq, endpoints) {
  const logger = { warn: probe('client logger') };
  const client = tenant.run('client', () => new ledgermq.LedgerClient({ endpoints, logger }));
  for (const topic of ['events', 'expiring']) await client.admin().createTopic(topic, { queues: 1 });
  const consumers = tenant.run('maker', () => makeConsumers(client, ledgermq));
  const producers = tenant.run('maker', () => makeProducers(client, ledgermq));

  const inRequest = (work) => Promise.resolve().then(() => tenant.run('request', work));
  for (const consumer of consumers) {
    await inRequest(() => consumer.start());
    consumer.pause();
  }
  await inRequest(() => send(producers));
  for (const consumer of consumers) await inRequest(() => consumer.resume());

  const isCalledAtClose = (name) => /signal|closing|onRevoked/.test(name);
  const once = ['stream onAssigned', 'stream load', 'producer prune', 'client logger'];
  const isMissing = (name) => (seen.get(name)?.length ?? 0) < (once.includes(name) ? 1 : 2);
  const awaited = Object.keys(EXPECTED).filter((name) => !isCalledAtClose(name));
  const listeners = ['stream signal', 'worker signal', 'worker closing'].map((name) => `listening ${name}`);
  for (let round = 0; round < 2_000 && [...awaited, ...listeners].some(isMissing); round++) {
    await inRequest(() => send(producers));
    await sleep(50);
  }
  await inRequest(() => client.close());
  return Object.fromEntries(Object.keys(EXPECTED).map((name) => [name, [...new Set(seen.get(name))]]));
}
