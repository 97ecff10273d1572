import { expect, test } from 'vitest';
import type { ReceivedMessage } from '../../../../src/client/messages/message.ts';
import { openCore } from '../../../../src/client/open-core.ts';
import { clusterOf } from '../../../../src/dashboard/cluster.ts';
import { groupNow } from '../../../../src/dashboard/diagnosis/group-state.ts';
import { sourcesOf } from '../../../../src/dashboard/sources.ts';
import { Op } from '../../../../src/protocol/operations.ts';
import { type Handle, inLab, type Lab, range } from './lab.ts';

const topic = 'orders';
const group = topic;
const KEYS = range(40).map((i) => `o-${i}`);

async function growUnderStream({ app, topics, sleep }: Lab, handler: Handle) {
  const producer = app.producer();
  const send = (body: string) => Promise.all(KEYS.map((orderingKey) => producer.send({ topic, orderingKey, body })));
  await app.admin().createTopic(topic, { queues: 2 }, ['a', 'b']);
  await app.consumer({ group, topic, ordered: true, handler, onError: () => {} }).start();
  await sleep(1_000);
  await send('old');
  await topics.update(topic, { queues: 3 });
  await send('new');
}

test('the queues that wait at a seal do not hide the message that blocks it', () =>
  inLab(1, async (lab) => {
    let failing: ReceivedMessage | undefined;
    await growUnderStream(lab, async (message) => {
      failing ??= message;
      if (message.msgId === failing.msgId) throw new Error('bad order');
    });
    const sources = sourcesOf(clusterOf(openCore(lab.options, 'dashboard'), []));
    await lab.sleep(53_000);
    await groupNow(sources, group);
    await lab.sleep(11_000);

    const { cause, blockedAt } = await groupNow(sources, group);
    const { brokerName, queueId, offset } = failing as ReceivedMessage;
    expect(blockedAt).toEqual({ topic, brokerName, queueId, offset });
    expect(cause?.text).toMatch(
      new RegExp(`have moved.* offset ${offset} blocks the queue orders ${brokerName}/${queueId}.* or hangs.$`),
    );

    // The leader judges a stream after a whole minute without a commit.
    await lab.sleep(30_000);
    expect((await groupNow(sources, group)).stream?.trouble?.kind).toBe('stalled');
  }));

test('a stream that passes a seal leaves no refusal in the diagnosis', () =>
  inLab(2, async (lab) => {
    let handled = 0;
    await growUnderStream(lab, async () => void handled++);
    await lab.until(() => handled === 2 * KEYS.length, 15_000);
    for (const brokerName of ['a', 'b']) {
      const { refusals = [] } = await lab.ask(brokerName, Op.diagnose, {});
      expect(refusals.filter((row) => row.group === group)).toEqual([]);
    }
  }));
