import { expect } from 'vitest';
import { Op } from '../../../../src/protocol/operations.ts';
import { scenario } from './scene.ts';

const FRAMES = Array.from({ length: 200 }, (_, line) => `  File "encode.py", line ${line}`);
const traceback = (frames: number): string => ['Traceback:', ...FRAMES.slice(0, frames), 'KeyError: size'].join('\n');

scenario('a history has the name, the lines and the traceback of a worker', async ({ videos, http, take, report }) => {
  const { msgId } = await videos.add('a.mp4');
  const [first] = await take('worker=encoder-1');
  expect(await report(first, 'log', 'opened\nscaled\n')).toBe(204);
  expect(await report(first, 'fail?delayMs=0', traceback(40))).toBe(204);
  const [second] = await take('worker=encoder-2', 5);
  expect(await report(second, 'fail?retry=false', traceback(200))).toBe(204);

  const { status, json } = await http.call(`GET videos/jobs/${msgId}/history`);
  expect([status, json]).toEqual([200, await videos.history(msgId)]);
  expect(json.events).toMatchObject([
    { type: 'added' },
    { type: 'started', consumer: 'encoder-1' },
    { type: 'log', text: 'opened' },
    { type: 'log', text: 'scaled' },
    { type: 'failed', consumer: 'encoder-1', reason: expect.stringMatching(/KeyError: size$/), stack: traceback(40) },
    { type: 'started', consumer: 'encoder-2' },
    { type: 'deadLetter', stack: expect.stringMatching(/^Traceback:.* … .*line 199\nKeyError: size$/s) },
  ]);
  // The stack of a dead letter shares 4 KiB with its worker and its reason.
  expect(json.events.at(-1).stack.length).toSatisfy((length: number) => length > 3_500 && length < 4_096);
});

scenario('wrong requests for lines and histories are refused', async ({ videos, http, take, report }) => {
  const { msgId } = await videos.add('a.mp4');
  const [job] = await take();
  expect([await report(job, 'log'), await report(job, 'log', 'line\n'.repeat(5_000))]).toEqual([400, 413]);
  expect([await report(job, 'finish'), await report(job, 'log', 'late')]).toEqual([204, 410]);

  const statusOf = async (request: string): Promise<number> => (await http.call(request)).status;
  expect(await statusOf(`GET videos/jobs/${'0'.repeat(32)}/history`)).toBe(404);
  expect(await statusOf('GET videos/jobs/7/history')).toBe(400);
  expect(await statusOf(`POST videos/jobs/${msgId}/history`)).toBe(405);
});

scenario('the diagnosis names the worker whose job has failed', async ({ videos, take, report, sleep }) => {
  await videos.add('a.mp4');
  await report((await take('worker=encoder-1'))[0], 'fail', 'KeyError');
  await sleep(100);

  const { body } = await videos.core.askLeader('a', Op.diagnose, {});
  expect(body.handlerErrors).toMatchObject([{ client: 'encoder-1', reason: 'KeyError' }]);
});
