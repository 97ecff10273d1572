import { badField, u53 } from './schema.ts';

/**
 * Identifies a request across all its attempts, whichever leader they reach. The broker group remembers the answer of
 * the first attempt that was applied. Fifth element of the header of operations with `isRemembered`.
 */
export interface RequestKey {
  /** 53 random bits of this client instance. The client id would not do, because users choose it. */
  readonly client: number;
  /** Counts the requests, from 1. */
  readonly number: number;
  /** Lowest number of a request that is still unanswered: answers to earlier requests need not be remembered. */
  readonly open: number;
}

export function encodeKey({ client, number, open }: RequestKey): readonly number[] {
  return [client, number, open];
}

/** @throws LedgerError BAD_REQUEST */
export function decodeKey(wire: unknown): RequestKey {
  if (!Array.isArray(wire) || wire.length < 3) throw badField('request key');
  const [client, number, open] = wire as readonly unknown[];
  return { client: u53(client, 'client'), number: u53(number, 'number'), open: u53(open, 'open') };
}
