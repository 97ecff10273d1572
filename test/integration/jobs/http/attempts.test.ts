import { expect } from 'vitest';
import { formatReceipt, parseReceipt } from '../../../../src/gateway/http-jobs/workers/receipt.ts';
import { scenario, waiting } from './scene.ts';

const EXACT = '{"id":9223372036854775807,"share":1.0}';

scenario(
  'progress and result keep their digits, and the first result stays',
  async ({ videos, http, take, report }) => {
    const added = await videos.add('first', { keepResult: true });
    await videos.add('second', { after: [added] });
    const [first] = await take();
    expect(await report(first, 'renew', EXACT)).toBe(204);
    for (const none of ['', 'null\n']) expect(await report(first, 'renew', none)).toBe(204);
    expect((await http.call(`GET videos/jobs/${added.msgId}`)).text).toContain(`"progress":${EXACT}`);

    await report(first, 'return');
    const { text, json } = await http.call('POST videos/take');
    expect(text).toContain(`"progress":${EXACT}`);
    expect(json.jobs).toMatchObject([{ attempt: 1, body: 'first' }]);
    expect([await report(json.jobs[0], 'finish', EXACT), await report(json.jobs[0], 'finish', 2)]).toEqual([204, 410]);

    for (const options of [{}, waiting(1)])
      expect((await http.call(`GET videos/jobs/${added.msgId}`, '', options)).text).toContain(`"result":${EXACT}`);
    expect((await http.call('POST videos/take')).text).toContain(`"result":${EXACT}`);
  },
);

scenario('after any end, each request gets 410, and other jobs of the take go on', async ({ videos, take, report }) => {
  const ends = ['finish', 'fail?delayMs=1h', 'fail?retry=false', 'return?delayMs=1h'];
  await videos.addMany([...ends, 'removed', 'open'].map((body) => ({ body })));
  const jobs = await take('max=10');
  for (const job of jobs.slice(0, 4)) expect(await report(job, job.body)).toBe(204);
  await videos.remove(jobs[4]?.msgId as string, { force: true });

  for (const job of jobs.slice(0, 5))
    for (const verb of ['renew', ...ends]) expect(await report(job, verb), `${job.body} ${verb}`).toBe(410);
  expect(await videos.counts()).toMatchObject({ inProgress: 1, retrying: 1, deadLetter: 1, waiting: 1 });
  expect(await report(jobs[5], 'finish')).toBe(204);
});

scenario(
  'a busy worker keeps its job and its name through a restart',
  async ({ videos, admin, take, report, sleep, kill, start }) => {
    const workers = async () => (await admin.describeGroup('videos'))[0]?.pop?.consumers;
    await videos.add('long');
    const [job] = await take('worker=gpu-1');
    await sleep(45_000);
    expect(await workers()).toMatchObject([{ consumer: 'gpu-1', isHttp: true, inProgress: 1 }]);

    kill('a');
    void sleep(8_000).then(() => start('a'));
    for (let count = 0; count < 4; count++) {
      expect(await report(job, 'renew')).toBe(204);
      expect((await workers())?.[0]).toMatchObject({
        consumer: 'gpu-1',
        address: '192.0.2.1:1',
        isHttp: true,
        inProgress: 1,
      });
      expect(await take('worker=gpu-2', 50)).toEqual([]);
    }
    expect(await report(job, 'finish')).toBe(204);
  },
);

scenario(
  'one silence makes no dead letter, and a late result counts unless the job was taken',
  async ({ videos, take, report, sleep }) => {
    const added = await videos.add('x', { keepResult: true });
    const [silent] = await take('maxAttempts=1&invisibleMs=2s');
    const [late] = await take('maxAttempts=1&invisibleMs=2s', 5);
    await sleep(10_000);
    expect([await report(silent, 'finish', 1), await report(late, 'finish', 2)]).toEqual([410, 204]);
    expect(await videos.result(added)).toBe(2);
  },
);

scenario(
  "retries follow the group's settings, and a long error keeps both ends",
  async ({ videos, admin, take, report }) => {
    const added = await videos.add('x');
    await report((await take())[0], 'fail', JSON.stringify('sent as "JSON"'));
    expect(await videos.state(added)).toMatchObject({ state: 'retrying', reason: 'sent as "JSON"' });

    await admin.setGroupSettings('videos', { maxAttempts: 3, retryDelaysMs: [30_000] });
    await report((await take('', 2))[0], 'fail');
    expect(await take('', 29)).toEqual([]);
    const [last] = await take('', 2);
    expect(last?.attempt).toBe(3);
    await report(last, 'fail', `Traceback${'😀'.repeat(2_000)}KeyError: 'url'\n`);
    expect(await videos.state(added)).toMatchObject({
      state: 'deadLetter',
      reason: expect.stringMatching(/^Traceback.* … .*KeyError: 'url'$/),
    });
  },
);

scenario('a refused request leaves the attempt open', async ({ videos, take, report }) => {
  const added = await videos.addMany([true, 'state' as const, false].map((keepResult) => ({ body: 'x', keepResult })));
  const [job, ...withoutValue] = await take('max=3');
  expect(await report(job, 'finish', 'NaN')).toBe(400);
  expect(await report(job, 'finish', Buffer.from('"müller"', 'latin1'))).toBe(415);
  expect(await report(job, 'finish', ['x'.repeat(65_536)])).toBe(413);
  expect(await report(job, 'renew', ['x'.repeat(4_096)])).toBe(413);
  expect(await report(job, 'fail?delayMs=41d')).toBe(400);
  expect(await report(job, 'finish')).toBe(204);

  for (const each of withoutValue) expect(await report(each, 'finish', 'no JSON')).toBe(204);
  for (const each of added.slice(0, 2)) expect(await videos.result(each)).toBeUndefined();
});

scenario('a damaged receipt gets 400, and one whose job cannot exist 410', async ({ videos, admin, http, take }) => {
  await videos.add('x');
  const receipt = (await take())[0]?.receipt as string;
  const finish = async (text: string, queue = 'videos') =>
    (await http.call(`POST ${queue}/attempts/${text}/finish`)).status;
  const forged = (fields: object) => formatReceipt({ ...parseReceipt(receipt, 'videos'), ...fields });
  for (const [at, letter] of [...receipt].entries()) {
    expect(await finish(receipt.slice(0, at))).toBe(400);
    expect(await finish([...receipt].with(at, letter === 'A' ? 'B' : 'A').join(''))).toBe(400);
  }
  for (const fields of [{ offset: -1 }, { msgId: 'x' }, { group: '' }, { worker: 7 }])
    expect(await finish(forged(fields))).toBe(400);
  expect(await finish(receipt, 'mails')).toBe(400);
  for (const fields of [{ offset: 2 ** 52 }, { queueId: 9 }, { brokerName: 'gone' }])
    expect(await finish(forged(fields))).toBe(410);
  expect(await videos.counts()).toMatchObject({ inProgress: 1 });

  await admin.deleteTopic('videos');
  expect(await finish(receipt)).toBe(410);
});

scenario('an outage does not end an attempt', async ({ videos, take, report, kill, start }) => {
  await videos.add('x');
  const [job] = await take();
  kill('a');
  expect(await report(job, 'finish')).toBe(503);
  start('a');
  expect(await report(job, 'finish')).toBe(204);
});
