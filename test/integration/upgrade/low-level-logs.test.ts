/**
 * Logs that a release's leader wrote below its newest feature level, some of them across a raise. Later leaders write
 * no such entries, but new replicas, standbys and restores still apply them.
 */
import { readFileSync } from 'node:fs';
import { gunzipSync } from 'node:zlib';
import { describe, expect, test } from 'vitest';
import { BrokerStateMachine } from '../../../src/broker/state/state-machine.ts';
import type { EntryType } from '../../../src/replica/types.ts';
import { MemoryIds, MemoryQueues } from '../../tools/support/fake-stores.ts';
import { pinnedPath } from './pinned-files.ts';

/** Bytes are in base64. The digest is that of the release after the entry. */
type PinnedEntry = [
  term: number,
  type: EntryType,
  position: number,
  logTimeMs: number,
  topicId: number,
  queueId: number,
  body: string,
  digest: number,
];

interface PinnedLog {
  /** Of the test that wrote it. */
  readonly title: string;
  readonly brokerName: string;
  readonly segmentBytes: number;
  readonly entries: readonly PinnedEntry[];
  /** The state of the release after the last entry. */
  readonly snapshot: string;
}

const logsIn = (file: string): PinnedLog[] => JSON.parse(gunzipSync(readFileSync(pinnedPath(file))).toString());

/** @param restarts whether each entry is applied by a new state machine, which has restored the former one's snapshot */
function replay({ brokerName, segmentBytes, entries }: PinnedLog, restarts: boolean): BrokerStateMachine {
  const options = { brokerName, queues: new MemoryQueues(), ids: new MemoryIds() };
  let machine = new BrokerStateMachine(options);
  let lastBase = -1;

  for (const [at, [term, type, position, logTimeMs, topicId, queueId, body, digest]] of entries.entries()) {
    if (restarts) {
      const snapshot = machine.snapshot();
      machine = new BrokerStateMachine(options);
      expect(machine.restore(snapshot)).toBe(true);
    }

    const base = position - (position % segmentBytes);
    if (base !== lastBase) machine.onSegmentStart(base);
    lastBase = base;

    const index = at + 1;
    machine.apply({ index, term, type, position, logTimeMs, topicId, queueId, body: Buffer.from(body, 'base64') });
    expect(machine.digest(), `the digest after entry ${index}`).toBe(digest);
  }
  return machine;
}

describe.each([
  ['0.7.0', 'low-level-logs.json.gz'],
  ['0.8.0', 'level-13-logs.json.gz'],
])('of %s', (_, file) => {
  test.each(logsIn(file))('a log gives the states of the release, also across restarts: $title', (log) => {
    for (const restarts of [false, true])
      expect(Buffer.from(replay(log, restarts).snapshot()).toString('base64')).toBe(log.snapshot);
  });
});
