import { mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { compile } from './compile.ts';
import { ROOT } from './ten-lines.ts';

const GUIDE = join(ROOT, 'docs', 'guide');

/** What a later snippet of a page may assume of the reader's application. The page's first program takes precedence. */
const APPLICATION = `
import type * as mq from 'ledgermq';

declare global {
  const handler: mq.Handler, OnSchedule: typeof import('ledgermq/nestjs').OnSchedule;
  const endpoints: string, body: string;
  const pool: import('pg').Pool, redis: import('ioredis').Redis;
  const db: {
    insert(...given: unknown[]): Promise<void>;
    balances(ids: string[]): Promise<{ id: string; cents: number }[]>;
    transaction<R>(work: (tx: OrmTransaction) => Promise<R>): Promise<R>;
  };
  const orders: object, bookings: object, marks: mq.PostgresMarks<import('pg').PoolClient>;
  const store: mq.PostgresOutcomes<import('pg').PoolClient>;
  interface OrmTransaction {
    execute(statement: string): Promise<unknown>;
    insert(table: object): { values(row: object): Promise<unknown> & { returning(): Promise<[{ id: number }]> } };
  }
  const histogram: import('prom-client').Histogram;
  const cache: { load(queues: readonly object[]): Promise<void>; drop(queues: readonly object[]): void };
  function loadCursor(): Promise<string | null>;
  function saveInOneTransaction(events: readonly mq.JobEvent[], cursor: string): Promise<void>;
  function alert(text: string): void;
  function reload(text: string): void;
  function sendMail(text: string): Promise<void>;
  function saveDocument(msgId: string): Promise<void>;
  function hasDocument(msgId: string): Promise<boolean>;
}`;

/** A snippet may be a consumer's option or a decorated method. */
function statementsOf(snippet: string): string {
  if (/^\w+: /.test(snippet)) return `({ ${snippet} }) satisfies Partial<import('ledgermq').ConsumerOptions>;`;
  return snippet.startsWith('@') ? `class Service { ${snippet} }` : snippet;
}

/** A later snippet continues the first program in a block, so that it may declare the same names. */
function continuing(first: string, snippet: string): string {
  const typeImports = /^import (type |\w+ from).*$/gm;
  const block = snippet
    .replace(typeImports, '')
    .replace(/^import (\{.*\}) from ('.*');/gm, 'const $1 = await import($2);');
  return [...(snippet.match(typeImports) ?? []), first, '{', statementsOf(block), '}'].join('\n');
}

/** Compiles each TypeScript snippet of the guide. @param dir a new directory, from which `ledgermq` can be imported */
export function compileGuide(dir: string): { readonly snippets: number; readonly errors: readonly string[] } {
  mkdirSync(dir);
  const written = (name: string, text: string): string => {
    writeFileSync(join(dir, name), text);
    return join(dir, name);
  };
  const programs: string[] = [];
  const fragments: string[] = [];
  for (const page of readdirSync(GUIDE)) {
    const blocks = readFileSync(join(GUIDE, page), 'utf8').matchAll(/^ *```ts\n([\s\S]*?)^ *```/gm);
    const [first, ...later] = Array.from(blocks, ([, snippet]) => snippet as string);
    if (first === undefined) continue;
    programs.push(written(`${page}.ts`, first));
    fragments.push(...later.map((snippet, at) => written(`${page}.${at + 2}.ts`, continuing(first, snippet))));
  }
  const errors = [...compile(programs), ...compile([written('application.ts', APPLICATION), ...fragments])];
  return {
    snippets: programs.length + fragments.length,
    errors: errors.map(
      ({ file, line, text }) =>
        `${file.slice(dir.length + 1)}: ${readFileSync(file, 'utf8').split('\n')[line - 1]}\n${text}`,
    ),
  };
}
