import type { LedgerClient } from '../../../src/client/ledger-client.ts';
import type { PoppedMessage } from '../../../src/client/pop/popped-message.ts';
import type { Io } from '../../../src/io/io.ts';
import { LedgerError } from '../../../src/protocol/errors.ts';
import type { Stage } from '../actors.ts';
import { Violation } from '../checkers/violation.ts';
import { encodeBody } from '../message-body.ts';
import { Prng } from '../prng.ts';
import { clientOf, ensureTopic, insist, sleep, unlessLedgerError, type Workload } from './workload.ts';

const TOPIC = 'steered';
/** The group with pop consumers and a limit, and the one with members. Both are paused together. */
const LIMITED = 'limited';
const OWNERS = 'owners';
const LIMIT = { messages: 12, perMs: 1_000, concurrency: 6 };
const MAX_ATTEMPTS = 3;
const INVISIBLE_MS = 1_500;
const BURST_MS = 100;

/** The answer to a pop. Its entry has a log time from `fromMs` to `toMs`. */
interface Delivered {
  readonly fromMs: number;
  readonly toMs: number;
  readonly messages: number;
}

/** A message that its consumer has not begun to settle. It holds a place at least until `untilMs` of log time. */
interface Holding {
  readonly brokerName: string;
  readonly untilMs: number;
}

/**
 * Checks the controls of consumer groups from outside. No pop that is sent during a confirmed pause gets a message, and
 * no member gets one that was sent during it. Rate and concurrency hold in log time, over all leaders. No message gets
 * more attempts than its group allows. After the last resume, the backlog goes away.
 */
class ControlsReferee {
  /** Number of broker groups that share the limit; 0 until it is set. */
  parts = 0;
  /** Number of the pause that is confirmed now; 0: none. */
  pause = 0;
  pauses = 0;
  /** A resume without an answer may take effect at any later time, so no pause is certain after one. */
  openResumes = 0;
  isDrained = false;
  readonly holdings = new Set<Holding>();
  readonly #deliveries = new Map<string, Delivered[]>();
  /** Handlers must not throw it: their errors are retried. */
  #violation: Violation | null = null;

  /** @param pause the one that was confirmed when the pop, or the message, was sent */
  got(who: string, pause: number): void {
    if (pause !== 0 && pause === this.pause)
      this.#violation ??= new Violation('not paused', `${who} got a message during pause ${pause}`);
  }

  delivered(brokerName: string, delivery: Delivered, holdings: readonly Holding[]): void {
    const earlier = [...(this.#deliveries.get(brokerName) ?? []), delivery];
    this.#deliveries.set(brokerName, earlier);
    const perMs = LIMIT.messages / LIMIT.perMs / this.parts;
    for (const { fromMs } of earlier) {
      const within = earlier.filter((each) => each.fromMs >= fromMs && each.toMs <= delivery.toMs);
      const messages = within.reduce((sum, each) => sum + each.messages, 0);
      const spanMs = delivery.toMs - fromMs;
      if (messages > 0 && messages > perMs * spanMs + Math.max(1, perMs * BURST_MS) + 1e-6)
        throw new Violation(
          'over rate',
          `${brokerName} delivered ${messages} messages in ${spanMs} ms, at ${perMs * 1_000} a second`,
        );
    }
    for (const holding of holdings) this.holdings.add(holding);
    const held = [...this.holdings].filter(
      (each) => each.brokerName === brokerName && each.untilMs > delivery.toMs,
    ).length;
    if (held > Math.ceil(LIMIT.concurrency / this.parts))
      throw new Violation(
        'over concurrency',
        `${held} messages of ${brokerName} are with consumers, of ${this.parts} broker groups`,
      );
  }

  unfinished(): string | null {
    if (this.#violation !== null) throw this.#violation;
    return this.isDrained ? null : 'a group that was resumed still has a backlog';
  }
}

async function ready(io: Io, stage: Stage, referee: ControlsReferee): Promise<{ client: LedgerClient; prng: Prng }> {
  while (referee.parts === 0) await sleep(io, 100);
  return { client: clientOf(io, stage), prng: new Prng(io.random.u32()) };
}

/** The property `pause` of a message is the number of the pause during which it was sent. */
async function produce(io: Io, stage: Stage, referee: ControlsReferee): Promise<void> {
  const { client, prng } = await ready(io, stage, referee);
  const producer = client.producer();
  const life = stage.nextProducer();
  for (let n = 0; stage.open;) {
    for (let burst = prng.pick([1, 1, 12]); burst > 0; burst--, n++) {
      stage.referee.fabricated.sent(life, n);
      producer
        .send({ topic: TOPIC, body: encodeBody(life, 0, n, 0), properties: { pause: String(referee.pause) } })
        .catch(() => {})
        .finally(stage.begin());
    }
    await sleep(io, prng.exponential(1_000));
  }
}

async function pop(io: Io, stage: Stage, referee: ControlsReferee): Promise<void> {
  const { client, prng } = await ready(io, stage, referee);
  const consumer = client.popConsumer({
    group: LIMITED,
    topic: TOPIC,
    consumeFromWhere: 'first',
    invisibleMs: INVISIBLE_MS,
    maxAttempts: 99,
  });
  const handle = async (popped: PoppedMessage, holding: Holding | undefined): Promise<void> => {
    await sleep(io, stage.open ? prng.exponential(700) : 0);
    if (holding !== undefined) referee.holdings.delete(holding);
    if (stage.open && prng.chance(0.02)) await popped.backOff(prng.between(1, 500));
    else if (stage.open && popped.offset % 5 === 0) await popped.changeInvisibleTime(0);
    else await popped.ack();
  };
  for (;;) {
    const { pause } = referee;
    const asked = new Map(stage.groups.map((group) => [group.brokerName, { group, before: group.leaderTime() }]));
    const popped = (await consumer.pop(prng.pick([1, 8]), 100).catch(unlessLedgerError)) ?? [];
    const [first] = popped;
    if (first === undefined) {
      await sleep(io, 20);
      continue;
    }
    referee.got('a pop', pause);
    if (first.attempts >= MAX_ATTEMPTS)
      throw new Violation('too many attempts', `${first.msgId} came for attempt ${first.attempts + 1}`);
    const { brokerName } = first.queue;
    const { group, before = null } = asked.get(brokerName) ?? {};
    const after = group?.leaderTime();
    // The log times of two leaders say nothing about the entry between them.
    const isTimed = before !== null && after?.term === before.term;
    const holdings = isTimed ? popped.map(() => ({ brokerName, untilMs: before.logTimeMs + INVISIBLE_MS })) : [];
    if (isTimed)
      referee.delivered(
        brokerName,
        { fromMs: before.logTimeMs, toMs: after.logTimeMs, messages: popped.length },
        holdings,
      );
    for (const [at, one] of popped.entries()) handle(one, holdings[at]).catch(unlessLedgerError);
  }
}

async function own(io: Io, stage: Stage, referee: ControlsReferee): Promise<void> {
  const { client } = await ready(io, stage, referee);
  const consumer = client.consumer({
    group: OWNERS,
    topic: TOPIC,
    consumeFromWhere: 'first',
    handler: (message) => referee.got('a member', Number(message.properties['pause'])),
    onError: () => {},
  });
  await insist(io, () => consumer.start());
  await new Promise<void>(() => {});
}

/** Sets the controls once, then pauses and resumes. */
async function operate(io: Io, stage: Stage, referee: ControlsReferee): Promise<void> {
  const prng = new Prng(io.random.u32());
  const client = clientOf(io, stage);
  const admin = client.admin();
  // A change reaches only the broker groups that the client knows.
  const placement = (): Promise<number> =>
    insist(io, async () => {
      const parts = await admin.topics([TOPIC]);
      if (parts.length === parts[0]?.placement.length) return parts.length;
      await admin.createTopic(TOPIC, { queues: 2 });
      throw new LedgerError('NOT_READY');
    });
  await ensureTopic(io, client, TOPIC, 2);
  if (referee.parts === 0) {
    const parts = await placement();
    await insist(io, () => admin.setGroupSettings(LIMITED, { maxAttempts: MAX_ATTEMPTS }));
    await insist(io, () => admin.limitGroup(LIMITED, TOPIC, LIMIT));
    referee.parts = parts;
  }
  const round = async (): Promise<void> => {
    await placement();
    referee.pause = 0;
    referee.openResumes++;
    await Promise.all([LIMITED, OWNERS].map((group) => admin.resumeGroup(group)));
    referee.openResumes--;
    await sleep(io, stage.open ? prng.exponential(3_000) : 500);
    referee.isDrained = !stage.open && (await lagOf(client, LIMITED)) + (await lagOf(client, OWNERS)) === 0;
    if (!stage.open) return;
    await Promise.all([LIMITED, OWNERS].map((group) => admin.pauseGroup(group)));
    if (referee.openResumes === 0) referee.pause = ++referee.pauses;
    await sleep(io, prng.exponential(1_500));
  };
  for (;;) await round().catch(unlessLedgerError);
}

/** A group to which nothing was ever delivered may not exist. */
async function lagOf(client: LedgerClient, group: string): Promise<number> {
  return (await client.admin().groups()).find((each) => each.group === group)?.lag ?? 0;
}

export function makeControls(): Workload {
  const referee = new ControlsReferee();
  return {
    actors: [operate, produce, pop, pop, own].map((actor) => (io: Io, stage: Stage) => actor(io, stage, referee)),
    unfinished: () => referee.unfinished(),
    judge: () => void referee.unfinished(),
  };
}
