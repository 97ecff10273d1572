import { globSync, readFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { expect, test } from 'vitest';

const ROOT = resolve(import.meta.dirname, '../..');

const NOUNS = `acknowledgements attempts batches blocks brokers buckets clients connections consumers cores definitions
  duplicates entries errors files gaps groups jobs keys letters lines members messages objects offsets places priorities
  problems producers queues records replicas requests results retries rows schedules segments sends settings snapshots
  timers times topics transactions users voters workers`.split(/\s+/);

/** A value, but no constant such as a limit. */
const VALUE = String.raw`\$\{(?![A-Z_]+\})(?:[^{}]|\{[^{}]*\})*\}`;
/** After one of these words, the value is no number of the noun: "orders has queues". */
const ADJECTIVE = '(?!(?:and|can|for|has|in|its|no|of|the|with) )[a-z]+ ';
/** "1 messages/s" has a unit, and "blocks the queue" a verb. */
const FIXED_PLURAL = new RegExp(String.raw`${VALUE} (?:${ADJECTIVE}){0,2}(?:${NOUNS.join('|')})\b(?!/s| the )`);

test('the dashboard and the commands write a number with its noun by counted(), so that none says "1 queues"', () => {
  const found = globSync('src/{cli,dashboard}/**/*.ts', { cwd: ROOT }).flatMap((path) =>
    readFileSync(join(ROOT, path), 'utf8')
      .split('\n')
      .flatMap((line, at) => (FIXED_PLURAL.test(line) ? `${path}:${at + 1} ${line.trim()}` : [])),
  );
  expect(found).toEqual([]);
});
