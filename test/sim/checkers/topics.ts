import type { Request } from '../../../src/protocol/frame.ts';
import type { TopicRoute } from '../../../src/protocol/operations/routes.ts';
import type { TopicDescription } from '../../../src/protocol/operations/topics.ts';
import { Op, type RequestBody } from '../../../src/protocol/operations.ts';
import { Violation } from './violation.ts';

/**
 * One incarnation of a topic at one broker group. Times are values of a counter that grows with each request and
 * response.
 */
interface Life {
  readonly name: string;
  readonly topicId: number;
  /** When it was first known to exist. */
  readonly since: number;
  /** Lower bounds: from the time `at` on, it had at least this version and this number of queues. */
  readonly floors: { readonly at: number; readonly version: number; readonly queues: number }[];
  /** Contents of each version, as listed. */
  readonly bodies: Map<number, string>;
  /** When it was first known to be deleted; infinity if it was not. */
  goneAt: number;
  /**
   * A creation was pending when it was deleted, or was requested later, at any group. That creates it again in all
   * groups.
   */
  madeLate: boolean;
}

/**
 * Invariant (docs/guarantees.md), for each broker group: every later request sees a change. A created
 * topic is listed until its deletion is requested. Its version never goes back, its number of queues never decreases,
 * and a version never has two different contents. A deleted incarnation never comes back, even if requests arrive late.
 */
export class TopicsChecker {
  readonly #lives = new Map<string, Map<number, Life>>();
  /** `name incarnation`: its deletion was requested, at any group. */
  readonly #endAsked = new Set<string>();
  /** `name incarnation`: number of unanswered creations, at all groups. */
  readonly #makes = new Map<string, number>();
  #now = 0;

  /** Called when a request is sent. @returns its time */
  begun(group: string, request: Request): number {
    this.#now++;
    if (request.op === Op.topicPut) {
      const put = request.body;
      if (put.deleted || queuesAt(put, group) === 0) this.#endAsked.add(`${put.topic} ${put.topicId}`);
      else if (put.known !== true) this.#making(put);
    }
    return this.#now;
  }

  #making({ topic, topicId }: RequestBody<'topicPut'>): void {
    const key = `${topic} ${topicId}`;
    this.#makes.set(key, (this.#makes.get(key) ?? 0) + 1);
    for (const lives of this.#lives.values()) {
      const life = lives.get(topicId);
      if (life?.name === topic && life.goneAt < this.#now) life.madeLate = true;
    }
  }

  /** @param begun result of begun() @param body null if the request was rejected */
  answered(group: string, request: Request, begun: number, body: unknown): void {
    this.#now++;
    if (request.op === Op.topicPut) {
      this.#putAnswered(group, request.body, body !== null);
    } else if (body !== null && request.op === Op.topicList) {
      this.#listed(group, request.body.topics, begun, (body as { topics: readonly TopicDescription[] }).topics);
    }
  }

  #putAnswered(group: string, put: RequestBody<'topicPut'>, done: boolean): void {
    const { topic, topicId, deleted, known } = put;
    const queues = queuesAt(put, group);
    if (deleted && done) this.#gone(this.#alive(group, put, queues));
    if (deleted || queues === 0) return;
    if (done) this.#alive(group, put, queues);
    const key = `${topic} ${topicId}`;
    if (known !== true) this.#makes.set(key, (this.#makes.get(key) ?? 1) - 1);
  }

  #gone(life: Life): void {
    life.goneAt = Math.min(life.goneAt, this.#now);
    if ((this.#makes.get(`${life.name} ${life.topicId}`) ?? 0) > 0) life.madeLate = true;
  }

  #alive(group: string, { topic, topicId, version }: TopicRoute, queues: number): Life {
    const key = `${group} ${topic}`;
    const lives = this.#lives.get(key) ?? new Map<number, Life>();
    this.#lives.set(key, lives);
    let life = lives.get(topicId);
    if (life === undefined) {
      const goneAt = Number.POSITIVE_INFINITY;
      life = { name: topic, topicId, since: this.#now, floors: [], bodies: new Map(), goneAt, madeLate: false };
      lives.set(topicId, life);
    }
    const last = life.floors.at(-1) ?? { version: 0, queues: 0 };
    if (version > last.version || queues > last.queues) {
      life.floors.push({
        at: this.#now,
        version: Math.max(version, last.version),
        queues: Math.max(queues, last.queues),
      });
    }
    return life;
  }

  #listed(group: string, asked: readonly string[], begun: number, topics: readonly TopicDescription[]): void {
    for (const topic of topics) this.#checkShown(group, topic, begun);
    const names = asked.length > 0 ? asked : this.#namesAt(group);
    for (const name of names) {
      for (const { topicId, since, madeLate } of this.#of(group, name)) {
        if (since > begun || madeLate || this.mayEnd(name, topicId)) continue;
        if (!topics.some((topic) => topic.topic === name && topic.topicId === topicId))
          throw new Violation(
            'topic lost',
            `${name} (${topicId}) was made at ${group}, nobody deleted it, and it is not listed`,
          );
      }
    }
  }

  #checkShown(group: string, topic: TopicDescription, begun: number): void {
    const { topic: name, topicId, version, perm, placement, replication, queues } = topic;
    const before = this.#lives.get(`${group} ${name}`)?.get(topicId);
    const what = `${name} (${topicId}) at ${group}`;
    if (before !== undefined && before.goneAt <= begun && !before.madeLate)
      throw new Violation('topic came back', `${what} was deleted, and is listed`);
    const floor = before?.floors.findLast(({ at }) => at <= begun);
    if (floor !== undefined && before?.madeLate === false) {
      if (version < floor.version)
        throw new Violation('topic went back', `${what}: version ${version} after ${floor.version}`);
      if (queues.length < floor.queues)
        throw new Violation('topic went back', `${what}: ${queues.length} queues after ${floor.queues}`);
    }
    const life = this.#alive(group, topic, queues.length);
    const body = JSON.stringify([perm, placement, replication]);
    const same = life.bodies.get(version) ?? body;
    life.bodies.set(version, same);
    if (same !== body) throw new Violation('topic went back', `${what}: version ${version} is ${same} and ${body}`);
  }

  #of(group: string, name: string): Life[] {
    return [...(this.#lives.get(`${group} ${name}`)?.values() ?? [])];
  }

  #namesAt(group: string): string[] {
    return [...this.#lives.keys()]
      .filter((key) => key.startsWith(`${group} `))
      .map((key) => key.slice(group.length + 1));
  }

  /** Whether the deletion of this incarnation was requested. */
  mayEnd(name: string, topicId: number): boolean {
    return this.#endAsked.has(`${name} ${topicId}`);
  }

  /**
   * The incarnation of that name that certainly exists now, so that the group stores messages in it; null if that is
   * not certain.
   */
  certain(group: string, name: string): number | null {
    const living = this.#of(group, name).filter(({ topicId, madeLate }) => !madeLate && !this.mayEnd(name, topicId));
    return living.length === 1 ? (living[0] as Life).topicId : null;
  }
}

function queuesAt({ placement }: TopicRoute, group: string): number {
  return placement.find(({ brokerName }) => brokerName === group)?.queues ?? 0;
}
