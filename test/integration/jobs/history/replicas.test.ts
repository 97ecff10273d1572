import { describe, expect, vi } from 'vitest';
import type { JobHistory, JobRef } from '../../../../src/index.ts';
import type { Disk } from '../../../../src/io/disk.ts';
import { IndexFiles } from '../../../../src/log/indexes/index-files.ts';
import { DerivedStores } from '../../../../src/server/storage/derived-files.ts';
import { fail, type Scene, scenario, stepsOf } from './scene.ts';

const JOURNAL = '/data/journal';
const FAILED = ['added', 'started 1', 'failed 1'];
/** A quiet segment has about 100 KiB, so only the last one is in reach. */
const SHORT_REPLAY = { firstJournalBytes: 1_000 };

/** Restarts a replica, and changes its files before it opens them. */
async function restartWith({ restart }: Scene, change: (disk: Disk) => Promise<void>, machine = 'a'): Promise<void> {
  const { open } = DerivedStores;
  using _ = vi.spyOn(DerivedStores, 'open').mockImplementationOnce(async (disk, ...rest) => {
    await change(disk);
    return open(disk, ...rest);
  });
  await restart(machine);
}

const removeJournal = (disk: Disk): Promise<void> => disk.remove(JOURNAL);

async function damageJournal(disk: Disk): Promise<void> {
  const [name] = await disk.list(JOURNAL);
  const file = await disk.open(`${JOURNAL}/${name}`, { access: 'readwrite' });
  await file.write(new Uint8Array(16).fill(0xff), 100);
  await file.close();
}

/** One job that has failed in an earlier segment, and one in the last. */
async function twoJobs({ jobs, run, passHours }: Scene): Promise<[old: JobRef, young: JobRef]> {
  const old = await jobs.add('old');
  await run(fail);
  await jobs.remove(old);
  for (let i = 0; i < 2; i++) await passHours(10);

  const young = await jobs.add('young');
  await run(fail);
  return [old, young];
}

const historiesOf = ({ jobs }: Scene, all: readonly JobRef[]): Promise<(JobHistory | null)[]> =>
  Promise.all(all.map((job) => jobs.history(job)));

scenario(
  'a journal that is lost or damaged is rebuilt from the whole log',
  async (scene) => {
    const all = await twoJobs(scene);
    const before = await historiesOf(scene, all);
    expect(before.map(stepsOf)).toEqual([[...FAILED, 'removed'], FAILED]);
    expect(before.map((history) => history?.isComplete)).toEqual([true, true]);

    for (const change of [async () => {}, removeJournal, damageJournal]) {
      await restartWith(scene, change);
      expect(await historiesOf(scene, all)).toEqual(before);
    }
  },
  { serverOptions: SHORT_REPLAY },
);

scenario(
  'each leader tells the same, also one that has begun with an empty disk',
  async (scene) => {
    const { kill, empty, start, sleep, admin } = scene;
    const all = await twoJobs(scene);
    const before = await historiesOf(scene, all);

    kill('a-3');
    empty('a-3');
    start('a-3');
    await sleep(60_000);
    for (const replicaId of [1, 2, 3]) {
      await admin.transferLeadership('a', replicaId);
      await sleep(2_000);
      expect(await historiesOf(scene, all)).toEqual(before);
    }
  },
  { replicaIds: [1, 2, 3] },
);

describe('at the feature level of 0.8.0', () => {
  const setup = { serverOptions: { ...SHORT_REPLAY, newestFeatureLevel: 14 } };
  const summaryOf = (history: JobHistory | null) => [stepsOf(history), history?.isComplete];
  const FROM_LAST_SEGMENT = [
    [['added'], false],
    [FAILED, true],
  ];

  scenario(
    'the first start reads only the newest log, and later starts keep that beginning',
    async (scene) => {
      const all = await twoJobs(scene);
      await restartWith(scene, removeJournal);
      expect((await historiesOf(scene, all)).map(summaryOf)).toEqual(FROM_LAST_SEGMENT);

      await scene.passHours(10);
      await scene.restart();
      expect((await historiesOf(scene, all)).map(summaryOf)).toEqual(FROM_LAST_SEGMENT);
    },
    setup,
  );

  scenario(
    'a first start that is interrupted does not make the next one read the whole log',
    async (scene) => {
      const all = await twoJobs(scene);

      // The process ends when recovery has truncated the files, and before it has replayed anything.
      vi.spyOn(DerivedStores.prototype, 'dropUnclaimed').mockReturnValueOnce(new Promise(() => {}));
      await restartWith(scene, removeJournal);
      await scene.restart();
      expect((await historiesOf(scene, all)).map(summaryOf)).toEqual(FROM_LAST_SEGMENT);
    },
    // Just enough for the segment before the newest snapshot, which counts with its full size.
    { serverOptions: { ...setup.serverOptions, firstJournalBytes: 16 * 1024 * 1024 + 8_192 } },
  );

  scenario(
    'the run of a release without a journal leaves no hole',
    async (scene) => {
      const { jobs, run, restart } = scene;
      const first = await jobs.add('first');
      await run();
      await scene.passHours(10);

      // Such a release leaves the journal's files alone.
      const { open } = IndexFiles;
      const older = vi.spyOn(IndexFiles, 'open');
      older.mockImplementation((options) =>
        open({ ...options, directory: options.directory.replace(JOURNAL, '/data/x') }),
      );
      await restart();
      older.mockRestore();
      const all = await twoJobs(scene);

      await restart();
      expect((await historiesOf(scene, all)).map(summaryOf)).toEqual(FROM_LAST_SEGMENT);
      expect(summaryOf(await jobs.history(first))).toEqual([['added'], false]);
    },
    setup,
  );
});
