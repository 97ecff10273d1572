import { readFileSync } from 'node:fs';
import { type IncomingHttpHeaders, request } from 'node:http';
import { connect } from 'node:net';
import { join } from 'node:path';
import { expect, onTestFinished } from 'vitest';
import { parse } from 'yaml';
import { z } from 'zod';

export const API = parse(readFileSync(join(import.meta.dirname, '../../../../docs/reference/openapi.yaml'), 'utf8'));

export const resolved = (node: { $ref?: string }) =>
  node.$ref === undefined ? node : node.$ref.split('/').reduce((at, name) => (name === '#' ? at : at[name]), API);

/** A schema without references, whose objects allow no further field. */
function strict(node: object): z.core.JSONSchema.JSONSchema {
  const { allOf, ...own } = resolved(node);
  const schema =
    allOf === undefined
      ? own
      : { ...resolved(allOf[0]), required: [...resolved(allOf[0]).required, ...allOf[1].required] };
  if (schema.anyOf !== undefined) return { anyOf: schema.anyOf.map(strict) };
  if (schema.items !== undefined) return { ...schema, items: strict(schema.items) };
  if (schema.properties === undefined) return schema;
  const properties = Object.entries<object>(schema.properties).map(([name, each]) => [name, strict(each)]);
  return { ...schema, properties: Object.fromEntries(properties), additionalProperties: false };
}

function describedAnswer(method: string, path: string, status: number) {
  if (status >= 400) return API.components.responses.Problem;
  const matches = (template: string) =>
    new RegExp(`^${template.replace(/\{\w+\}/g, '[^/]+')}(\\?|$)`).test(`/v1/queues/${path}`);
  return resolved(API.paths[Object.keys(API.paths).find(matches) as string][method.toLowerCase()].responses[status]);
}

interface Options {
  readonly body?: string | Uint8Array;
  readonly headers?: Record<string, string>;
  readonly auth?: string;
}

/** Makes a request, and checks its answer against the OpenAPI file. @param line such as `POST mails/jobs?tag=a` */
export async function call(port: number, line: string, { body, headers = {}, auth }: Options = {}) {
  const [method = '', path = ''] = line.split(' ');
  const answer = await new Promise<{ status: number; headers: IncomingHttpHeaders; text: string }>(
    (resolve, reject) => {
      const options = { host: '127.0.0.1', port, method, path: `/v1/queues/${path}`, headers, auth, agent: false };
      request(options, async (response) => {
        const text = Buffer.concat(await response.toArray()).toString();
        resolve({ status: response.statusCode as number, headers: response.headers, text });
      })
        .on('error', reject)
        .end(body ?? (method === 'POST' ? '{}' : undefined));
    },
  );
  const json = answer.text === '' ? undefined : JSON.parse(answer.text);
  const described = describedAnswer(method, path, answer.status);
  const { 'LedgerMQ-Warning': warning, ...always } = described.headers ?? {};
  for (const name of Object.keys(always)) expect(answer.headers).toHaveProperty(name.toLowerCase());
  if (warning === undefined) expect(answer.headers).not.toHaveProperty('ledgermq-warning');
  if (json === undefined) expect(described.content).toBeUndefined();
  else z.fromJSONSchema(strict(described.content[answer.headers['content-type'] as string].schema)).parse(json);
  expect(answer.headers['x-content-type-options']).toBe('nosniff');
  expect(Object.keys(answer.headers).filter((name) => name.startsWith('access-control'))).toEqual([]);
  return { ...answer, json };
}

/** Sends the head of a POST, and leaves its body to the test. */
export function beginUpload(port: number, path: string, ...headers: string[]) {
  const socket = connect(port, '127.0.0.1').on('error', () => {});
  onTestFinished(() => void socket.destroy());
  socket.write([`POST /v1/queues/${path} HTTP/1.1`, 'host: localhost', ...headers, '', ''].join('\r\n'));
  const answer = new Promise<string>((resolve) => socket.once('data', (chunk) => resolve(String(chunk))));
  return { socket, answer };
}
