import { PassThrough } from 'node:stream';
import { text } from 'node:stream/consumers';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { type Context, NoBrokerError } from '../../../../src/cli/context.ts';
import { explain } from '../../../../src/cli/output/advice.ts';
import { Denials } from '../../../../src/client/connections/login.ts';
import { LedgerClient } from '../../../../src/index.ts';
import { LedgerError } from '../../../../src/protocol/errors.ts';
import { startTestBroker, type TestBroker } from '../../../../src/testing.ts';
import { cli, type Ran } from '../../../tools/support/cli/run.ts';
import { tempDisk } from '../../../tools/support/temp-disk.ts';

describe('a name that does not exist', () => {
  let broker: TestBroker;
  const ran = (line: string): Promise<Ran> => cli([...line.split(' '), '--endpoint', broker.endpoint]);
  beforeAll(async () => {
    broker = await startTestBroker();
    await ran('topic create orders --queues 1');
    await ran('send orders --body x');
    expect(await ran('group reset-offset workers --topic orders --to first')).toMatchObject({ exit: 0 });
  });
  afterAll(() => broker.stop());

  test.each([
    ['dlq list wrokers', 1, 'there is no consumer group wrokers; did you mean workers?\n'],
    ['dlq list nothing-alike --json', 0, 'warning: there is no consumer group nothing-alike\n'],
    ['dlq replay wrokers --all', 1, 'did you mean workers?'],
    ['dlq show wrokers a:0', 1, 'did you mean workers?'],
    ['dlq list workers --topic odrers', 1, 'there is no topic odrers; did you mean orders?'],
    ['group describe wrokers', 1, 'did you mean workers?\n`ledgermq group list`'],
    ['group lag wrokers', 1, 'did you mean workers?'],
    ['group delete wrokers', 1, 'did you mean workers?'],
    ['group lag workers --topic odrers', 1, 'did you mean orders?'],
    ['topic describe odrers', 1, 'did you mean orders?'],
    ['topic delete odrers', 1, 'did you mean orders?'],
    ['message query --topic odrers --key k', 1, 'did you mean orders?'],
    ['retention set odrers --hours 100 --max-bytes 1GiB', 2, 'did you mean orders?'],
    ['retention set %DLQ%wrokers --hours 100 --max-bytes 1GiB', 2, 'did you mean workers?'],
    ['retention backlog keep --topic odrers', 2, 'did you mean orders?'],
    ['retention set orders --hours 100 --max-bytes 8', 2, 'such as 8MiB'],
  ])('%s', async (line, exit, told) => {
    expect(await ran(line)).toMatchObject({ exit, stderr: expect.stringContaining(told) });
  });

  test('a misspelt variable does not send a command to another cluster', async () => {
    const { directory } = tempDisk();
    const home = { HOME: directory, XDG_CONFIG_HOME: directory, APPDATA: directory };
    expect(await cli(['context', 'set', 'other', '--endpoint', broker.endpoint], home)).toMatchObject({ exit: 0 });
    expect(await cli(['context', 'use', 'other'], home)).toMatchObject({ exit: 0 });
    const env = { ...home, LEDGERMQ_ENDPOINTS: broker.endpoint };

    const stderr = expect.stringContaining('did you mean LEDGERMQ_ENDPOINT?');
    expect(await cli(['topic', 'list'], env)).toMatchObject({ exit: 2, stderr });
    expect(await cli(['topic', 'list', '--endpoint', broker.endpoint], env)).toMatchObject({ exit: 0, stderr });
    expect(await cli(['topic', 'list', '--help'], env)).toMatchObject({ exit: 0 });
  });

  test('a group without dead letters gets no warning, also one that only pops', async () => {
    await using client = new LedgerClient({ endpoints: broker.endpoint });
    await new Promise((handler) =>
      client.popConsumer({ group: 'poppers', topic: 'orders', consumeFromWhere: 'first', handler }).start(),
    );
    for (const group of ['workers', 'poppers'])
      expect(await ran(`dlq list ${group} --topic orders`)).toMatchObject({ exit: 0, stderr: '' });
  });
});

test('an option with another unit gets a suggestion', async () => {
  const { exit, stderr } = await cli(['broker', '--retention-days', '3']);
  expect([exit, stderr]).toEqual([2, "error: unknown option '--retention-days'\n(Did you mean --retention-hours?)\n"]);
});

test.each([
  ['--broker-id', "there is no such setting; in place of RocketMQ's brokerId, use replicaId"],
  ['--broker-nmae', '(Did you mean --broker-name?)'],
])('the flag %s of a broker gets one remedy', async (flag, remedy) => {
  const { exit, stderr } = await cli(['broker', flag, '0']);
  expect([exit, ...stderr.trim().split('\n').slice(1)]).toEqual([2, expect.stringContaining(remedy)]);
});

async function explained(error: Error): Promise<string> {
  const stderr = new PassThrough();
  await explain({ env: {}, stderr } as unknown as Context, error, null);
  return text(stderr.end());
}

test('silence of another machine is explained by a replica that waits, not by a missing local cluster', async () => {
  const told = await explained(new NoBrokerError(['ws://a1.example:7460']));
  expect(told).toContain('when all its replicas have started. http://a1.example:7462/readyz?verbose');
  expect(told).not.toContain('dev');
});

test('a missing login is explained with variables and contexts', async () => {
  const refusal = new Denials('ws://a:1', false);
  refusal.ended(new LedgerError('AUTHENTICATION_FAILED'), 0, 0);
  const told = await explained(refusal.error as Error);
  expect(told).toMatch(/LEDGERMQ_USER.*context set/);
  expect(told).not.toContain('credentials');
});
