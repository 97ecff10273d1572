import { readU32 } from '../base/bytes.ts';
import { findPropertyRange, Property } from './properties.ts';
import { BatchFlag, batchFlags, Unit, unitAt } from './record-batch.ts';

/*
 * A delayed half message has its delay in a property, because released consumers reject a batch with the flags of both
 * a transaction and a delay. Released brokers would ignore that property. So such a message names its producer group in
 * Property.delayedProducerGroup and not in Property.producerGroup: they refuse it then.
 */

/** When a batch is delivered: a BatchFlag and its delay. */
export interface Deferral {
  readonly flag: number;
  readonly delay: number;
}

const NAMES: ReadonlyMap<number, string> = new Map([
  [BatchFlag.delayMs, Property.timerDelayMs],
  [BatchFlag.deliverAt, Property.timerDeliverMs],
  [BatchFlag.delayLevel, Property.delayLevel],
]);
const POSITIVE = /^[1-9]\d{0,15}$/;

type Properties = readonly (readonly [name: string, value: string])[];

/** @param properties the reserved properties of the half message without a delay */
export function withHalfDelay(properties: Properties, { flag, delay }: Deferral): Properties {
  return [
    ...properties.map(
      ([name, value]) => [name === Property.producerGroup ? Property.delayedProducerGroup : name, value] as const,
    ),
    [NAMES.get(flag) as string, String(delay)],
  ];
}

/**
 * @param batch at least up to the end of its properties
 * @returns null unless it is a half message with a valid delay
 */
export function halfDelayOf(batch: Uint8Array): Deferral | null {
  if ((batchFlags(batch, 0) & BatchFlag.half) === 0) return null;
  const from = unitAt(0, 1) + readU32(batch, unitAt(0, 0) + Unit.propertiesAt);
  const to = Math.min(batch.length, from + readU32(batch, unitAt(0, 0) + Unit.propertiesBytes));
  if (findPropertyRange(batch, from, to, Property.delayedProducerGroup) === null) return null;
  for (const [flag, name] of NAMES) {
    const value = findPropertyRange(batch, from, to, name);
    if (value === null) continue;
    const text = Buffer.from(batch.subarray(value.from, value.to)).toString('latin1');
    return POSITIVE.test(text) && Number.isSafeInteger(Number(text)) ? { flag, delay: Number(text) } : null;
  }
  return null;
}
