import type { DeadLetter, DeadLetterPlace } from '../../../src/client/admin/dead-letter.ts';
import type { DeadLetterChanges, ReplayedLetter } from '../../../src/client/admin/dead-letter-replay.ts';
import type { DeadLetters } from '../../../src/client/admin/dead-letters.ts';
import type { ReceivedMessage } from '../../../src/client/messages/message.ts';
import type { Io } from '../../../src/io/io.ts';
import { LedgerError } from '../../../src/protocol/errors.ts';
import { dlqTopicOf } from '../../../src/protocol/names.ts';
import type { Stage } from '../actors.ts';
import { Violation } from '../checkers/violation.ts';
import { decodeBody, encodeBody } from '../message-body.ts';
import { Prng } from '../prng.ts';
import {
  clientOf,
  comeAndGo,
  ensureTopic,
  finishing,
  keepSending,
  type Retained,
  sleep,
  type Workload,
} from './workload.ts';

const TOPIC = 'mended';
const GROUP = 'menders';
const QUEUES = 2;
const PAGE_DEAD_LETTERS = 10;
/** The handler fails for every third message until that is replayed. */
const BAD = 3;

interface Place {
  readonly brokerName: string;
  readonly queueId: number;
  readonly offset: number;
}
const nameOf = ({ brokerName, queueId, offset }: Place): string => `${brokerName}/${queueId}@${offset}`;
const deadLetterName = ({ brokerName, offset }: { brokerName: string; offset: number }): string =>
  `${brokerName}:${offset}`;

/**
 * Dead letters are listed and replayed. A letter never changes or moves, and is listed while it is retained. A
 * confirmed replay is stored once, in the message's original queue and under its id. It is counted in the letter and
 * delivered to the group. A replay whose response was lost is stored once or not at all (docs/guide/retries.md).
 */
class ReplayReferee {
  readonly #letters = new Map<
    string,
    { readonly text: string; readonly offset: number; readonly brokerName: string }
  >();
  /** Places of confirmed replays, by dead letter. */
  readonly #replays = new Map<string, ReplayedLetter[]>();
  /** Number of replays that were begun, by message id. */
  readonly #begun = new Map<string, number>();
  /** Message id at each place that was read. `#copies` counts the places of each message. */
  readonly #read = new Map<string, string>();
  readonly #copies = new Map<string, number>();
  readonly #handled = new Set<string>();
  /** Whether all dead letters were listed once more after the last replay. */
  browsedInTheEnd = false;

  isReplayed(msgId: string): boolean {
    return this.#begun.has(msgId);
  }

  handled(place: Place): void {
    this.#handled.add(nameOf(place));
  }

  read(message: ReceivedMessage): void {
    const place = nameOf({ ...message.queue, offset: message.offset });
    const { msgId } = message;
    const before = this.#read.get(place);
    if (before === msgId) return;
    if (before !== undefined)
      throw new Violation('readers disagree', `${place}: ${before} for one, ${msgId} for another`);
    this.#read.set(place, msgId);
    const copies = (this.#copies.get(msgId) ?? 0) + 1;
    this.#copies.set(msgId, copies);
    const begun = this.#begun.get(msgId) ?? 0;
    if (copies > 1 + begun)
      throw new Violation('replayed twice', `${msgId} lies at ${copies} places, ${begun} replays of it were begun`);
  }

  /** Called before a listing. @returns the dead letters that it must include while they are retained */
  known(): ReadonlySet<string> {
    return new Set(this.#letters.keys());
  }

  letter(letter: DeadLetter): void {
    const { msgId, origin, attempts, deadTimeMs, message, brokerName, offset } = letter;
    const name = deadLetterName(letter);
    const text = JSON.stringify([msgId, origin, attempts, deadTimeMs]);
    const before = this.#letters.get(name);
    if (before !== undefined && before.text !== text)
      throw new Violation('letter changed', `${name}: ${before.text}, then ${text}`);
    this.#letters.set(name, { text, offset, brokerName });
    const there = this.#read.get(nameOf(origin)) ?? msgId;
    if (message.topic !== TOPIC || there !== msgId)
      throw new Violation(
        'letter changed',
        `${name} is ${msgId} of ${message.topic}, and ${there} lies at its origin ${nameOf(origin)}`,
      );
    const confirmed = this.#replays.get(name)?.length ?? 0;
    if (letter.replays < confirmed)
      throw new Violation('not noted', `${name} was replayed ${confirmed} times, ${letter.replays} are noted`);
  }

  /**
   * @param expected result of known() before the listing @param listed all listed dead letters
   * @param asked broker groups that were asked. The others may not know a group that was frozen while they restarted
   */
  listed(
    expected: ReadonlySet<string>,
    listed: ReadonlySet<string>,
    asked: ReadonlySet<string>,
    retained: Retained,
  ): void {
    for (const name of expected) {
      const { brokerName, offset } = this.#letters.get(name) as { brokerName: string; offset: number };
      if (
        asked.has(brokerName) &&
        !listed.has(name) &&
        retained({ brokerName, topic: dlqTopicOf(GROUP), queueId: 0, offset })
      )
        throw new Violation('lost', `the dead letter ${name} is retained, and is not listed`);
    }
  }

  begins(letter: DeadLetter): void {
    this.#begun.set(letter.msgId, (this.#begun.get(letter.msgId) ?? 0) + 1);
  }

  stored(letter: DeadLetter, at: ReplayedLetter): void {
    const { origin, msgId } = letter;
    if (at.brokerName !== origin.brokerName || at.queueId !== origin.queueId || at.msgId !== msgId)
      throw new Violation(
        'replayed elsewhere',
        `${msgId} of ${nameOf(origin)} was replayed as ${at.msgId} to ${nameOf(at)}`,
      );
    const name = deadLetterName(letter);
    this.#replays.set(name, [...(this.#replays.get(name) ?? []), at]);
  }

  unfinished(retained: Retained): string | null {
    if (!this.browsedInTheEnd) return 'the dead letters were not listed in the end';
    for (const [name, stored] of this.#replays) {
      for (const at of stored) {
        if (!retained({ ...at, topic: TOPIC })) continue;
        const there = this.#read.get(nameOf(at));
        if (there !== undefined && there !== at.msgId)
          throw new Violation('lost', `${name} was replayed to ${nameOf(at)}, where ${there} is`);
        if (there === undefined) return `${name} was replayed to ${nameOf(at)}, and nothing is read there`;
        if (!this.#handled.has(nameOf(at))) return `${name} was replayed to ${nameOf(at)}, and nobody has consumed it`;
      }
    }
    return null;
  }
}

async function produce(io: Io, stage: Stage): Promise<void> {
  const prng = new Prng(io.random.u32());
  const client = clientOf(io, stage);
  await ensureTopic(io, client, TOPIC, QUEUES);
  const next = (number: number, n: number) => ({ topic: TOPIC, body: encodeBody(number, 0, n, prng.between(0, 200)) });
  await keepSending({ io, stage, prng, producer: client.producer() }, 40 + prng.exponential(150), next, () => {});
}

async function consume(io: Io, stage: Stage, referee: ReplayReferee): Promise<void> {
  const prng = new Prng(io.random.u32());
  const client = clientOf(io, stage);
  await ensureTopic(io, client, TOPIC, QUEUES);
  await comeAndGo(io, stage, prng, () =>
    client.consumer({
      group: GROUP,
      topics: [TOPIC],
      consumeFromWhere: 'first',
      maxReconsumeTimes: 0,
      handler: async ({ msgId, queue, offset, body }) => {
        await sleep(io, prng.exponential(5));
        referee.handled({ ...queue, offset });
        if (decodeBody(body).n % BAD === 0 && !referee.isReplayed(msgId)) throw new Error('cannot be handled');
      },
    }),
  );
}

/** Reads every queue continuously, from its beginning. */
async function read(io: Io, stage: Stage, referee: ReplayReferee): Promise<void> {
  const client = clientOf(io, stage);
  await ensureTopic(io, client, TOPIC, QUEUES);
  const puller = client.pullConsumer();
  const queues = stage.groups.flatMap(({ brokerName }) =>
    Array.from({ length: QUEUES }, (_, queueId) => ({ topic: TOPIC, brokerName, queueId, next: 0 })),
  );
  for (;;) {
    for (const queue of queues) {
      try {
        const { minOffset } = await puller.range(queue);
        const { messages, nextOffset } = await puller.pull(queue, Math.max(queue.next, minOffset));
        for (const message of messages) referee.read(message);
        queue.next = nextOffset;
      } catch (error) {
        if (!(error instanceof LedgerError)) throw error;
      }
    }
    await sleep(io, 200);
  }
}

async function fix(io: Io, stage: Stage, referee: ReplayReferee): Promise<void> {
  const prng = new Prng(io.random.u32());
  const client = clientOf(io, stage);
  await ensureTopic(io, client, TOPIC, QUEUES);
  const deadLetters = client.admin().deadLetters(GROUP);
  const number = stage.nextProducer();
  let n = 0;
  /** Most dead letters are replayed unchanged, some with another body. */
  const changes = (): DeadLetterChanges => {
    if (prng.chance(0.7)) return {};
    stage.referee.fabricated.sent(number, n);
    return { body: encodeBody(number, 0, n++, 20) };
  };
  for (;;) {
    const closing = !stage.open;
    try {
      const { letters, asked } = await browse(stage, referee, deadLetters);
      if (closing && stage.groups.every(({ brokerName }) => asked.has(brokerName))) referee.browsedInTheEnd = true;
      const wanted = letters.filter(({ replays }) => replays === 0 || prng.chance(0.05));
      if (stage.open && wanted.length > 0) {
        if (prng.chance(0.7)) await replayOne(referee, deadLetters, prng.pick(wanted), changes());
        else
          await replayMany(
            referee,
            deadLetters,
            new Set(prng.shuffle(wanted).slice(0, 5).map(deadLetterName)),
            changes,
          );
      }
    } catch (error) {
      if (!(error instanceof LedgerError)) throw error;
    }
    await sleep(io, prng.exponential(closing ? 2_000 : 500));
  }
}

async function browse(
  stage: Stage,
  referee: ReplayReferee,
  deadLetters: DeadLetters,
): Promise<{ letters: DeadLetter[]; asked: ReadonlySet<string> }> {
  const expected = referee.known();
  const letters: DeadLetter[] = [];
  let asked: ReadonlySet<string> | null = null;
  for (let from: DeadLetterPlace | null | undefined; from !== null;) {
    const page = await deadLetters.list({ limit: PAGE_DEAD_LETTERS, ...(from === undefined ? {} : { from }) });
    for (const letter of page.letters) referee.letter(letter);
    letters.push(...page.letters);
    // Counts only the broker groups that were asked for every page.
    asked = new Set(page.brokerNames.filter((brokerName) => asked?.has(brokerName) ?? true));
    from = page.next;
  }
  referee.listed(expected, new Set(letters.map(deadLetterName)), asked as ReadonlySet<string>, stage.retained);
  return { letters, asked: asked as ReadonlySet<string> };
}

async function replayOne(
  referee: ReplayReferee,
  deadLetters: DeadLetters,
  letter: DeadLetter,
  changes: DeadLetterChanges,
): Promise<void> {
  referee.begins(letter);
  referee.stored(letter, await deadLetters.replay(letter, changes));
}

/** Replays these dead letters in one call, which returns their number but not their places. */
async function replayMany(
  referee: ReplayReferee,
  deadLetters: DeadLetters,
  names: ReadonlySet<string>,
  changes: () => DeadLetterChanges,
): Promise<void> {
  let begun = 0;
  const replayed = await deadLetters.replayAll({
    again: true,
    filter: (letter) => names.has(deadLetterName(letter)),
    changes: (letter) => {
      begun++;
      referee.begins(letter);
      return changes();
    },
  });
  if (replayed !== begun)
    throw new Violation('replayed twice', `${begun} letters were replayed, ${replayed} was the answer`);
}

export function makeReplays(prng: Prng): Workload {
  const referee = new ReplayReferee();
  const consumers = Array.from(
    { length: prng.between(1, 2) },
    () => (io: Io, stage: Stage) => consume(io, stage, referee),
  );
  return {
    actors: [
      (io, stage) => produce(io, stage),
      ...consumers,
      (io, stage) => read(io, stage, referee),
      (io, stage) => fix(io, stage, referee),
    ],
    ...finishing(referee),
  };
}
