import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest';
import { type ClusterEvent, LocalCluster } from '../../../../src/cli/local/local-cluster.ts';
import { blockIsFree, freeBasePort, httpGet, PORT_STRIDE } from '../../../../src/cli/local/local-ports.ts';
import { LedgerClient } from '../../../../src/client/ledger-client.ts';
import { authority } from '../../../tools/support/certificates.ts';

describe('local cluster', () => {
  let dir: string;
  beforeEach(() => {
    dir = mkdtempSync(join(tmpdir(), 'ledgermq-local-'));
  });
  afterEach(() => rmSync(dir, { recursive: true, force: true }));

  test('a replica that ends at once fails the start with its own words; nothing is left running', async () => {
    const events: ClusterEvent[] = [];
    const start = LocalCluster.start({
      dir,
      settings: { electionTimeoutMs: 50 },
      onEvent: (event) => events.push(event),
    });
    await expect(start).rejects.toThrow(/no replica can start[\s\S]*more than a third of electionTimeoutMs/);
    const pids = events.flatMap((event) => (event.event === 'started' ? [event.pid] : []));
    expect(pids).toHaveLength(3);
    for (const pid of pids) expect(() => process.kill(pid, 0)).toThrow();
    const codes = events.flatMap((event) => (event.event === 'exited' ? [event.code ?? event.signal] : []));
    expect(codes).toHaveLength(3);
    expect(codes).toContain(2);
  });

  test('a base port in use is said before anything is started', async () => {
    const holder = createServer();
    await new Promise<void>((resolve) => holder.listen(0, '127.0.0.1', resolve));
    try {
      const { port } = holder.address() as { port: number };
      await expect(LocalCluster.start({ dir, basePort: port })).rejects.toThrow('in use');
      expect(await blockIsFree('127.0.0.1', port, 1)).toBe(false);
    } finally {
      holder.close();
    }
  });

  test('a replica that is killed while it waits for its restart stays down', async () => {
    const crashed = Promise.withResolvers<number | null>();
    await using cluster = await LocalCluster.start({
      dir,
      replicas: 1,
      restart: true,
      onEvent: (event) => {
        if (event.event !== 'exited') return;
        // The restart is armed right after this.
        vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] });
        crashed.resolve(event.restartInMs);
      },
    });
    try {
      process.kill(cluster.pids[0] as number, 'SIGKILL');
      const restartInMs = await crashed.promise;
      expect(restartInMs).toBe(1000);
      await cluster.kill(1);
      vi.advanceTimersByTime(restartInMs as number);
      expect(cluster.pids).toEqual([null]);
    } finally {
      vi.useRealTimers();
    }
  });

  test('replicas that require TLS are reached with it', async () => {
    const ca = authority();
    const { cert, key } = ca.issue({ names: ['127.0.0.1'] });
    const files = { LEDGERMQ_TLS_CERT_FILE: cert, LEDGERMQ_TLS_KEY_FILE: key, LEDGERMQ_CA_FILE: ca.cert };
    for (const [variable, text] of Object.entries(files)) {
      writeFileSync(join(dir, variable), text);
      vi.stubEnv(variable, join(dir, variable));
    }
    for (const port of ['CLIENT', 'PEER', 'ADMIN']) vi.stubEnv(`LEDGERMQ_${port}_TLS`, 'required');
    try {
      await using cluster = await LocalCluster.start({ dir, replicas: 1 });
      expect([...cluster.endpoints, ...cluster.admin]).toEqual([
        expect.stringMatching(/^wss:/),
        expect.stringMatching(/^https:/),
      ]);
      await using client = new LedgerClient({ endpoints: cluster.endpoints });
      const { brokers } = await client.admin().clusterStatus();
      expect(brokers.flatMap(({ replicas }) => replicas.map(({ endpoint }) => endpoint))).toEqual(cluster.endpoints);
    } finally {
      vi.unstubAllEnvs();
    }
  });

  test('a group has 1, 3 or 5 replicas', async () => {
    await expect(LocalCluster.start({ dir, replicas: 2 })).rejects.toThrow('1, 3 or 5');
  });

  test('free blocks are whole, and nobody answers there', async () => {
    const base = await freeBasePort('127.0.0.1', 3);
    expect(base % PORT_STRIDE).toBe(0);
    expect(await httpGet(`http://127.0.0.1:${base}/`, 1000)).toBeNull();
  });
});
