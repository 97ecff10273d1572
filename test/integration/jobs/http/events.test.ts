import { expect } from 'vitest';
import { SocketlessHttp } from '../../../tools/support/http-jobs.ts';
import { SPREAD, scenario, waiting } from './scene.ts';

scenario(
  'a request waits for the first event, and passes a result on exactly',
  async ({ http, videos, take, report, nowMs, sleep }) => {
    await videos.register();
    const beganMs = nowMs();
    const { next } = (await http.call('GET videos/events', '', waiting(20))).json;
    const page = http.call(`GET videos/events?cursor=${next}&types=Finished,dead-letter`, '', waiting(20));

    await sleep(7_000);
    const { msgId } = await videos.add('x', { keepResult: true });
    await report((await take())[0], 'finish', '{"id":9007199254740993}');
    const { json, text } = await page;
    expect(json.events).toMatchObject([{ type: 'finished', msgId }]);
    expect(text).toContain('"result":{"id":9007199254740993}');
    expect(nowMs() - beganMs).toBeLessThan(8_000);

    const emptyMs = nowMs();
    expect((await http.call(`GET videos/events?cursor=${json.next}`, '', waiting(5))).json.events).toEqual([]);
    expect(Math.round((nowMs() - emptyMs) / 1_000)).toBe(5);
    expect((await http.call('GET videos/events?sinceMs=-1h')).json.events).toHaveLength(2);
  },
  SPREAD,
);

scenario('a wait takes a place, and ends when its client leaves', async ({ client, videos, nowMs, sleep }) => {
  const http = new SocketlessHttp(client(), 1);
  await videos.register();
  const line = `GET videos/events?cursor=${(await http.call('GET videos/events')).json.next}`;
  const leaving = new AbortController();
  const first = http.call(line, '', { ...waiting(60), signal: leaving.signal });
  await sleep(500);
  expect((await http.call(line, '', waiting(60))).status).toBe(429);

  const leftMs = nowMs();
  leaving.abort();
  await first;
  expect(nowMs() - leftMs).toBeLessThan(100);
  expect((await http.call(line, '', waiting(1))).status).toBe(200);
});

scenario('wrong requests and lost cursors are refused', async ({ admin, http, videos }) => {
  await videos.register();
  const { next } = (await http.call('GET videos/events')).json;
  const statusOf = async (line: string): Promise<number> => (await http.call(line)).status;
  expect(await statusOf('GET videos/events?cursor=x')).toBe(400);
  expect(await statusOf('GET videos/events?types=finished,added')).toBe(400);
  expect(await statusOf('GET videos/events?group=mistyped')).toBe(404);
  expect(await statusOf('GET missing/events')).toBe(404);
  expect(await statusOf('POST videos/events')).toBe(405);

  await admin.deleteTopic('videos');
  await videos.create();
  expect(await statusOf(`GET videos/events?cursor=${next}`)).toBe(410);
});
