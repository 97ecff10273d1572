import { type Budget, mapInSteps, type Task } from '../../base/task.ts';
import type { RequestKey } from '../../protocol/request-key.ts';
import type { AtFeatureLevel } from '../admin/settings/state/feature-level.ts';
import { LevelOf } from '../admin/settings/state/feature-level.ts';
import { putOfRecord, recordOfPut } from '../admin/topics/state/topic-records.ts';
import type { Topics } from '../admin/topics/state/topics.ts';
import { StateLimits } from '../limits.ts';
import type { CommandOf, Once } from './commands.ts';
import { CapturedTable } from './packed-writer.ts';
import type { LargeStateTable } from './state-table.ts';
import type { StoredResult } from './stored-result.ts';

/** The command was executed before, or given up by the client, and its answer is not known any more. */
export const FORGOTTEN = 'forgotten';

interface ClientAnswers {
  /** The client does not wait for the answers of requests with lower numbers. */
  open: number;
  /** Up to this number, answers were dropped that the client may still ask for. */
  forgotten: number;
  /** Log time of the last request. #skipPause() moves it forwards. */
  usedMs: number;
  /** By request number, in log order. */
  readonly answers: Map<number, StoredResult>;
  /** Approximate memory of the answers, by sizeOf(). */
  size: number;
}

type PackedResult = readonly [
  number,
  number,
  readonly number[],
  readonly number[],
  CommandOf<'topicPut' | 'priorityTopicPut'> | null,
];
type PackedClient = readonly [
  client: number,
  open: number,
  forgotten: number,
  usedMs: number,
  answers: readonly PackedResult[],
];

/**
 * Answers of requests that changed something. A client that lost an answer repeats its request: the repetition changes
 * nothing and gets the same answer. Refusals are not stored: they changed nothing, so the next attempt may be executed.
 *
 * With each request, a client says which of its earlier ones are finished, so usually only those in progress are here.
 * The answers of a client expire some time after its last request. If there are too many answers in all, the client
 * that has most loses its oldest ones. So a client that never says that it is done does not harm the others.
 *
 * Example: a client sends its request 7 with `open` 5, the lowest number for which it still waits. Apply drops the
 * client's answers below 5, executes the command, and stores answer 7. If the leader fails before it answers, the
 * client sends 7 to the next leader, which finds the answer here.
 */
export class ResultTable implements LargeStateTable {
  readonly name = 'answers';
  readonly level = LevelOf.rememberedAnswers;
  /** By the random id in a request's key, in the order of the clients' last requests. */
  #clients = new Map<number, ClientAnswers>();
  #size = 0;
  /** Log time of the last request of any client. */
  #lastMs = 0;
  /** The client of the last request, which need not move to the end for its next one. */
  #last: ClientAnswers | null = null;
  readonly #tables: AtFeatureLevel;

  constructor(tables: AtFeatureLevel) {
    this.#tables = tables;
  }

  find({ client, number }: RequestKey): StoredResult | null {
    return this.#clients.get(client)?.answers.get(number) ?? null;
  }

  /** Size of all answers, in numbers. It is limited. */
  get size(): number {
    return this.#size;
  }

  /**
   * Called at apply, before the command is executed.
   * @returns the answer of an earlier execution; null if the command is to be executed
   */
  begin({ client: id, number, open, redo }: Once, logTimeMs: number): StoredResult | typeof FORGOTTEN | null {
    if (this.#tables.featureLevel >= LevelOf.lastingAnswers) this.#skipPause(logTimeMs);
    this.#lastMs = logTimeMs;
    this.#expire(logTimeMs);

    const client = this.#clients.get(id) ?? {
      open: 0,
      forgotten: 0,
      usedMs: 0,
      answers: new Map<number, StoredResult>(),
      size: 0,
    };
    if (client !== this.#last) {
      this.#clients.delete(id);
      this.#clients.set(id, client);
      this.#last = client;
    }
    client.usedMs = logTimeMs;
    if (open > client.open) this.#raise(client, open);
    const answer = client.answers.get(number);
    if (answer !== undefined) return redo ? null : answer;
    return number < client.open || number <= client.forgotten ? FORGOTTEN : null;
  }

  /** Stores the answer of a command that the entry at `index` executed. */
  remember(
    { client: id, number, note, command }: Once,
    index: number,
    results: readonly number[],
    topics: Topics,
  ): void {
    const client = this.#clients.get(id);
    if (client === undefined) return;
    const isTopic = command.type === 'topicCreate' || command.type === 'topicUpdate';
    const answer: StoredResult = { index, results, note, topic: isTopic ? topics.record(command.name) : null };
    this.#drop(client, number);
    client.answers.set(number, answer);
    client.size += sizeOf(answer);
    this.#size += sizeOf(answer);
    while (this.#size > StateLimits.maxAnswerNumbers) this.#halve(this.#largest());
  }

  /**
   * A long time without a request from any client may be a jump of log time, during which clients still wait for their
   * answers. So only `answerPauseMs` of it counts: after a jump of an hour, all answers are one minute older.
   */
  #skipPause(logTimeMs: number): void {
    const skippedMs = logTimeMs - this.#lastMs - StateLimits.answerPauseMs;
    if (skippedMs <= 0) return;

    for (const client of this.#clients.values()) client.usedMs += skippedMs;
  }

  #expire(logTimeMs: number): void {
    const clients = this.#clients;
    let expired = 0;
    for (const { usedMs, size } of clients.values()) {
      if (usedMs + StateLimits.answerMs > logTimeMs && clients.size - expired < StateLimits.maxAnsweredClients) break;
      this.#size -= size;
      expired++;
    }
    if (expired > 0) this.#clients = withoutFirst(clients, expired);
  }

  /** Drops the answers for which the client no longer waits. */
  #raise(client: ClientAnswers, open: number): void {
    client.open = open;
    // Answers are in log order, which is nearly the order of their numbers. One that comes after a higher number is
    // dropped by a later call.
    for (const number of client.answers.keys()) {
      if (number >= open) return;
      this.#drop(client, number);
    }
  }

  #drop(client: ClientAnswers, number: number): void {
    const answer = client.answers.get(number);
    if (answer === undefined) return;
    client.answers.delete(number);
    client.size -= sizeOf(answer);
    this.#size -= sizeOf(answer);
  }

  #largest(): ClientAnswers {
    let largest: ClientAnswers | null = null;
    for (const client of this.#clients.values()) if (largest === null || client.size > largest.size) largest = client;
    return largest as ClientAnswers;
  }

  /** Drops half of the client's answers at once, because finding the largest client costs a pass over all clients. */
  #halve(client: ClientAnswers): void {
    const enough = client.size / 2;
    for (const number of client.answers.keys()) {
      if (client.size <= enough) return;
      this.#drop(client, number);
      client.forgotten = Math.max(client.forgotten, number);
    }
  }

  clear(): void {
    this.#clients.clear();
    this.#last = null;
    this.#size = 0;
  }

  /** The order of clients and of answers is part of the state: it decides which ones are dropped first. */
  *capture(budget: Budget): Task<CapturedTable> {
    const clients: CapturedTable[] = [];
    for (const [id, { open, forgotten, usedMs, answers }] of this.#clients) {
      const rows = yield* mapInSteps(budget, answers, packResult);
      const own = CapturedTable.ofRows(rows, ([, , results, note]) => ANSWER_SIZE + results.length + note.length);
      clients.push(
        new CapturedTable((out) => {
          out.list(5);
          for (const value of [id, open, forgotten, usedMs]) out.value(value);
          return own.write(out);
        }),
      );
      if (budget.shouldYield(1)) yield;
    }
    return CapturedTable.ofList(clients);
  }

  unpack(packed: unknown): void {
    for (const [id, open, forgotten, usedMs, answers] of packed as readonly PackedClient[]) {
      const client: ClientAnswers = { open, forgotten, usedMs, answers: new Map(), size: 0 };
      this.#clients.set(id, client);
      this.#lastMs = usedMs;
      for (const [number, index, results, note, put] of answers) {
        const answer: StoredResult = { index, results, note, topic: put === null ? null : recordOfPut(put) };
        client.answers.set(number, answer);
        client.size += sizeOf(answer);
        this.#size += sizeOf(answer);
      }
    }
  }
}

/** Deletes the first keys or copies the others, whichever are fewer: deleting 65,536 keys takes 20 ms. */
function withoutFirst<K, V>(map: Map<K, V>, count: number): Map<K, V> {
  let left = count;
  if (2 * count > map.size) {
    const rest = new Map<K, V>();
    map.forEach((value, key) => {
      if (left-- <= 0) rest.set(key, value);
    });
    return rest;
  }
  for (const key of map.keys()) {
    if (left-- === 0) break;
    map.delete(key);
  }
  return map;
}

function packResult([number, { index, results, note, topic }]: [number, StoredResult]): PackedResult {
  return [number, index, results, note, topic === null ? null : putOfRecord(topic)];
}

/** Approximate memory of an empty answer, and of one share in a topic's placement, in numbers. */
const ANSWER_SIZE = 16;
const SHARE_SIZE = 8;

function sizeOf({ results, note, topic }: StoredResult): number {
  return ANSWER_SIZE + results.length + note.length + (topic === null ? 0 : SHARE_SIZE * (1 + topic.placement.length));
}
