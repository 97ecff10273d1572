import { afterEach, describe, expect, test } from 'vitest';
import type { ErrorCode } from '../../../../src/protocol/errors.ts';
import type { VerifyChainResponse } from '../../../../src/protocol/operations/replicas.ts';
import type { TopicDescription } from '../../../../src/protocol/operations/topics.ts';
import { Op } from '../../../../src/protocol/operations.ts';
import { type FakeBrokers, fakeBrokers, raftStatus, type Script } from '../../../tools/support/cli/fake-brokers.ts';
import { cli, type Ran } from '../../../tools/support/cli/run.ts';

const TOPIC: TopicDescription = {
  topic: 'orders',
  topicId: 3,
  version: 1,
  perm: 6,
  messageType: 'normal',
  placement: [{ brokerName: 'a', queues: 2 }],
  replication: 2,
  queues: [
    { queueId: 0, minOffset: 0, maxOffset: 10 },
    { queueId: 1, minOffset: 5, maxOffset: 12 },
  ],
};
const GROUP = {
  group: 'billing',
  epoch: 2,
  members: [{ member: 'm@1', address: '127.0.0.1:9', topics: ['orders'] }],
  queues: [
    { topic: 'orders', queueId: 0, owner: 'm@1', committedOffset: 4, maxOffset: 10, lag: 6 },
    { topic: 'other', queueId: 0, owner: 'm@1', committedOffset: -1, maxOffset: 3, lag: 3 },
  ],
};
const HALF = {
  transaction: 4_096,
  messageId: 'A'.repeat(32),
  producerGroup: 'shop',
  topic: 'orders',
  queueId: 0,
  storedMs: 1,
  nextCheckMs: 20,
  checks: 0,
};

describe('administration', () => {
  let brokers: FakeBrokers | null = null;
  afterEach(() => brokers?.close());

  /** Runs a command against scripted replicas; the seed is the first one, which does not lead. */
  const ask = async (script: Script, args: readonly string[], leader = 2): Promise<Ran> => {
    brokers = await fakeBrokers(script, leader);
    return cli([...args, '--endpoint', brokers.endpoints[0] as string]);
  };
  const answering =
    (op: number, body: unknown): Script =>
    (_replica, request) =>
      request.op === op ? body : undefined;
  const json = (ran: Ran): unknown => {
    expect(ran.stderr).toBe('');
    expect(ran.exit).toBe(0);
    expect(ran.stdout.endsWith('\n')).toBe(true);
    return JSON.parse(ran.stdout);
  };

  test('command line: cluster status shows leader, terms, commit and lag of each replica', async () => {
    const script: Script = (replicaId, request) =>
      request.op === Op.raftStatus && replicaId === 3
        ? raftStatus(3, 2, { durableIndex: 90, appliedIndex: 80, commitIndex: 80 })
        : undefined;
    const ran = await ask(script, ['cluster', 'status', '--json']);
    expect(json(ran)).toMatchObject({
      clusterId: 'fake',
      groups: [
        {
          brokerName: 'a',
          leader: 2,
          term: 4,
          commitIndex: 100,
          replicas: [
            { replicaId: 1, role: 'follower', lag: 0 },
            { replicaId: 2, role: 'leader', lag: 0 },
            { replicaId: 3, role: 'follower', lag: 10 },
          ],
        },
      ],
    });
  });

  test('cluster status shows the version of each replica', async () => {
    const script: Script = (replicaId, request) =>
      request.op === Op.raftStatus
        ? raftStatus(replicaId, 2, { version: replicaId === 3 ? '0.8.0' : '0.7.0' })
        : undefined;
    const ran = await ask(script, ['cluster', 'status']);
    expect(ran.stdout.match(/\S+$/gm)?.slice(1)).toEqual(['VERSION', '0.7.0', '0.7.0', '0.8.0']);
  });

  test('cluster status without a leader exits 1 and says which group', async () => {
    const ran = await ask(() => undefined, ['cluster', 'status'], 0);
    expect(ran.exit).toBe(1);
    expect(ran.stderr).toContain('without a leader: a');
    expect(ran.stdout).toContain('follower');
  });

  test('cluster status does not call a group leaderless whose replicas it cannot reach', async () => {
    const gone = await fakeBrokers(() => undefined);
    const replicas = gone.endpoints.map((endpoint, at) => ({ replicaId: at + 1, endpoint }));
    const routes = { brokers: [{ brokerName: 'a', term: 4, leader: 2, replicas }], topics: [] };
    brokers = await fakeBrokers(answering(Op.route, routes));
    await gone.close();
    const ran = await cli(['cluster', 'status', '--endpoint', brokers.endpoints[0] as string]);
    expect(ran.exit).toBe(1);
    expect(ran.stderr).toContain('no replica can be reached from here: a');
    expect(ran.stderr).not.toContain('without a leader');
  });

  test('raft status shows a group without a leader, and fails', async () => {
    expect(await ask(() => undefined, ['raft', 'status'], 0)).toMatchObject({
      exit: 1,
      stdout: expect.stringContaining('follower'),
      stderr: expect.stringContaining('no leader of broker group a'),
    });
  });

  test('command line: raft status and transfer', async () => {
    const shown = json(await ask(() => undefined, ['raft', 'status', '--json'])) as { replicas: unknown[] };
    expect(shown.replicas).toHaveLength(3);
    await brokers?.close();
    const ran = await ask(answering(Op.raftTransfer, { target: 3 }), ['raft', 'transfer', '--to', '3', '--json']);
    expect(json(ran)).toMatchObject({ brokerName: 'a', leader: 3 });
    expect(brokers?.asked).toEqual([[2, Op.raftTransfer]]);
  });

  test('command line: topics, as JSON and as a table', async () => {
    const list = answering(Op.topicList, { topics: [TOPIC] });
    const brokerGroups = [{ brokerName: 'a', isClosed: false }];
    expect(json(await ask(list, ['topic', 'list', '--json']))).toEqual({
      topics: [
        {
          topic: 'orders',
          queues: 2,
          messageType: 'normal',
          perm: 'rw',
          replication: 'quorum',
          messages: 17,
          brokerGroups,
        },
      ],
    });
    await brokers?.close();
    const table = await ask(list, ['topic', 'list']);
    expect(table.stdout).toBe(
      'TOPIC   QUEUES  TYPE    PERM  REPLICATION  MESSAGES\norders       2  normal  rw    quorum             17\n',
    );
    await brokers?.close();
    expect((await ask(list, ['topic', 'list', '--wide'])).stdout).toBe(
      'TOPIC   QUEUES  TYPE    PERM  REPLICATION  MESSAGES  BROKER GROUPS\norders       2  normal  rw    quorum             17  a\n',
    );
    await brokers?.close();
    const script: Script = (_replica, request) => {
      if (request.op === Op.topicList) return { topics: [] };
      return request.op === Op.topicPut ? { replication: 2 } : undefined;
    };
    const created = await ask(script, ['topic', 'create', 'orders', '--queues', '2', '--json']);
    expect(json(created)).toMatchObject({
      topic: 'orders',
      queues: 2,
      perm: 'rw',
      groups: [{ brokerName: 'a', error: null }],
    });
  });

  test('the table of groups ends with the lag, unless it is wide', async () => {
    const list = answering(Op.groupList, { groups: [{ group: 'billing', epoch: 2, members: 1, lag: 9 }] });
    expect((await ask(list, ['group', 'list'])).stdout).toBe(
      'GROUP    MEMBERS  EPOCH  LAG\nbilling        1      2    9\n',
    );
    await brokers?.close();
    expect((await ask(list, ['group', 'list', '--wide'])).stdout).toMatch(/LAG {2}JOBS IN\nbilling .* 9 {2}-\n$/);
  });

  test('a refusal of the broker exits 1 with its code', async () => {
    const ran = await ask(answering(Op.topicList, { topics: [] }), ['topic', 'delete', 'nothing']);
    expect(ran).toMatchObject({ exit: 1, stdout: '' });
    expect(ran.stderr).toContain('TOPIC_NOT_FOUND');
    await brokers?.close();
    expect((await ask(answering(Op.topicList, { topics: [] }), ['topic', 'describe', 'nothing'])).exit).toBe(1);
  });

  test('a replica that no longer leads redirects: the command follows', async () => {
    const script: Script = (replicaId, request) => {
      if (request.op !== Op.groupList) return undefined;
      if (replicaId === 3) return { groups: [{ group: 'billing', epoch: 2, members: 1, lag: 9 }] };
      (brokers as FakeBrokers).leader = 3;
      return 'NOT_LEADER';
    };
    expect(json(await ask(script, ['group', 'list', '--json']))).toEqual({
      groups: [{ group: 'billing', epoch: 2, members: 1, lag: 9 }],
    });
    expect(brokers?.asked).toEqual([
      [2, Op.groupList],
      [3, Op.groupList],
    ]);
  });

  test.each<ErrorCode>(['BUSY', 'TOO_MANY', 'DEADLINE_EXCEEDED', 'OUTCOME_UNKNOWN'])(
    'a leader that says %s is asked again, as the client does',
    async (code) => {
      let refusals = 2;
      const groups = { groups: [{ group: 'billing', epoch: 2, members: 1, lag: 9 }] };
      const script: Script = (_replica, { op }) => (op !== Op.groupList ? undefined : refusals-- > 0 ? code : groups);
      expect(json(await ask(script, ['group', 'list', '--json']))).toEqual(groups);
    },
  );

  test.each([
    ['create', [], 1, 1],
    ['delete', [TOPIC], 0, 2],
  ])('after TOO_MANY, only a deletion is retried: topic %s', async (command, topics, exit, attempts) => {
    let puts = 0;
    const script: Script = (_replica, { op }) => {
      if (op === Op.topicList) return { topics };
      if (op === Op.topicPut) return ++puts === 1 ? 'TOO_MANY' : { replication: 2 };
      return undefined;
    };
    const ran = await ask(script, ['topic', command, 'orders']);
    expect({ exit: ran.exit, puts }, ran.stderr).toEqual({ exit, puts: attempts });
    expect(ran.stderr.includes('TOO_MANY')).toBe(exit !== 0);
    expect(ran.stderr.includes('could not be counted')).toBe(command === 'delete');
  });

  test('group describe counts one member in the singular', async () => {
    expect((await ask(answering(Op.groupDescribe, GROUP), ['group', 'describe', 'billing'])).stdout).toContain(
      ', 1 member, ',
    );
  });

  test('topic create says which broker group is down and got no queues', async () => {
    const script: Script = (replicaId, { op }) => {
      if (op === Op.topicList) return { topics: [] };
      if (op === Op.topicPut) return { replication: 2 };
      if (op !== Op.clusterStatus) return undefined;
      const replicas = brokers?.endpoints.map((endpoint, at) => ({ replicaId: at + 1, endpoint }));
      const brokersNow = [
        { brokerName: 'a', term: 4, leader: 2, replicas },
        { brokerName: 'b', term: 3, leader: 0, replicas: [] },
      ];
      return { clusterId: 'fake', brokers: brokersNow, self: raftStatus(replicaId, 2) };
    };
    const ran = await ask(script, ['topic', 'create', 'orders', '--queues', '2', '--json']);
    expect(ran.exit).toBe(1);
    expect(JSON.parse(ran.stdout)).toMatchObject({ groups: [{ brokerName: 'a', error: null }], leftOut: ['b'] });
    expect(ran.stderr).toContain('group b is down and got no queues');
    expect(ran.stderr).toContain('topic update orders --group b --queues 2');
    await brokers?.close();
    expect(await ask(script, ['topic', 'create', 'orders', '--group', 'a'])).toMatchObject({ exit: 0, stderr: '' });
  });

  test('command line: lag of a group, of all topics and of one', async () => {
    const script: Script = (_replica, request) => {
      if (request.op !== Op.groupLag) return undefined;
      const { topic } = request.body;
      const queues = GROUP.queues.filter((queue) => topic === '' || queue.topic === topic);
      return { logTimeMs: 50_000, queues: queues.map((queue) => ({ ...queue, oldestTimeMs: 20_000 + queue.lag })) };
    };
    expect(json(await ask(script, ['group', 'lag', 'billing', '--json']))).toMatchObject({
      group: 'billing',
      lag: 9,
      ageMs: 29_997,
    });
    await brokers?.close();
    expect(json(await ask(script, ['group', 'lag', 'billing', '--topic', 'orders', '--json']))).toMatchObject({
      lag: 6,
      ageMs: 29_994,
    });
    await brokers?.close();
    expect((await ask(answering(Op.groupDescribe, GROUP), ['group', 'describe', 'billing'])).stdout).toContain('lag 9');
  });

  test('topics and groups of the broker groups that answer are shown when another one is down, and the command has failed', async () => {
    const script: Script = (replicaId, { op }) => {
      if (op === Op.topicList) return { topics: [TOPIC] };
      if (op === Op.groupList) return { groups: [{ group: 'billing', epoch: 2, members: 1, lag: 9 }] };
      if (op === Op.groupDescribe) return { ...GROUP, strategy: 'sticky' };
      if (op === Op.delayList)
        return {
          logTimeMs: 9,
          levels: [],
          timers: 2,
          nextDueMs: 20,
          nearTimers: 2,
          cancelledMessages: 0,
          buckets: [],
          bucketCount: 1,
        };
      if (op === Op.transactionList) return { logTimeMs: 9, total: 1, halves: [HALF] };
      if (op !== Op.clusterStatus) return undefined;
      const replicas = brokers?.endpoints.map((endpoint, at) => ({ replicaId: at + 1, endpoint }));
      const groups = ['a', 'b'].map((brokerName) => ({
        brokerName,
        term: 4,
        leader: brokerName === 'a' ? 2 : 0,
        replicas,
      }));
      return { clusterId: 'fake', brokers: groups, self: raftStatus(replicaId, 2) };
    };
    brokers = await fakeBrokers(script);
    const [endpoint = ''] = brokers.endpoints;
    const shown = {
      'topic list': 'topics',
      'topic describe orders': 'queues',
      'group list': 'groups',
      'group describe billing': 'members',
      'delay list': 'groups',
      'transaction list': 'transactions',
    };
    const ran = await Promise.all(
      Object.keys(shown).map((command) => cli([...command.split(' '), '--json', '--endpoint', endpoint])),
    );
    for (const [at, field] of Object.values(shown).entries()) {
      expect(ran[at]).toMatchObject({ exit: 1, stderr: expect.stringContaining('broker group b') });
      const document = JSON.parse(ran[at]?.stdout ?? '');
      expect(document[field].length).toBeGreaterThan(0);
      expect(document.failed).toMatchObject([{ brokerName: 'b', error: 'NO_ROUTE' }]);
    }
  });

  test('the lag of a topic that is not there is no lag of 0: exit code 1', async () => {
    const script: Script = (_replica, { op }) => {
      if (op === Op.groupLag) return { logTimeMs: 50_000, queues: [] };
      return op === Op.topicList ? { topics: [] } : undefined;
    };
    const ran = await ask(script, ['group', 'lag', 'billing', '--topic', 'ordres', '--json']);
    expect(ran).toMatchObject({ exit: 1, stdout: '' });
    expect(ran.stderr).toContain('no topic "ordres"');
  });

  test.each([
    [3, 1, '2 timers in 1 time bucket, the next one due -\nfurther retries that share these timers: 1\nFROM'],
    [2, 1, '2 timers in 1 time bucket, the next one due -\nFROM'],
    [3, 2, '3 timers in 2 time buckets, the next one due -\nFROM'],
  ])('the total of delay list agrees with its rows (%i in %i buckets)', async (timers, bucketCount, text) => {
    const buckets = [{ fromMs: 0, toMs: 1, timers: 2 }];
    const body = {
      logTimeMs: 0,
      levels: [],
      timers,
      nextDueMs: -1,
      nearTimers: 0,
      cancelledMessages: 0,
      buckets,
      bucketCount,
    };
    expect((await ask(answering(Op.delayList, body), ['delay', 'list'])).stdout).toContain(text);
  });

  test('a reset in a broker group without the topic names that group', async () => {
    const reset = ['group', 'reset-offset', 'billing', '--topic', 'orders', '--broker-group', 'a', '--to', 'first'];
    const ran = await ask(answering(Op.topicList, { topics: [] }), reset);
    expect(ran.stderr).toContain('no topic "orders" in broker group "a"');
  });

  test('a queue that is not there is said at once: exit code 1', async () => {
    const ran = await ask(answering(Op.messageGet, 'QUEUE_NOT_FOUND'), [
      'message',
      'get',
      '--topic',
      'orders',
      '--queue',
      '9',
      '--offset',
      '0',
    ]);
    expect(ran).toMatchObject({ exit: 1, stdout: '' });
    expect(brokers?.asked).toEqual([[2, Op.messageGet]]);
  });

  test('command line: what the broker calls malformed was typed: exit code 2', async () => {
    const refusing: Script = (_replica, { op }) =>
      [Op.quotaSet, Op.retentionSet].includes(op as never) ? 'BAD_REQUEST' : undefined;
    for (const args of [
      ['quota', 'set', '--namespace', 'n', '--connections', '3'],
      ['retention', 'set', 'a b', '--hours', '1', '--max-bytes', '1MiB'],
      ['transaction', 'show', 'x'],
      ['transaction', 'commit', 'x'],
      ['message', 'query', '--topic', 'orders', '--key', 'k', '--cursor', 'x'],
    ]) {
      expect(await ask(refusing, args), args.join(' ')).toMatchObject({ exit: 2, stdout: '' });
      await brokers?.close();
    }
  });

  test('command line: reset-offset moves every queue of the topic', async () => {
    const resets: unknown[] = [];
    const script: Script = (_replica, request) => {
      if (request.op === Op.topicList) return { topics: [TOPIC] };
      if (request.op === Op.queueRange) return { minOffset: request.body.queueId, maxOffset: 10, timeOffset: 7 };
      if (request.op !== Op.groupResetOffset) return undefined;
      resets.push([request.body.queueId, request.body.offset]);
      return { previous: 4 };
    };
    const ran = await ask(script, ['group', 'reset-offset', 'billing', '--topic', 'orders', '--to', 'first', '--json']);
    expect(json(ran)).toEqual({
      group: 'billing',
      topic: 'orders',
      queues: [
        { brokerName: 'a', queueId: 0, previous: 4, offset: 0, repeats: 4, skips: 0 },
        { brokerName: 'a', queueId: 1, previous: 4, offset: 1, repeats: 3, skips: 0 },
      ],
      repeats: 7,
      skips: 0,
      dryRun: false,
    });
    expect(resets).toEqual([
      [0, 0],
      [1, 1],
    ]);
  });

  test('command line: reset-offset --dry-run says what would be repeated and skipped, and moves nothing', async () => {
    const script: Script = (_replica, request) => {
      if (request.op === Op.topicList) return { topics: [TOPIC] };
      // Of queue 1 the first messages are not stored any more.
      if (request.op === Op.queueRange) return { minOffset: 6 * request.body.queueId, maxOffset: 10, timeOffset: 7 };
      const lag = { topic: 'orders', owner: '', maxOffset: 10, lag: 6, oldestTimeMs: -1 };
      const queues = [
        { ...lag, queueId: 0, committedOffset: 9 },
        { ...lag, queueId: 1, committedOffset: 4 },
      ];
      if (request.op === Op.groupLag) return { logTimeMs: 0, queues };
      if (request.op === Op.groupMembers) return { members: [] };
      return request.op === Op.groupResetOffset ? 'BUSY' : undefined;
    };
    const ran = await ask(script, [
      'group',
      'reset-offset',
      'billing',
      '--topic',
      'orders',
      '--to',
      '-1h',
      '--dry-run',
    ]);
    expect(ran.exit).toBe(0);
    expect(ran.stdout).toBe(
      [
        'GROUP  QUEUE  BEFORE  THEN  REPEATS  SKIPS',
        'a          0       9     7        2      0',
        'a          1       4     7        0      1',
        '2 messages would be repeated, 1 would be skipped',
        '',
      ].join('\n'),
    );
  });

  test.each([
    [-1, true],
    [4, false],
  ])('command line: reset-offset says when the group had no offsets (before: %i)', async (previous, isSaid) => {
    const script: Script = (_replica, request) => {
      if (request.op === Op.topicList) return { topics: [TOPIC] };
      if (request.op === Op.queueRange) return { minOffset: 0, maxOffset: 10, timeOffset: 7 };
      return request.op === Op.groupResetOffset ? { previous } : undefined;
    };
    const ran = await ask(script, ['group', 'reset-offset', 'biling', '--topic', 'orders', '--to', 'first']);
    expect(ran.exit).toBe(0);
    expect(ran.stderr.includes('consumer group biling had no offsets')).toBe(isSaid);
  });

  const chain = (request: { fromIndex: number; toIndex: number }, hash: number, digest = 7): VerifyChainResponse => ({
    ...request,
    slices:
      request.toIndex < request.fromIndex
        ? []
        : [{ firstIndex: request.fromIndex, lastIndex: request.toIndex, position: 4096, hash }],
    stateDigest: digest,
    digestIndex: 100,
  });

  test('command line: verify finds identical replicas identical', async () => {
    const script: Script = (_replica, request) => (request.op === Op.verifyChain ? chain(request.body, 5) : undefined);
    expect(json(await ask(script, ['verify', '--json']))).toMatchObject({
      identical: true,
      groups: [{ brokerName: 'a', identical: true, fromIndex: 1, toIndex: 100, digestIndex: 100, difference: null }],
    });
  });

  test('command line: verify exits 1 with the first difference of the log, or of the state', async () => {
    const log: Script = (replicaId, request) =>
      request.op === Op.verifyChain ? chain(request.body, replicaId === 3 ? 6 : 5) : undefined;
    const ran = await ask(log, ['verify']);
    expect(ran.exit).toBe(1);
    expect(ran.stdout).toContain(
      'DIFFER: log entries 1 … 100 at position 4096: replica 1 has 00000005, replica 3 has 00000006',
    );
    await brokers?.close();
    const state: Script = (replicaId, request) =>
      request.op === Op.verifyChain ? chain(request.body, 5, replicaId === 2 ? 8 : 7) : undefined;
    const other = await ask(state, ['verify', '--json']);
    expect(other.exit).toBe(1);
    expect(JSON.parse(other.stdout)).toMatchObject({
      identical: false,
      groups: [{ difference: { kind: 'state', replicaIds: [1, 2], hashes: [7, 8] } }],
    });
  });

  test.each([
    { digests: [7, 7, 7], exit: 0, text: 'states equal at index 90' },
    { digests: [7, 7, 8], exit: 1, text: 'DIFFER: state at index 90' },
    { digests: [7, 7], exit: 4, text: 'states not compared' },
  ])('verify compares checkpoints while messages are written: $text', async ({ digests, exit, text }) => {
    const script: Script = (replicaId, request) => {
      if (request.op !== Op.verifyChain) return undefined;
      const digest = digests[replicaId - 1];
      return {
        ...chain(request.body, 5),
        digestIndex: 100 + replicaId,
        ...(digest && { checkpoint: { index: 90, digest } }),
      };
    };
    expect(await ask(script, ['verify', '--timeout', '0.2'])).toMatchObject({
      exit,
      stdout: expect.stringContaining(text),
    });
  });

  test('verify exits 3 for a group that has left the routes, and for a replica that is alone of its group', async () => {
    const cluster = (replicaId: number, replicas: object[]): unknown => ({
      clusterId: 'fake',
      brokers: [{ brokerName: 'a', term: 4, leader: 0, replicas }],
      self: raftStatus(replicaId, 0),
    });
    const down = await ask(
      (id, { op }) => (op === Op.clusterStatus ? cluster(id, []) : undefined),
      ['verify', '--timeout', '0.2'],
      0,
    );
    expect(down).toMatchObject({ exit: 3, stdout: '' });
    // No advice to start a cluster, because there is one.
    expect(down.stderr).toBe('ledgermq: cannot compare: no replica of broker group a answers\n');
    await brokers?.close();
    const survivor: Script = (id, { op, body }) => {
      if (op === Op.clusterStatus) return cluster(id, [{ replicaId: 1, endpoint: brokers?.endpoints[0] }]);
      if (op === Op.verifyChain) return chain(body, 5);
      return op === Op.raftStatus ? raftStatus(id, 0, { voters: [1, 2, 3] }) : undefined;
    };
    const alone = await ask(survivor, ['verify', '--timeout', '0.2'], 0);
    expect(alone).toMatchObject({ exit: 3, stdout: '' });
    expect(alone.stderr).toContain('replica 2 does not answer, replica 3 does not answer');
  });

  test('verify compares no replica that is behind: it waits, then exits 4', async () => {
    const script: Script = (replicaId, request) =>
      request.op === Op.raftStatus && replicaId === 3
        ? raftStatus(3, 2, { appliedIndex: 80, durableIndex: 80 })
        : undefined;
    const ran = await ask(script, ['verify', '--timeout', '0.2']);
    expect(ran).toMatchObject({ exit: 4, stdout: '' });
    expect(ran.stderr).toContain('replica 3 is behind: it has applied entry 80 of 100');
  });

  test('cluster upgrade raises no level while a replica runs an older release', async () => {
    const script: Script = (replicaId, { op }) => {
      if (op !== Op.clusterStatus) return undefined;
      const replicas = brokers?.endpoints.map((endpoint, at) => ({ replicaId: at + 1, endpoint }));
      const self = raftStatus(replicaId, 2, { newestFeatureLevel: replicaId === 3 ? 14 : 15 });
      return { clusterId: 'fake', brokers: [{ brokerName: 'a', term: 4, leader: 2, replicas }], self };
    };
    const ran = await ask(script, ['cluster', 'upgrade']);
    expect(ran.exit).toBe(1);
    expect(ran.stderr).toContain('without feature level 15: replica 3 of group a');
    expect(brokers?.asked).toEqual([]);
  });
});
