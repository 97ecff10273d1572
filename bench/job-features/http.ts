/** Calls the leader's routes for jobs with Node's own HTTP client. */
import assert from 'node:assert/strict';
import { Agent, type IncomingMessage, request } from 'node:http';
import { text } from 'node:stream/consumers';
import type { JobQueue } from '../../src/index.ts';
import type { Ours } from './ours.ts';

const agent = new Agent({ keepAlive: true });

/** @returns the body of the answer @throws unless the request has succeeded */
export async function call(
  method: string,
  url: string,
  body = '',
  headers: Readonly<Record<string, string>> = {},
): Promise<string> {
  const response = await new Promise<IncomingMessage>((resolve, reject) =>
    request(url, { method, agent, headers }, resolve).on('error', reject).end(body),
  );
  const answer = await text(response);
  assert((response.statusCode ?? 0) < 300, `${url}: ${response.statusCode} ${answer}`);
  return answer;
}

export const getJson = async <T>(url: string): Promise<T> => JSON.parse(await call('GET', url)) as T;

export async function urlOf(ours: Ours, { name }: JobQueue): Promise<string> {
  return `${(await ours.leader()).endpoint.replace('ws', 'http')}/v1/queues/${name}`;
}
