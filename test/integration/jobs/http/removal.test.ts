import { expect } from 'vitest';
import { SPREAD, scenario } from './scene.ts';

scenario(
  'remove counts and removes the jobs of a key, and with force also those that run',
  async ({ http, videos, take, report }) => {
    const remove = (query: string, body?: unknown) => http.call(`POST videos/remove?${query}`, body);
    await videos.add('runs', { keys: ['film-7'] });
    const [running] = await take('', 5);
    await videos.addMany(['film-7', 'film-7', 'film-8'].map((key) => ({ body: 'waits', keys: [key] })));

    for (const query of ['', 'force', 'key=', 'state=running', 'key=a&force&state=waiting', 'keys=a'])
      expect((await remove(query)).status, query).toBe(400);
    expect((await remove('all', { key: 'film-7' })).status).toBe(400);

    expect((await remove('key=film-7&dryRun')).json).toEqual({ removed: 2, running: 1 });
    expect((await remove('key=film-7&force')).json).toEqual({ removed: 3, running: 0 });
    expect(await report(running, 'renew')).toBe(410);
    expect(await videos.counts()).toMatchObject({ waiting: 1, inProgress: 0 });
  },
  SPREAD,
);
