import { expect, test } from 'vitest';
import { z } from 'zod';
import { type AddedJob, defineTopic, NonRetryableError, type PoppedMessage } from '../../../../src/index.ts';
import { simulate } from '../cluster.ts';
import { inLab } from '../moves/lab.ts';
import { drain, weeksIn } from './scene.ts';

const fieldsOf = ({ tag, keys, orderingKey, priority, properties, dedupKey, expiresAtMs }: PoppedMessage) => ({
  tag,
  keys,
  orderingKey,
  priority,
  properties,
  dedupKey,
  expiresAtMs,
});

test('a finished job runs again as a new job with its fields, for its own group alone', () =>
  simulate(1, ['a'], async ({ client }) => {
    const app = client();
    const mails = app.jobs('mails');
    await mails.create();
    const audit = app.jobs('mails', { group: 'audit', consumeFromWhere: 'first' });
    await audit.register();
    const ran: PoppedMessage[] = [];
    await mails.work((job) => ran.push(job));

    const body = Buffer.from(Array.from({ length: 3 * 1024 * 1024 }, (_, i) => i % 251));
    const fields = { tag: 'pdf', keys: ['ann', 'eu'], orderingKey: 'ann', properties: { lang: 'de' } };
    const after = [await mails.add('part', { keepResult: true })];
    const once = { dedupKey: 'mail-1', delayMs: 1_000, ttlMs: 60_000, after };
    const added = await mails.add(body, { ...fields, ...once, keepResult: true });
    expect(await mails.result(added)).toBe(2);

    const again = await mails.rerun({ dedupKey: 'mail-1' });
    await mails.idle();
    const third = await app.admin().rerunJob('mails', 'mails', again);
    expect([await mails.result(added), await mails.result(again), await mails.result(third)]).toEqual([2, 3, 4]);
    for (const [i, { msgId }] of [again, third].entries()) {
      const job = ran[i + 2] as PoppedMessage;
      expect([job.msgId, fieldsOf(job), body.equals(job.body)]).toEqual([msgId, fields, true]);
    }

    const audited: string[] = [];
    await drain(audit, (job) => audited.push(job.msgId));
    expect(audited.sort()).toEqual([after[0]?.msgId, added.msgId].sort());
  }));

test('the copy keeps its priority, its schedule, its kind of result, and a body that a schema has transformed', () =>
  simulate(1, ['a'], async ({ client, sleep }) => {
    const app = client();
    const topic = defineTopic('sums', z.object({ n: z.string().default('0').transform(Number) }));
    const sums = app.jobs(topic, { keepResult: true });
    await sums.create({ priorities: 3 });
    const ran: unknown[] = [];
    await sums.work((job) => void ran.push([job.data.n, job.priority ?? 0, job.schedule?.name]));

    const urgent = await sums.add({ n: '7' }, { priority: 2, keepResult: 'state' });
    await sums.idle();
    expect(await sums.outcome(await sums.rerun(urgent))).toMatchObject({ state: 'finished' });
    const plain = await sums.add({ n: '8' }, { keepResult: false });
    await sums.idle();
    expect((await sums.rerun(plain)).resultGroup).toBeUndefined();

    await sums.setSchedule('nightly', { everyMs: 60_000 });
    while (ran.length < 5) await sleep(1_000);
    await sums.idle();
    const [scheduled] = (await sums.list({ state: 'finished' })).jobs;
    await sums.result(await sums.rerun(scheduled?.msgId as string));
    const twice = (run: unknown): unknown[] => [run, run];
    expect(ran).toEqual(
      [
        [7, 2, undefined],
        [8, 0, undefined],
        [0, 0, 'nightly'],
      ].flatMap(twice),
    );
  }));

test('a job that has not finished, was removed, or has lost its body is refused', () =>
  simulate(1, ['a'], async (cluster) => {
    const mails = cluster.client().jobs('mails');
    await mails.create();
    const refusalOf = (job: AddedJob): Promise<string> => mails.rerun(job).then(String, (error) => error.message);
    const finished = await mails.add('finishes', { keepResult: true });
    const plain = await mails.add('finishes');
    const dead = await mails.add('dies');
    const removed = await mails.add('removed');
    const delayed = await mails.add('delayed', { delayMs: 3_600_000 });
    await mails.remove(removed);
    expect(await refusalOf(finished)).toMatch(/JOB_NOT_FINISHED.*still waits/);

    await drain(mails, (job) => {
      if (job.text() === 'dies') throw new NonRetryableError('no address');
    });
    expect(await refusalOf(dead)).toMatch(/JOB_NOT_FINISHED.*dead letter, so retry it/);
    expect(await refusalOf(delayed)).toMatch(/JOB_NOT_FINISHED.*is delayed/);
    expect(await refusalOf(removed)).toMatch(/MESSAGE_NOT_FOUND.*it was removed/);

    await weeksIn(cluster)();
    expect(await refusalOf(finished)).toMatch(/MESSAGE_NOT_FOUND.*retention has deleted its body/);
    expect(await refusalOf(plain)).toMatch(/MESSAGE_NOT_FOUND.*retention has deleted/);
    expect(await mails.counts()).toMatchObject({ waiting: 1 });
  }));

test('the copy has the body that its own group has run, although a dead letter was edited', () =>
  simulate(1, ['a'], async ({ client }) => {
    const app = client();
    const mails = app.jobs('mails');
    await mails.create();
    const audit = app.jobs('mails', { group: 'audit', consumeFromWhere: 'first' });
    const added = await mails.add('original');
    await drain(mails);
    await drain(audit, () => Promise.reject(new NonRetryableError('unreadable')));
    const letters = app.admin().deadLetters('audit');
    for await (const letter of letters) await letters.replay(letter, { body: 'edited' });
    await drain(audit);

    const bodies = [];
    for (const queue of [mails, audit]) bodies.push((await queue.get(await queue.rerun(added)))?.message.text());
    expect(bodies).toEqual(['original', 'edited']);
  }));

test('the copy joins the other jobs of its ordering key, also after a move', () =>
  inLab(async ({ create, move }) => {
    const spread = await create('spread', ['a', 'b', 'c'], { queues: 2 });
    const placeOf = ({ brokerName, queueId }: AddedJob): string => `${brokerName} ${queueId}`;
    const chosen = { topic: 'spread', brokerName: 'c', queueId: 1 };
    const jobs = [...'uvwxyz'].map((orderingKey) => ({ body: orderingKey, orderingKey }));
    const added = await spread.addMany([...jobs, ...jobs.map((job) => ({ ...job, queue: chosen }))]);
    await drain(spread);
    const rerunAll = async (): Promise<string[]> =>
      (await Array.fromAsync(added, (job) => spread.rerun(job))).map(placeOf);
    expect(await rerunAll()).toEqual(added.map(placeOf));

    await drain(spread);
    await move('b', 'spread');
    const now = (await spread.addMany(jobs)).map(placeOf);
    expect(await rerunAll()).toEqual([...now, ...now]);
  }));
