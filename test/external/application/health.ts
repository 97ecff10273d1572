import assert from 'node:assert/strict';
import type { Production } from './production.ts';
import type { Stage } from './stage.ts';

const DESERTED = 'deserted';

/** Makes a queue with a job and no worker. */
export async function desertQueue(production: Production): Promise<void> {
  for (const args of [
    ['topic', 'create', DESERTED, '--workers'],
    ['send', DESERTED, '--body', 'x'],
  ]) {
    const { exit, stderr } = await production.cli(...args);
    assert.equal(exit, 0, stderr);
  }
}

/** Call it when all other queues are empty. Their leaders may need some readings to see that. */
export async function onlyDesertedQueueIsInTrouble(production: Production, stage: Stage): Promise<void> {
  let found = '';
  const isJudged = async (): Promise<boolean> => {
    const { stdout } = await production.cli('cluster', 'check', '--json');
    const behind: { group: string; trouble?: { kind: string } }[] = JSON.parse(stdout || '{}').groupsBehind ?? [];
    found = behind.map(({ group, trouble }) => `${group} ${trouble?.kind}`).join(', ');
    return found === `${DESERTED} noWorker`;
  };
  await stage.until(() => `one queue in trouble, not: ${found}`, isJudged, 2_000);
}
