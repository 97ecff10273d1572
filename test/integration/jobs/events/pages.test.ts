import { afterEach, describe, expect, vi } from 'vitest';
import { JobNames } from '../../../../src/broker/jobs/events/feed/job-names.ts';
import { JournalReader } from '../../../../src/broker/jobs/events/journal-reader.ts';
import { EventService } from '../../../../src/broker/jobs/events/service.ts';
import { RemovedJobs } from '../../../../src/broker/jobs/state/removed-jobs.ts';
import { StoredEntries } from '../../../../src/broker/storage/search/stored-entries.ts';
import { OffsetShift } from '../../../../src/broker/storage/shift/state.ts';
import { GroupPort } from '../../../../src/client/admin/group-port.ts';
import { JobEvents } from '../../../../src/client/admin/job-events.ts';
import { NonRetryableError } from '../../../../src/index.ts';
import { LedgerError } from '../../../../src/protocol/errors.ts';
import { DerivedStores } from '../../../../src/server/storage/derived-files.ts';
import { hostOf } from '../cluster.ts';
import { bodies, ENDS, finishAll, HOUR_MS, idsOf, LOST, QUIET, readAll, scenario } from './scene.ts';

afterEach(() => void vi.restoreAllMocks());

describe('pages', () => {
  scenario('events begin at the first call, and have the ids, tags, errors and results', async ({ app, jobs }) => {
    await jobs.add('earlier');
    await finishAll(jobs);
    const first = await jobs.events();
    expect(first).toMatchObject({ events: [], failed: [] });

    const { msgId } = await jobs.add('x', { tag: 'mail', keepResult: true });
    await jobs.work(async (job) => {
      if (job.attempts === 0) throw new Error('status 503');
      await job.setProgress({ page: 3 });
      return { sent: true };
    }, QUIET);
    await jobs.result(msgId);

    expect((await readAll(jobs, { cursor: first.next })).events).toMatchObject([
      { type: 'started', msgId, tag: 'mail', attempt: 1 },
      { type: 'failed', msgId, reason: expect.stringContaining('status 503') },
      { type: 'started', msgId, attempt: 2 },
      { type: 'finished', msgId, tag: 'mail', result: { sent: true } },
    ]);
    const page = await app.admin().jobEvents('q', 'q', { cursor: first.next, types: ['progress'] });
    expect(page.events).toMatchObject([{ msgId, progress: { page: 3 } }]);
  });

  scenario(
    'no end is missed or repeated while each replica dies in turn',
    async ({ jobs, kill, start, sleep }) => {
      const { next: first } = await jobs.events();
      const handler = (job: { text(): string }): void => {
        if (job.text().endsWith('77')) throw new NonRetryableError('no');
      };
      await jobs.work(handler, { ...QUIET, invisibleMs: 5_000 });

      const added = [];
      const events = [];
      let cursor = first;
      for (const replicaId of [1, 2, 3]) {
        added.push(...(await jobs.addMany(bodies(400))));
        const page = await jobs.events({ cursor, types: ENDS });
        events.push(...page.events);
        cursor = page.next;
        kill(hostOf('a', replicaId));
        await sleep(3_000);
        start(hostOf('a', replicaId));
        await sleep(3_000);
      }
      await jobs.idle();
      events.push(...(await readAll(jobs, { cursor, types: ENDS })).events);

      expect(idsOf(events)).toEqual(idsOf(added));
      expect((await readAll(jobs, { cursor: first, types: ENDS })).events).toEqual(events);
    },
    [1, 2, 3],
  );

  scenario('delayed jobs have their ids, and wake a follower', async ({ jobs, nowMs, sleep }) => {
    const [removed, hastened] = await jobs.addMany(bodies(2).map((job) => ({ ...job, delayMs: 60_000, tag: 'late' })));
    const waiting = jobs.events({ cursor: (await jobs.events()).next });
    await sleep(100);
    const beforeMs = nowMs();
    await jobs.remove(removed?.msgId as string);
    const { events, next } = await waiting;
    expect(nowMs() - beforeMs).toBeLessThan(500);
    expect(events).toEqual([
      { type: 'removed', timeMs: expect.any(Number), msgId: removed?.msgId, by: expect.any(String) },
    ]);

    await jobs.runNow(hastened?.msgId as string);
    expect((await jobs.events({ cursor: next })).events).toMatchObject([{ type: 'hastened', msgId: hastened?.msgId }]);
  });

  scenario('a group gets no event of the retry of another group', async ({ app, jobs }) => {
    const audit = app.jobs('q', { group: 'audit', consumeFromWhere: 'first' });
    await audit.register();
    const { next } = await audit.events();
    const added = await jobs.add('x');
    const worker = await jobs.work(() => Promise.reject(new NonRetryableError('no')), QUIET);
    await jobs.idle();
    await worker.close();
    expect(await jobs.retry(added)).toBe(true);

    await finishAll(audit);
    expect((await readAll(audit, { cursor: next })).events.map(({ type }) => type)).toEqual(['started', 'finished']);
  });

  scenario(
    'a removed job hides its tag and errors, also after the trim of its message',
    async ({ jobs, passHours, sleep }) => {
      const added = await jobs.add('x', { tag: 'secret' });
      for (const hours of [24, 40]) await passHours(hours);
      const { next } = await jobs.events();
      const worker = await jobs.work(() => Promise.reject(new Error('secret')), {
        ...QUIET,
        retryBackoffBaseMs: 60_000,
      });
      await sleep(1_000);
      await worker.close();
      const read = async (): Promise<string> => JSON.stringify((await jobs.events({ cursor: next })).events);
      expect(await read()).toContain('secret');

      await jobs.remove(added);
      expect(await read()).not.toContain('secret');
      for (const hours of [24, 24]) await passHours(hours);
      // As a crowded table would, after the trim.
      vi.spyOn(RemovedJobs.prototype, 'has').mockReturnValue(false);
      expect(await read()).toContain('"failed"');
      expect(await read()).not.toContain('secret');
    },
  );

  scenario('a removed job stays hidden when its group is created again', async ({ app, jobs }) => {
    const added = await jobs.add('x', { tag: 'secret' });
    const { next } = await jobs.events();
    await jobs.remove(added);
    await app.admin().deleteGroup('q', { force: true });
    await jobs.register();

    const { events } = await jobs.events({ cursor: next, types: ['removed'] });
    expect(events.map(({ msgId, tag }) => [msgId, tag])).toEqual([[added.msgId, undefined]]);
  });

  scenario('a page does not end between the lines of one note', async ({ jobs }) => {
    const { next } = await jobs.events();
    await jobs.addMany(bodies(200));
    await jobs.work((job) => {
      for (let line = 0; line < 7; line++) job.log('line %d of job %s', line, job.text());
    });
    await jobs.idle();

    expect((await jobs.events({ cursor: next, types: ['log'] })).events).toHaveLength(1_001);
    const { events } = await readAll(jobs, { cursor: next, types: ['log'] });
    expect(new Set(events.map(({ text }) => text)).size).toBe(1_400);
    expect(events).toHaveLength(1_400);
  });

  scenario('the latest events end where their cursor continues', async ({ jobs, sleep }) => {
    const feed = new JobEvents(new GroupPort(jobs.core), 'q', 'q');
    await jobs.work(() => {});
    const ids = [];
    for (let n = 0; n < 6; n++) {
      ids.push((await jobs.add('x')).msgId);
      await sleep(700);
    }

    const { events, next } = await feed.latest(4, { types: ENDS });
    expect(events.map(({ msgId }) => msgId)).toEqual(ids.slice(2));
    const later = await jobs.add('x');
    expect(idsOf((await readAll(jobs, { cursor: next, types: ENDS })).events)).toEqual([later.msgId]);
  });
});

describe('costs', () => {
  scenario('a quiet queue is read without the items of a busy one', async ({ app, jobs, sleep }) => {
    const busy = app.jobs('busy');
    await busy.create();
    const { next } = await jobs.events();
    await jobs.work(() => {});
    const added = [];
    for (let round = 0; round < 20; round++) {
      if (round % 9 === 0) added.push(await jobs.add('x'));
      if (round === 14) {
        const delayed = await jobs.add('x', { delayMs: HOUR_MS });
        await jobs.remove(delayed);
        added.push(delayed);
      }
      await sleep(5_000);
      // Each of these removals is an item.
      await busy.addMany(bodies(200).map((job) => ({ ...job, delayMs: HOUR_MS })));
      await busy.removeAll({ all: true });
      await sleep(1_000);
    }

    let items = 0;
    const { eventsBetween } = DerivedStores.prototype;
    vi.spyOn(DerivedStores.prototype, 'eventsBetween').mockImplementation(async function* (
      this: DerivedStores,
      ...args
    ) {
      for await (const found of eventsBetween.apply(this, args)) {
        items += found.length;
        yield found;
      }
    });
    expect(idsOf((await jobs.events({ cursor: next, types: ['finished', 'removed'] })).events)).toEqual(idsOf(added));
    expect(items).toBeLessThan(2_000);
  });

  scenario('the second of a cursor is read although a trim has deleted its mark', async ({ jobs }) => {
    const { next } = await jobs.events();
    const added = await jobs.add('x');
    await finishAll(jobs);

    const { since } = JournalReader.prototype;
    vi.spyOn(JournalReader.prototype, 'marks').mockImplementation(async function* () {});
    vi.spyOn(JournalReader.prototype, 'since').mockImplementationOnce(async function* (this: JournalReader, ...range) {
      const [first] = (await Array.fromAsync(since.apply(this, range))).flatMap(({ facts }) => facts);
      // The items of other queues come before the first event.
      for (;;) yield { facts: [], upTo: [first?.timeMs as number] };
    });
    expect((await jobs.events({ cursor: next })).events[0]).toMatchObject({ type: 'started', msgId: added.msgId });
  });

  scenario('the entries of plain acknowledgements are not read', async ({ jobs }) => {
    const { next } = await jobs.events();
    await jobs.addMany(bodies(100));
    await finishAll(jobs);

    const reads = vi.spyOn(StoredEntries.prototype, 'at');
    expect((await jobs.events({ cursor: next, types: ENDS })).events).toHaveLength(100);
    expect(reads).not.toHaveBeenCalled();
  });
});

describe('a call fails rather than miss an event', () => {
  scenario('after retention has passed its cursor or its time', async ({ jobs, passHours }) => {
    const { next } = await jobs.events();
    await jobs.add('x');
    await finishAll(jobs);
    const { events } = await jobs.events({ sinceMs: 0, types: ENDS });
    expect(events).toHaveLength(1);

    for (const hours of [24, 168]) await passHours(hours);
    await expect(jobs.events({ cursor: next })).rejects.toMatchObject(LOST);
    await expect(jobs.events({ sinceMs: events[0]?.timeMs })).rejects.toMatchObject(LOST);
  });

  scenario('an old job is named by its delivery, and its removal comes without one', async ({ jobs, passHours }) => {
    const [removed, ...finished] = await jobs.addMany(bodies(50));
    await jobs.add('x', { tag: 'unwanted' });
    for (const hours of [24, 40]) await passHours(hours);
    const { next } = await jobs.events();
    await jobs.remove(removed?.msgId as string);
    const { next: afterRemoval } = await readAll(jobs, { cursor: next });
    await jobs.removeAll({ tag: 'unwanted' });
    await finishAll(jobs);
    for (const hours of [24, 24]) await passHours(hours);

    expect(await jobs.get(finished[0]?.msgId as string)).toBeNull();
    expect(idsOf((await readAll(jobs, { cursor: next, types: ENDS })).events)).toEqual(idsOf(finished));
    expect((await jobs.events({ cursor: next })).events[0]).toMatchObject({ type: 'removed', msgId: removed?.msgId });

    const { events } = await readAll(jobs, { cursor: afterRemoval, types: ['removed', 'finished'] });
    expect(events.map(({ type }) => type)).toEqual(['removed', ...finished.map(() => 'finished')]);
    expect(events[0]).not.toHaveProperty('msgId');
  });

  scenario('at the end of a job whose id is deleted, after the events before it', async ({ jobs }) => {
    const { next } = await jobs.events();
    await jobs.add('x');
    await finishAll(jobs);
    const { inQueue } = JobNames.prototype;
    vi.spyOn(JobNames.prototype, 'inQueue').mockImplementationOnce(inQueue).mockResolvedValue(null);

    const page = await jobs.events({ cursor: next });
    expect(page.events).toMatchObject([{ type: 'started' }]);
    await expect(jobs.events({ cursor: page.next })).rejects.toMatchObject({
      ...LOST,
      detail: expect.stringContaining('the event "finished"'),
    });
  });

  scenario('at a leader whose journal begins after the cursor', async ({ jobs }) => {
    const { next } = await jobs.events();
    await jobs.add('x');
    await finishAll(jobs);

    const start = { position: Number.MAX_SAFE_INTEGER, missingUntilMs: jobs.core.io.clock.wallMs() };
    vi.spyOn(JournalReader.prototype, 'start').mockReturnValue(start);
    await expect(jobs.events({ cursor: next })).rejects.toMatchObject(LOST);
  });

  scenario('after the log has lost its end', async ({ jobs }) => {
    const { next } = await jobs.events();
    vi.spyOn(OffsetShift.prototype, 'current', 'get').mockReturnValue(10_000_000);
    await expect(jobs.events({ cursor: next })).rejects.toMatchObject({
      ...LOST,
      detail: expect.stringContaining('restore'),
    });
  });

  scenario('after the topic was deleted and created again', async ({ app, jobs }) => {
    const { next: unread } = await jobs.events();
    await jobs.add('x');
    await finishAll(jobs);
    const { next: read } = await readAll(jobs, { cursor: unread });

    await app.admin().deleteTopic('q');
    await expect(jobs.events({ cursor: unread })).rejects.toMatchObject(LOST);
    await expect(jobs.events({ cursor: read })).rejects.toMatchObject({ code: 'TOPIC_NOT_FOUND' });
    await jobs.create();
    await expect(jobs.events({ cursor: read })).rejects.toMatchObject(LOST);
  });

  scenario('a group that was deleted and created again continues its events', async ({ app, jobs }) => {
    const further = app.jobs('q', { group: 'audit', consumeFromWhere: 'last' });
    await further.register();
    const { next } = await further.events();
    const added = [await jobs.add('x')];
    await finishAll(further);

    await app.admin().deleteGroup('audit', { force: true });
    await expect(further.events({ cursor: next })).rejects.toMatchObject({ code: 'GROUP_NOT_FOUND' });
    await further.register();
    added.push(await jobs.add('y'));
    await finishAll(further);
    expect(idsOf((await readAll(further, { cursor: next, types: ENDS })).events)).toEqual(idsOf(added));
  });
});

describe('refusals', () => {
  scenario('wrong queries, groups and cursors', async ({ app, jobs }) => {
    const { next } = await jobs.events();
    const other = app.jobs('other');
    await other.create();

    await expect(other.events({ cursor: next })).rejects.toThrow('cursor belongs to the job queue "q"');
    await expect(jobs.events({ cursor: next.slice(0, -9) })).rejects.toThrow('cursor is not valid');
    await expect(jobs.events({ types: [] })).rejects.toThrow('one or more types');
    await expect(jobs.events({ types: ['added'] } as never)).rejects.toThrow('query.types[0] must be');
    await expect(jobs.events({ next } as never)).rejects.toThrow('use cursor');
    await expect(jobs.follow({ signal: true } as never)).rejects.toThrow('signal must be an AbortSignal');
    await expect(app.admin().jobEvents('mistyped', 'q')).rejects.toMatchObject({ code: 'GROUP_NOT_FOUND' });
    await expect(app.jobs('missing').follow()).rejects.toThrow('create the queue');
  });

  scenario('a broker of an earlier release is named', async ({ jobs }) => {
    vi.spyOn(EventService.prototype, 'events').mockRejectedValue(new LedgerError('UNKNOWN_OPERATION'));
    await expect(jobs.follow()).rejects.toThrow('broker group a keeps no events of jobs: upgrade');
  });
});
