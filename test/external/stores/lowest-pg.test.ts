import type pg from 'pg';
import { expect, onTestFinished, test } from 'vitest';
import { PostgresMarks, PostgresOutcomes } from '../../../src/index.ts';
import { loadLowest } from '../package/peers.ts';
import { PostgresServer } from './postgres-server.ts';

test('marks and outcomes are committed together with their work by the lowest version of pg', async () => {
  const { Pool } = await loadLowest<typeof pg>('pg');
  const server = await PostgresServer.start();
  onTestFinished(() => server.stop());
  const pool = new Pool({ host: server.host, user: 'postgres' });
  onTestFinished(() => pool.end());
  await pool.query('CREATE TABLE effects (store text)');
  const marks = new PostgresMarks(pool);
  const outcomes = new PostgresOutcomes(pool);
  await marks.createTable();
  await outcomes.createTable();

  type Work = (tx: pg.PoolClient) => Promise<void>;
  const stores = {
    marks: (work: Work) => marks.once('g', 'k', work),
    outcomes: (work: Work) => outcomes.commit('m', work),
  };
  for (const [name, commit] of Object.entries(stores)) {
    const save: Work = async (tx) => void (await tx.query('INSERT INTO effects VALUES ($1)', [name]));
    await expect(commit((tx) => save(tx).then(() => Promise.reject(new Error('no'))))).rejects.toThrow('no');
    await expect(commit(async (tx) => void (await tx.query('ROLLBACK')))).rejects.toThrow('has rolled back');
    expect([await commit(save), await commit(save)]).toEqual([true, false]);
  }

  const { rows } = await pool.query('SELECT store FROM effects ORDER BY store');
  expect(rows).toEqual([{ store: 'marks' }, { store: 'outcomes' }]);
  expect([await marks.hasAfterOthers('g', 'k'), await marks.has('g', 'other')]).toEqual([true, false]);
  expect([await outcomes.decide('m'), await outcomes.decide('other')]).toEqual(['commit', 'rollback']);
});
