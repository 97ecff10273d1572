import { execFile } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { expect, test } from 'vitest';
import { type ClientOptions, LedgerClient } from '../../../src/index.ts';
import { OneBroker } from '../../tools/support/server/one-broker.ts';
import { buildsForTests, clientOf, EIGHTH_RELEASE, FOURTH_RELEASE, NINTH_RELEASE } from './builds.ts';
import { OneReplica } from './one-replica.ts';

const TOPIC = 'orders';
const RIGHT = { user: 'admin', password: 'top secret' };

const [last, eighth, fourth] = buildsForTests(NINTH_RELEASE, EIGHTH_RELEASE, FOURTH_RELEASE);

function passwordFileIn(directory: string): string {
  const path = join(directory, 'password');
  writeFileSync(path, RIGHT.password);
  return path;
}

/** Creates a topic and sends a message, with a client of its own. */
async function send(Client: typeof LedgerClient, options: ClientOptions): Promise<void> {
  await using client = new Client({ ...options, logger: false });
  await client.admin().createTopic(TOPIC, { queues: 1 });
  await client.producer().send({ topic: TOPIC, body: 'x' });
}

async function expectLogins(Client: typeof LedgerClient, endpoints: string): Promise<void> {
  const refusal = { code: 'AUTHENTICATION_FAILED' };
  await send(Client, { endpoints, credentials: RIGHT });
  await expect(send(Client, { endpoints })).rejects.toMatchObject(refusal);
  await expect(send(Client, { endpoints, credentials: { ...RIGHT, password: 'wrong' } })).rejects.toMatchObject(
    refusal,
  );
}

test("today's client logs in at a broker of 0.8.0", async () => {
  await using replica = await OneReplica.make(['--client-access', 'enforce']);
  await replica.start(last.program, { LEDGERMQ_ADMIN_PASSWORD_FILE: passwordFileIn(replica.dir) });
  await expectLogins(LedgerClient, replica.endpoint);
});

test("the client of 0.8.0 logs in at today's broker", async () => {
  await using broker = await OneBroker.start((directory) => ({
    clientAccess: 'enforce',
    adminPasswordFile: passwordFileIn(directory),
  }));
  await expectLogins(clientOf(last), broker.endpoint);
});

test.each([
  ['0.7.0', eighth],
  ['0.3.0', fourth],
])("today's broker refuses the client of %s, which shows the reason", async (version, build) => {
  await using broker = await OneBroker.start(() => ({}));
  await using client = new (clientOf(build))({ endpoints: broker.endpoint, logger: false });
  const reason = async (): Promise<string> =>
    await client.connect({ timeoutMs: 500 }).then(
      () => 'connected',
      (error: Error) => error.message,
    );
  await expect.poll(reason).toContain(`0.8.0 or newer, but this one is ledgermq-node/${version}`);
});

test("today's broker refuses the commands of 0.7.0, which show the reason, and admits those of 0.8.0", async () => {
  await using broker = await OneBroker.start(() => ({}));
  const list = (program: string) =>
    promisify(execFile)(process.execPath, [program, 'topic', 'list', '--endpoint', broker.endpoint]);

  await expect(list(eighth.program)).rejects.toThrow('0.8.0 or newer, but this one is ledgermq-cli');
  await list(last.program);
});
