import assert from 'node:assert/strict';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import type { IncomingMessage } from 'node:http';
import { request } from 'node:https';
import { text } from 'node:stream/consumers';
import type { Feature } from '../../application/feature.ts';
import { SHARED } from '../../application/queues.ts';
import type { RealSetup } from './setup.ts';

/** nginx answers 502 if the broker dies during the request. */
const MAY_BE_REPEATED = [429, 502, 503, 504];

/** @returns the id of the job; null if the request must be repeated */
async function post(setup: RealSetup, path: string, key: string, body: unknown): Promise<string | null> {
  const auth = `webhook:${readFileSync(setup.path('webhook.password'), 'utf8')}`;
  const options = {
    method: 'POST',
    auth,
    ca: readFileSync(setup.path('ca.crt')),
    headers: { 'idempotency-key': key },
    agent: false,
  };
  const sent = request(`${setup.endpoint.replace(/^wss/, 'https')}/v1/queues/${path}`, options).end(
    JSON.stringify(body),
  );
  const [response] = (await once(sent, 'response')) as [IncomingMessage];
  const answer = await text(response);
  if (MAY_BE_REPEATED.includes(response.statusCode as number)) return null;
  assert.ok(response.statusCode === 201 || response.statusCode === 200, answer);
  return JSON.parse(answer).msgId;
}

export const http: Feature = {
  name: 'http',
  promise: 'a user who may only send adds a job over HTTP, once for each key',
  queues: SHARED,
  async round(stage) {
    const { job, message } = stage.prepare({});
    const query = new URLSearchParams({
      tag: stage.tag,
      orderingKey: message.orderingKey as string,
      dedupWindowMs: '1h',
    });
    const ids: string[] = [];
    await stage.application.until(
      () => `two answers for ${job.id}`,
      async () => {
        const msgId = await post(
          stage.application.setup as RealSetup,
          `${stage.queue.name}/jobs?${query}`,
          job.id,
          message.body,
        );
        return msgId !== null && ids.push(msgId) === 2;
      },
      500,
    );
    assert.equal(ids[0], ids[1]);
    await stage.untilRun('finished', Object.assign(job, { msgId: ids[0] }));
  },
};
