/** The routes for jobs. */

import { STATES_WITH_LISTS } from '../../../../src/client/admin/listed-texts.ts';
import { QUERIES } from '../../../../src/gateway/http-jobs/request-options.ts';
import { formatReceipt } from '../../../../src/gateway/http-jobs/workers/receipt.ts';
import { JOURNAL_EVENTS } from '../../../../src/protocol/operations/job-events.ts';
import { PASSWORD } from '../company.ts';
import { type Channel, changes, consumes, reads } from '../sweep.ts';
import type { Target } from '../targets.ts';

interface Request {
  /** Default: POST. */
  readonly method?: string;
  readonly path: string;
  readonly body?: string | null;
}

const pathOf = ({ topic, group }: Target, end: string, query = ''): string =>
  `${encodeURIComponent(topic)}/${end}?group=${encodeURIComponent(group)}${query}`;

const jobForms = (method: string, query = '') => [
  (t: Target): Request => ({ method, path: pathOf(t, `jobs/${t.id}`, query) }),
  (t: Target): Request => ({ method, path: pathOf(t, 'jobs', `&dedupKey=${t.key}${query}`) }),
];

/** A receipt has no signature, so any client can make one. */
const attempt =
  (verb: string) =>
  (t: Target): Request => {
    const delivery = { topic: t.topic, group: t.group, brokerName: t.brokerName, queueId: 0, checkpoint: t.checkpoint };
    const job = {
      offset: t.sentOffset,
      msgId: t.id,
      keeps: 'nothing',
      invisibleMs: 60_000,
      retryMs: null,
      worker: 'worker',
    } as const;
    return { path: `${encodeURIComponent(t.topic)}/attempts/${formatReceipt({ ...delivery, ...job })}/${verb}` };
  };

export const http: Channel = {
  requestNames: Object.keys(QUERIES),
  probes: {
    GET: reads(...jobForms('GET')),
    history: reads((t) => ({ method: 'GET', path: pathOf(t, `jobs/${t.id}/history`) })),
    list: reads(
      ...STATES_WITH_LISTS.map((state) => (t: Target) => ({
        method: 'GET',
        path: pathOf(t, 'jobs', `&state=${state}`),
      })),
    ),
    times: reads((t) => ({ method: 'GET', path: pathOf(t, 'times') })),
    events: reads((t) => ({
      method: 'GET',
      path: pathOf(t, 'events', `&sinceMs=-10m&types=${JOURNAL_EVENTS.join()}`),
    })),
    take: consumes((t) => ({ path: pathOf(t, 'take', '&max=100') })),
    POST: changes((t) => ({ path: pathOf(t, 'jobs'), body: '{}' })),
    bulk: changes((t) => ({ path: pathOf(t, 'bulk'), body: '{"jobs":[{"body":1}]}' })),
    remove: changes((t) => ({ path: pathOf(t, 'remove', '&all&force') })),
    DELETE: changes(...jobForms('DELETE', '&force=true')),
    run: changes((t) => ({ path: pathOf(t, `jobs/${t.id}/run`) })),
    rerun: changes((t) => ({ path: pathOf(t, `jobs/${t.id}/rerun`) })),
    renew: changes(attempt('renew')),
    log: changes((t) => ({ ...attempt('log')(t), body: 'a line' })),
    finish: changes(attempt('finish'), attempt('finish?take=100')),
    fail: changes(attempt('fail')),
    return: changes(attempt('return')),
  },
  revealing: ['GET', 'history', 'events', 'list', 'times', 'take'],

  async connect(company, user) {
    const headers = { authorization: `Basic ${btoa(`${user}:${PASSWORD}`)}`, 'content-type': 'application/json' };
    const ask = async (name: string, { method = 'POST', path, body = null }: Request): Promise<string> => {
      const answer = await fetch(`http://127.0.0.1:${company.port}/v1/queues/${path}`, {
        method,
        headers: { ...headers, ...(name === 'take' && { prefer: 'wait=1' }) },
        body,
      });
      return (await answer.text()) + JSON.stringify([...answer.headers]);
    };
    return { ask, close: async () => '' };
  },
};
