import { get as getHttps } from 'node:https';
import { connect, type Socket } from 'node:net';
import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest';
import {
  type AdminHttpSources,
  type AdminStatus,
  type HealthVerdict,
  startAdminHttp,
} from '../../../src/gateway/admin-http.ts';
import type { Listener } from '../../../src/io/net.ts';
import { NodeClock } from '../../../src/io/node/clock.ts';
import { authority } from '../../tools/support/certificates.ts';
import { countingScheduler } from '../../tools/support/counting-scheduler.ts';
import { NotedPortTls } from '../../tools/support/port-tls.ts';

const STATUS: AdminStatus = {
  clusterId: 'c',
  version: '0.1.0',
  uptimeMs: 5,
  brokerName: 'a',
  replicaId: 1,
  role: 'leader',
  term: 2,
  leader: 1,
  firstIndex: 1,
  lastIndex: 2,
  durableIndex: 2,
  commitIndex: 2,
  appliedIndex: 2,
  startPosition: 0,
  endPosition: 8192,
  peers: [],
  stateDigest: 0,
};

describe('admin HTTP', () => {
  let admin: Listener;
  let sources: AdminHttpSources;
  let leader: HealthVerdict = { ok: true };
  let disk: () => HealthVerdict = () => ({ ok: true });
  let metrics: AdminHttpSources['metrics'] = () => Promise.resolve([Buffer.from('up 1\n')]);

  beforeEach(async () => {
    leader = { ok: true };
    disk = () => ({ ok: true });
    metrics = () => Promise.resolve([Buffer.from('up 1\n')]);
    const checkDisk = { name: 'disk', check: () => disk() };
    const checkLeader = { name: 'leader', check: () => leader };
    sources = {
      scheduler: countingScheduler(new NodeClock(), 1),
      hostNames: [],
      health: { livez: [checkDisk], readyz: [checkDisk, checkLeader], startupz: [] },
      metricsContentType: 'text/plain; version=0.0.4',
      metrics: () => metrics(),
      status: () => STATUS,
    };
    admin = await startAdminHttp('127.0.0.1', 0, sources);
  });
  afterEach(() => admin.close());

  const get = async (
    path: string,
    init?: RequestInit,
  ): Promise<{ status: number; type: string | null; text: string }> => {
    const response = await fetch(`http://127.0.0.1:${admin.port}${path}`, init);
    return { status: response.status, type: response.headers.get('content-type'), text: await response.text() };
  };

  test('healthy paths answer 200 ok; verbose lists the named checks', async () => {
    expect(await get('/livez')).toMatchObject({ status: 200, text: 'ok\n' });
    expect(await get('/startupz')).toMatchObject({ status: 200, text: 'ok\n' });
    expect(await get('/readyz?verbose')).toMatchObject({
      status: 200,
      text: '[+]disk ok\n[+]leader ok\nreadyz check passed\n',
    });
  });

  test('a page of another site is refused', async () => {
    expect(await get('/api/status', { headers: { origin: 'http://shop.example' } })).toMatchObject({ status: 403 });
    expect(
      await get('/metrics', { headers: { 'sec-fetch-site': 'cross-site', 'sec-fetch-mode': 'no-cors' } }),
    ).toMatchObject({
      status: 403,
    });
  });

  test('with TLS, plaintext is served only while TLS is optional', async () => {
    const ca = authority();
    for (const mode of ['optional', 'required'] as const) {
      await admin.close();
      admin = await startAdminHttp(
        '127.0.0.1',
        0,
        sources,
        64,
        new NotedPortTls(mode, ca.issue({ names: ['localhost'] })),
      );
      const encrypted = new Promise((resolve, reject) => {
        getHttps(`https://localhost:${admin.port}/livez`, { ca: ca.cert, agent: false }, (response) => {
          resolve(response.resume().statusCode);
        }).on('error', reject);
      });
      expect(await encrypted).toBe(200);
      const plain =
        mode === 'optional'
          ? { status: 200, text: 'ok\n' }
          : { status: 426, text: expect.stringContaining('requires TLS') };
      expect(await get('/livez')).toMatchObject(plain);
    }
  });

  test('a failed check answers 503, with its name and reason, without being asked to be verbose', async () => {
    leader = { ok: false, detail: 'no leader known' };
    expect(await get('/readyz')).toMatchObject({
      status: 503,
      text: '[+]disk ok\n[-]leader failed: no leader known\nreadyz check failed\n',
    });
    expect((await get('/livez')).status).toBe(200);
    expect((await get('/readyz?exclude=leader')).status).toBe(200);
    expect((await get('/readyz/leader')).status).toBe(503);
    expect((await get('/readyz/disk')).status).toBe(200);
    expect((await get('/readyz/other')).status).toBe(404);
  });

  test('a check that throws has failed', async () => {
    disk = () => {
      throw new Error('poisoned');
    };
    expect(await get('/livez')).toMatchObject({ status: 503, text: '[-]disk failed: poisoned\nlivez check failed\n' });
  });

  test('metrics are served as Prometheus text; a scrape that fails says 500', async () => {
    expect(await get('/metrics')).toEqual({ status: 200, type: 'text/plain; version=0.0.4', text: 'up 1\n' });
    metrics = () => Promise.reject(new Error('no'));
    expect((await get('/metrics')).status).toBe(500);
    expect((await get('/livez')).status).toBe(200);
  });

  test('a large page is sent whole over several turns, and HEAD gives only its length', async () => {
    const parts = Array.from({ length: 40 }, (_, i) => Buffer.from(`ü${i % 10}\n`.repeat(25_000)));
    metrics = () => Promise.resolve(parts);
    const pause = vi.spyOn(sources.scheduler, 'pause');
    const head = await fetch(`http://127.0.0.1:${admin.port}/metrics`, { method: 'HEAD' });
    expect([head.headers.get('content-length'), pause.mock.calls.length]).toEqual(['4000000', 0]);
    expect((await get('/metrics')).text === parts.join('')).toBe(true);
    expect(pause.mock.calls.length).toBeGreaterThan(4);
  });

  test('a connection that ends in the middle of a page does not harm', async () => {
    metrics = () => Promise.resolve(new Array(400).fill(Buffer.alloc(100_000)));
    const socket = connect(admin.port, '127.0.0.1');
    socket.write('GET /metrics HTTP/1.1\r\nhost: x\r\n\r\n');
    await new Promise((resolve) => socket.once('data', resolve));
    socket.resetAndDestroy();
    expect((await get('/livez')).status).toBe(200);
  });

  test('status is JSON; other paths are 404, other methods 405; HEAD has no body', async () => {
    expect(await get('/api/status')).toEqual({
      status: 200,
      type: 'application/json',
      text: `${JSON.stringify(STATUS)}\n`,
    });
    expect((await get('/')).status).toBe(404);
    expect((await get('/livez', { method: 'POST', body: 'x' })).status).toBe(405);
    expect(await get('/livez', { method: 'HEAD' })).toMatchObject({ status: 200, text: '' });
  });

  test('scrapers that stop reading leave capacity for probes and for those that read', async () => {
    const sockets: Socket[] = [];
    try {
      for (let scraper = 0; scraper < 64; scraper++) {
        const asked = Promise.withResolvers<void>();
        // A response that never completes, as when the scraper does not read it.
        metrics = () => {
          asked.resolve();
          return new Promise(() => undefined);
        };
        const socket = connect(admin.port, '127.0.0.1');
        sockets.push(socket);
        socket.on('error', () => undefined);
        socket.write('GET /metrics HTTP/1.1\r\nhost: x\r\n\r\n');
        await asked.promise;
      }
      metrics = () => Promise.resolve([Buffer.from('up 1\n')]);
      expect((await get('/livez')).status).toBe(200);
      expect((await get('/metrics')).text).toBe('up 1\n');
    } finally {
      for (const socket of sockets) socket.destroy();
    }
  });

  test('scrapers that stop reading lose their connection if their pages take too much memory; a shared page counts once', async () => {
    const pageOf = (): Buffer[] => new Array(60).fill(Buffer.alloc(2 ** 20));
    const sockets: Socket[] = [];
    const stall = async (page: Buffer[]): Promise<void> => {
      metrics = () => Promise.resolve(page);
      const socket = connect(admin.port, '127.0.0.1');
      sockets.push(socket);
      socket.on('error', () => undefined);
      socket.write('GET /metrics HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n');
      await new Promise((resolve) => socket.once('readable', resolve));
    };
    const shared = pageOf();
    for (const page of [pageOf(), shared, shared, shared, pageOf()]) await stall(page);
    const areWhole = sockets.map(
      (socket) => new Promise((resolve) => socket.resume().on('close', () => resolve(socket.bytesRead > 60 * 2 ** 20))),
    );
    expect(await Promise.all(areWhole)).toEqual([false, true, true, true, true]);
  });

  test('a request line that is no URL, or headers without end, do not harm', async () => {
    const raw = (text: string): Promise<string> =>
      new Promise((resolve) => {
        let answer = '';
        const socket = connect(admin.port, '127.0.0.1', () => socket.write(text));
        socket.on('data', (chunk) => {
          answer += chunk.toString();
        });
        socket.on('close', () => resolve(answer));
        socket.on('error', () => resolve(answer));
      });
    expect(await raw('GET http://[ HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n')).toContain(' 404 ');
    expect(await raw(`GET /livez HTTP/1.1\r\nx: ${'y'.repeat(20_000)}\r\n\r\n`)).toContain(' 431 ');
    expect((await get('/livez')).status).toBe(200);
  });
});
