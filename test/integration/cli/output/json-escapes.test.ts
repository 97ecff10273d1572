import { afterAll, beforeAll, expect, test, vi } from 'vitest';
import { openDashboard } from '../../../../src/cli/commands/open-dashboard.ts';
import { LedgerClient, NonRetryableError } from '../../../../src/index.ts';
import { createLogger } from '../../../../src/metrics/logger.ts';
import { cli } from '../../../tools/support/cli/run.ts';
import { OneBroker } from '../../../tools/support/server/one-broker.ts';

const TEXT = 'a\u001b\u007f\u0085\\\u009b\u061c\u200e\u200f\u2028\u2029\u202a\u202e\u2066\u2069é';

let broker: OneBroker;
beforeAll(async () => {
  broker = await OneBroker.start(() => ({}));
  await using client = new LedgerClient({ endpoints: broker.endpoint, logger: false });
  await client.admin().createTopic('mails', { queues: 1 });
  const mails = client.jobs('mails');
  await mails.work(() => Promise.reject(new NonRetryableError(TEXT)), { onError: () => {} });
  await client.producer().send({ topic: 'mails', body: TEXT });
  await vi.waitFor(
    async () => expect(await client.admin().countJobs('mails', 'mails')).toMatchObject({ deadLetter: 1 }),
    30_000,
  );
  await run(`schedule set digest --topic mails --cron @yearly --body ${TEXT}`);
});
afterAll(() => broker[Symbol.asyncDispose]());

async function run(command: string): Promise<string> {
  const { exit, stdout, stderr } = await cli([...command.split(' '), '--endpoint', broker.endpoint]);
  expect(exit, stderr).toBe(0);
  return stdout;
}

function expectEscaped(json: string): void {
  expect(new Set(json.match(/[^ -~\n]/gu))).toEqual(new Set('é'));
  expect(JSON.stringify(JSON.parse(json))).toContain(JSON.stringify(TEXT));
}

test.each([
  'dlq list mails --json',
  'consume mails --group audit --from first --max 1 --json',
  'message export mails',
  'definitions export',
])('%s escapes what could control a terminal, and keeps the value', async (command) => {
  expectEscaped(await run(command));
});

test("the dashboard's export escapes it", async () => {
  await using stack = new AsyncDisposableStack();
  const { url } = stack.adopt(await openDashboard({ endpoints: [broker.endpoint] }, 0), (dashboard) =>
    dashboard.close(),
  );
  const headers = { authorization: `Bearer ${url.split('#token=')[1]}` };
  expectEscaped(await (await fetch(new URL('ui/api/export?group=mails', url), { headers })).text());
});

test("a broker's log escapes it", () => {
  const lines: string[] = [];
  const destination = { write: (line: string) => void lines.push(line) };
  createLogger({ level: 'info', fields: {}, clock: { wallMs: () => 0 }, destination }).info(
    { client: TEXT },
    'connected',
  );
  expectEscaped(lines.join(''));
});
