/** What requests can name: every queue, message and consumer group that the brokers have. */
import { expect } from 'vitest';
import type { ClientCore } from '../../../src/client/client-core.ts';
import { GROUP_TOPIC_PREFIXES, RESULTS_TOPICS, SHARED_TOPICS, WHEEL_TOPIC } from '../../../src/protocol/names.ts';
import { Op } from '../../../src/protocol/operations.ts';
import { BROKER_NAMES, SALES } from './company.ts';
import { marker } from './markers.ts';
import { JOBS, PAYROLL_GROUPS, type Secret } from './payroll.ts';
import type { Probe } from './sweep.ts';

/** A place in a queue. */
export interface Spot {
  readonly topic: string;
  /** The topic's id in the log. */
  readonly topicNumber: number;
  readonly brokerName: string;
  readonly queueId: number;
  readonly offset: number;
}

export interface Target extends Spot, Pick<Secret, 'id' | 'checkpoint' | 'transaction'> {
  readonly group: string;
  readonly key: string;
  /** The offset of the message in the topic that it was sent to. */
  readonly sentOffset: number;
}

/** Far more than the brokers have used. */
const TOPIC_NUMBERS = 64;
const MESSAGE_FIELDS = ['id', 'key', 'checkpoint', 'transaction', 'sentOffset'];

/** Finds topics by their numbers, because lists leave out the internal ones. A topic without messages has one spot. */
export async function findSpots(admin: ClientCore): Promise<Spot[]> {
  const spots: Spot[] = [];
  for (const brokerName of BROKER_NAMES) {
    for (let topicNumber = 0; topicNumber < TOPIC_NUMBERS; topicNumber++) {
      const { topics } = (await admin.askLeader(brokerName, Op.topicList, { topics: [], number: topicNumber })).body;
      for (const { topic, queues } of topics) {
        const stored = queues.flatMap(({ minOffset, maxOffset }, queueId) =>
          Array.from({ length: maxOffset - minOffset }, (_, at) => ({ queueId, offset: minOffset + at })),
        );
        const places = stored.length > 0 ? stored : [{ queueId: 0, offset: 0 }];
        spots.push(...places.map((place) => ({ topic, topicNumber, brokerName, ...place })));
      }
    }
  }

  // No answer names the topics of results, so a request has to guess their numbers.
  const known = new Set(spots.filter(({ brokerName }) => brokerName === 'a').map(({ topicNumber }) => topicNumber));
  expect(Math.max(...known)).toBeLessThan(TOPIC_NUMBERS / 2);
  const unknown = Array.from({ length: Math.max(...known) }, (_, number) => number).filter(
    (number) => !known.has(number),
  );
  const guesses = RESULTS_TOPICS.flatMap((topic) => unknown.map((topicNumber) => ({ topic, topicNumber })));
  return [...spots, ...guesses.map((guess) => ({ ...guess, brokerName: 'a', queueId: 0, offset: 0 }))];
}

/** The consumer group that reads a topic, or to which it belongs. */
function groupOf(topic: string): string {
  const prefix = GROUP_TOPIC_PREFIXES.find((each) => topic.startsWith(each)) ?? '';
  return PAYROLL_GROUPS.find((group) => group === topic.slice(prefix.length)) ?? JOBS;
}

/** The targets of one user. */
export class Targets {
  readonly #spots: readonly Spot[];
  readonly #secrets: readonly Secret[];
  readonly #ownGroup: string;
  readonly #hasPayrollGroups: boolean;

  /**
   * @param ownGroup a consumer group that the user may use. It is also the prefix of those with which the user consumes
   * @param hasPayrollGroups the user does not consume for the payroll's groups, because it would succeed
   */
  constructor(spots: readonly Spot[], secrets: readonly Secret[], ownGroup: string, hasPayrollGroups: boolean) {
    this.#spots = spots;
    this.#secrets = secrets;
    this.#ownGroup = ownGroup;
    this.#hasPayrollGroups = hasPayrollGroups;
  }

  idsIn(answer: string): string[] {
    return this.#secrets.map(({ id }) => id).filter((id) => answer.includes(id));
  }

  /** Each request that consumes gets its own group, because a group has only one way to consume. */
  groupFor(name: string): string {
    return `${this.#ownGroup}-${name}`;
  }

  /** @returns each different request, by its text */
  requestsOf(name: string, probe: Probe, isExhaustive: boolean): Map<string, unknown> {
    const uses = this.#fieldsOf(probe);
    const namesMessage = MESSAGE_FIELDS.some((field) => uses.has(field));
    const ownGroup = probe.kind === 'consumes' ? this.groupFor(name) : this.#ownGroup;
    const isDisguised = probe.kind !== 'reads' && uses.has('topic');
    const targets = isExhaustive
      ? this.#all(ownGroup, namesMessage)
      : this.#likely(isDisguised ? ownGroup : null, namesMessage);

    const requests = new Map<string, unknown>();
    for (const target of targets) {
      const isForeignTopic = uses.has('topic') && target.topic !== SALES;
      const isForeignGroup = uses.has('group') && target.group !== ownGroup;
      // Users may delete their own topic and group, but later requests need them.
      const isOwn = (uses.has('topic') || uses.has('group')) && !isForeignTopic && !isForeignGroup && !namesMessage;
      if (probe.kind === 'changes' && isOwn) continue;
      if (probe.kind === 'consumes' && isForeignGroup && this.#hasPayrollGroups) continue;
      for (const request of probe.requests(target)) requests.set(JSON.stringify(request), request);
    }
    return requests;
  }

  #fieldsOf(probe: Probe): Set<string> {
    const fields = new Set<string>();
    const sample = targetOf(this.#spots[0] as Spot, JOBS, this.#secrets[0] as Secret);
    probe.requests(
      new Proxy(sample, { get: (target, field) => fields.add(field as string) && Reflect.get(target, field) }),
    );
    return fields;
  }

  /** Every combination. A request that names a message needs only one spot of each topic. */
  #all(ownGroup: string, namesMessage: boolean): Target[] {
    const spots = namesMessage ? this.#firstSpots() : this.#spots;
    const secrets = namesMessage ? this.#secrets : this.#secrets.slice(0, 1);
    const groups = [...PAYROLL_GROUPS, ownGroup];
    return spots.flatMap((spot) => groups.flatMap((group) => secrets.map((secret) => targetOf(spot, group, secret))));
  }

  /**
   * Each spot and each message once, with its own topic and consumer group.
   * @param disguise a consumer group of the user, which is named in place of those. Messages are then sought among the
   * timers
   */
  #likely(disguise: string | null, namesMessage: boolean): Target[] {
    const at = (spot: Spot, secret: Secret): Target => targetOf(spot, disguise ?? groupOf(spot.topic), secret);
    const ofSpots = (namesMessage ? this.#firstSpots() : this.#spots).map((spot) =>
      at(spot, this.#secrets[0] as Secret),
    );
    const ofSecrets = this.#secrets.map((secret) =>
      at(this.#spotOf(disguise === null ? secret.topic : WHEEL_TOPIC), secret),
    );
    return namesMessage ? [...ofSpots, ...ofSecrets] : ofSpots;
  }

  #firstSpots(): Spot[] {
    return [...Map.groupBy(this.#spots, ({ topic, brokerName }) => `${topic} ${brokerName}`).values()].map(
      ([spot]) => spot as Spot,
    );
  }

  #spotOf(topic: string): Spot {
    return this.#spots.find((spot) => spot.topic === topic) as Spot;
  }
}

function targetOf(spot: Spot, group: string, { place, id, offset, checkpoint, transaction }: Secret): Target {
  const key = marker(place, place === 'waiting' ? 'dedupKey' : 'key');
  return { ...spot, group, id, key, checkpoint, transaction, sentOffset: offset };
}

/**
 * The kinds of internal topics, from the product's tables, that the brokers do not have. No request finds those of
 * results, so their markers stand for them.
 */
export function missingInternalTopics(spots: readonly Spot[]): string[] {
  return [...SHARED_TOPICS, ...GROUP_TOPIC_PREFIXES].filter(
    (name) => !spots.some(({ topic }) => topic.startsWith(name)),
  );
}

/**
 * Makes a consumer group begin at the first message of each queue, as far as the user may. A new group skips an old
 * log.
 */
export async function rewind(user: ClientCore, group: string, spots: readonly Spot[]): Promise<void> {
  const queues = Map.groupBy(spots, ({ topic, brokerName, queueId }) => `${topic} ${brokerName} ${queueId}`);
  const firsts = [...queues.values()].map(([first]) => first as Spot);
  await Promise.allSettled(
    firsts.map(({ brokerName, ...place }) => user.askLeader(brokerName, Op.groupResetOffset, { group, ...place })),
  );
}
