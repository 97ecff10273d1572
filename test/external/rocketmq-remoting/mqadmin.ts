import { mkdtempDisposableSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { until } from '../../integration/e2e/test-cluster.ts';
import type { Access, RemotingDriver } from './commands.ts';
import type { Client } from './scenarios.ts';
import { bodies, consume, numbers, send, sorted, untilAll, WAIT_MS } from './stage.ts';

/** @returns what the tool prints, including its errors */
export async function mqadmin(driver: RemotingDriver, access: Access, line: string): Promise<string> {
  const [result] = await driver.ask({ do: 'mqadmin', client: 'mqadmin', ...access, args: line.split(' ') });
  return result?.output ?? '';
}

/** Runs a command that must succeed. The tool has no exit code. */
async function run({ driver, stage }: Client, line: string): Promise<string> {
  const output = await mqadmin(driver, stage.there.access, line);
  expect(output).not.toMatch(/Exception|\tat /);
  return output;
}

export function describeMqadmin(clientOf: () => Client): void {
  test.concurrent('mqadmin lists the cluster, and creates, changes and deletes a topic', async () => {
    const client = clientOf();
    const { admin, there } = client.stage;
    expect(await run(client, 'clusterList')).toMatch(/local +a +0 +127\S+ +LedgerMQ.*\nlocal +b /);
    await run(client, 'updateTopic -c local -t managed -r 3 -w 3 -o true -a +message.type=FIFO,+queue.type=BatchCQ');
    await run(client, 'updateTopic -c local -t managed -r 4 -w 4 -p 4');
    const described = { perm: 4, messageType: 'fifo', queues: { length: 4 } };
    expect(await admin.topics(['managed'])).toMatchObject([described, described]);
    expect(await mqadmin(client.driver, there.access, 'updateTopic -c local -t managed -r 8 -w 4')).toContain(
      'give -r and -w one value',
    );
    expect(await run(client, 'topicList')).toMatch(/^managed$/m);
    expect(await run(client, 'topicRoute -t managed')).toContain('"readQueueNums":4');
    expect((await run(client, 'topicStatus -t managed')).match(/^[ab] +\d +0 +0/gm)).toHaveLength(8);
    await run(client, 'deleteTopic -c local -t managed');
    expect(await admin.topics(['managed'])).toEqual([]);
    expect(await mqadmin(client.driver, there.access, 'getNamesrvConfig')).toContain('not supported');
  });

  test.concurrent('mqadmin changes, shows, resets and deletes a consumer group', async () => {
    const client = clientOf();
    const { stage, driver, language } = client;
    const topic = await stage.topic('watched');
    await run(
      client,
      'updateSubGroup -c local -g watchers -r 3 -s false -p {"type":"EXPONENTIAL","exponentialRetryPolicy":{"initial":1000,"max":3000}}',
    );
    const settings = { maxAttempts: 4, retryDelaysMs: [1_000, 2_000, 3_000] };
    expect((await stage.admin.groupControls('watchers')).groups).toMatchObject([
      { settings, pause: {}, isUneven: false },
    ]);
    await run(client, 'updateSubGroup -c local -g watchers');
    expect((await stage.admin.groupControls('watchers')).groups).toEqual([]);

    await send(
      driver,
      language,
      'sync',
      numbers(8).map((body) => ({ topic, body })),
    );
    const received = await consume(driver, 'watcher', { ...stage.here.access, topic, group: 'watchers' });
    await untilAll(received, numbers(8));
    await until('the offsets are committed', async () => (await stage.admin.lag('watchers')) === 0, WAIT_MS);
    expect(await run(client, 'consumerConnection -g watchers')).toMatch(/@watcher .*watched/s);
    await run(client, 'resetOffsetByTime -g watchers -t watched -s 0');
    await until('the running consumer gets the messages again', () => received.length >= 16, WAIT_MS);
    expect(sorted(bodies(received))).toEqual(sorted([...numbers(8), ...numbers(8)]));
    await driver.ask({ do: 'stop', client: 'watcher' });

    await run(client, 'resetOffsetByTime -g watchers -t watched -s 0');
    expect(await run(client, 'consumerProgress -g watchers')).toMatch(/Diff Total: 8\b/);
    await run(client, 'deleteSubGroup -c local -g watchers');
    await expect(stage.admin.describeGroup('watchers')).rejects.toMatchObject({ code: 'GROUP_NOT_FOUND' });
  });

  test.concurrent('mqadmin exports topics and groups, and imports them', async () => {
    const client = clientOf();
    const { admin } = client.stage;
    using folder = mkdtempDisposableSync(join(tmpdir(), 'ledgermq-export-'));
    await admin.createTopic('exported', { queues: 2, messageType: 'fifo' });
    await admin.setGroupSettings('exported', { maxAttempts: 4 });
    await run(client, `exportMetadata -c local -f ${folder.path}`);
    const { topicConfigTable, subscriptionGroupTable } = JSON.parse(
      readFileSync(join(folder.path, 'metadata.json'), 'utf8'),
    );
    const list = join(folder.path, 'list.json');
    writeFileSync(list, JSON.stringify([{ ...topicConfigTable.exported, topicName: 'imported' }]));
    await run(client, `updateTopicList -c local -f ${list}`);
    writeFileSync(list, JSON.stringify([{ ...subscriptionGroupTable.exported, groupName: 'imported' }]));
    await run(client, `updateSubGroupList -c local -f ${list}`);
    // The export adds up the queues of all broker groups.
    const described = { messageType: 'fifo', queues: { length: 4 } };
    expect(await admin.topics(['imported'])).toMatchObject([described, described]);
    expect((await admin.groupControls('imported')).groups).toMatchObject([
      { settings: { maxAttempts: 4 }, isUneven: false },
    ]);
  });

  test.concurrent('mqadmin finds the messages of both broker groups by their ids and keys', async () => {
    const client = clientOf();
    const topic = await client.stage.topic('searched', 1);
    const sent = await send(
      client.driver,
      client.language,
      'sync',
      numbers(2).map((body) => ({ topic, body, keys: ['order-1'] })),
    );
    const byKey = await run(client, 'queryMsgByKey -t searched -k order-1');
    for (const [at, { messageId, offsetMessageId }] of sent.entries()) {
      expect(byKey).toContain(messageId);
      for (const line of [
        `queryMsgById -t searched -i ${offsetMessageId}`,
        `queryMsgByUniqueKey -t searched -i ${messageId}`,
      ]) {
        const [, file = ''] = /Message Body Path: +(\S+)/.exec(await run(client, line)) ?? [];
        expect(readFileSync(file, 'utf8')).toBe(String(at));
        rmSync(file);
      }
    }
  });
}
