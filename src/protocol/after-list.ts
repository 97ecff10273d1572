/**
 * The list of jobs that a job waits for, as the value of its property `after`: the group that obeys it, a space, and
 * deflated JSON in base64.
 *
 * Ten thousand ids must fit into the 32 KiB of a message's properties. The ids that one client gives to the jobs of one
 * queue mostly follow each other. So each job is stored as the number of such a *run*, and the distance from the last
 * id in that run, which deflate well. A short list is one *stored* block, which deflate's format has for data that it
 * leaves as it is. Each step of a chain is read five times, and setting up zlib would be most of that work.
 */
import { deflateRawSync, inflateRawSync } from 'node:zlib';
import { joinMessageId } from './message-id.ts';

export const MAX_AFTER_JOBS = 10_000;
const MAX_NAME_CHARACTERS = 255;
const MAX_JSON_BYTES = 4 * 1024 * 1024;
/** Its length fits into one byte. */
const MAX_STORED_BYTES = 255;
const STORED_HEAD_BYTES = 5;

/** A job with `keepResult`, and the place at which to ask for its outcome. */
export interface NamedJob {
  readonly topic: string;
  readonly group: string;
  readonly brokerName: string;
  readonly msgId: string;
}

export interface EarlierJob extends NamedJob {
  /** Its queue, if it has the topic, group and ordering key of the waiting job. */
  readonly ownKeyIn?: number;
}

export interface AfterList {
  readonly jobs: readonly EarlierJob[];
  /** The handler runs even if some of them have not finished. */
  readonly runsAfterFailures: boolean;
}

export type IdRun = readonly [topic: string, group: string, brokerName: string, idHigh: string, ownKeyIn?: number];
type Packed = readonly [
  runsAfterFailures: boolean,
  runs: readonly IdRun[],
  runOfJob: readonly number[],
  distances: readonly number[],
];

/** RFC 1951, 3.2.4: the last block, stored; its length in 16 bits, and the complement of that. */
const storedHead = (length: number): Buffer => Buffer.of(1, length, 0, 0xff - length, 0xff);

function deflate(json: Buffer): Buffer {
  return json.length > MAX_STORED_BYTES ? deflateRawSync(json) : Buffer.concat([storedHead(json.length), json]);
}

function inflate(bytes: Buffer, maxBytes: number): Buffer {
  const rest = bytes.subarray(STORED_HEAD_BYTES);
  const isStored =
    rest.length <= MAX_STORED_BYTES && storedHead(rest.length).equals(bytes.subarray(0, STORED_HEAD_BYTES));
  return isStored ? rest : inflateRawSync(bytes, { maxOutputLength: maxBytes });
}

export const packAfter = (group: string, packed: Packed): string =>
  `${group} ${deflate(Buffer.from(JSON.stringify(packed))).toString('base64')}`;

/** Whether the workers of a group obey this value of the property. */
export const isAfterFor = (value: string | undefined, group: string): value is string =>
  value?.startsWith(`${group} `) === true;

/** Any sender can write the property, so not even the types are certain. */
function isRun([topic, group, brokerName, idHigh, ownKeyIn = 0]: IdRun): boolean {
  const hasTexts = [topic, group, brokerName, idHigh].every(
    (text) => typeof text === 'string' && text.length <= MAX_NAME_CHARACTERS,
  );
  return hasTexts && Number.isInteger(ownKeyIn);
}

/** @throws Error of any kind if the value is damaged */
function unpackAfter(
  value: string,
  maxBytes = MAX_JSON_BYTES,
): { readonly packed: Packed; readonly sizeBytes: number } {
  const json = inflate(Buffer.from(value.slice(value.indexOf(' ') + 1), 'base64'), maxBytes);
  const packed = JSON.parse(json.toString()) as Packed;
  const [, runs, , distances] = packed;
  if (runs.length > MAX_AFTER_JOBS || !runs.every(isRun) || !distances.every(Number.isSafeInteger))
    throw new Error('no list of jobs');
  return { packed, sizeBytes: json.length };
}

/** @returns `sizeBytes`: of the inflated list. A damaged one names no topic, and may have had the largest size */
export function topicsOfAfter(value: string): { readonly topics: readonly string[]; readonly sizeBytes: number } {
  try {
    const { packed, sizeBytes } = unpackAfter(value);
    const [, runs] = packed;
    return { topics: [...new Set(runs.map(([topic]) => topic))], sizeBytes };
  } catch {
    return { topics: [], sizeBytes: MAX_JSON_BYTES };
  }
}

/** @param maxBytes of the inflated list @throws Error of any kind if the value is damaged, or longer */
export function decodeAfter(value: string, maxBytes?: number): AfterList {
  const [runsAfterFailures, runs, runOfJob, distances] = unpackAfter(value, maxBytes).packed;
  const lows = runs.map(() => 0);
  const jobs = runOfJob.slice(0, MAX_AFTER_JOBS).map((number, at): EarlierJob => {
    const [topic, group, brokerName, high, ownKeyIn] = runs[number] as IdRun;
    lows[number] = (lows[number] as number) + (distances[at] as number);
    return {
      topic,
      group,
      brokerName,
      msgId: joinMessageId(high, lows[number]),
      ...(ownKeyIn !== undefined && { ownKeyIn }),
    };
  });
  return { jobs, runsAfterFailures };
}
