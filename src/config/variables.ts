import { nearestName, typosBetween } from '../base/nearest.ts';
import { rocketmqAdvice } from './rocketmq-names.ts';

const PREFIX = 'LEDGERMQ_';
/**
 * Variables that the program reads, but that are not settings of a broker. LEDGERMQ_CI has no effect, and is only
 * accepted.
 */
const OTHER_VARIABLES = [
  'LEDGERMQ_ENDPOINT',
  'LEDGERMQ_CONTEXT',
  'LEDGERMQ_RELAY',
  'LEDGERMQ_USER',
  'LEDGERMQ_PASSWORD_FILE',
  'LEDGERMQ_DEBUG',
  'LEDGERMQ_CI',
];
const TEST_PREFIX = 'LEDGERMQ_TEST_';

/**
 * Kubernetes sets such variables in each container for each service. These belong to services whose names begin with
 * ledgermq.
 */
const SERVICE_VARIABLE =
  /^LEDGERMQ(_[A-Z0-9_]+)?_(SERVICE_HOST|SERVICE_PORT(_[A-Z0-9_]+)?|PORT_\d+_(TCP|UDP|SCTP)(_(PROTO|PORT|ADDR))?)$/;
const SERVICE_ADDRESS = /^(tcp|udp|sctp):\/\//;

/**
 * Whether Kubernetes set the variable for a service: `LEDGERMQ_PORT=tcp://10.0.0.1:7460` belongs to a service called
 * ledgermq, and is not a port.
 */
export function isServiceVariable(name: string, value: string): boolean {
  return SERVICE_VARIABLE.test(name) || (/_PORT$/.test(name) && SERVICE_ADDRESS.test(value));
}

const MAX_TYPOS = 2;

export interface UnknownVariable {
  /** The known variable with a similar name; null if there is none. */
  readonly meant: string | null;
  /** It differs from that one only in a letter or two. Otherwise it may belong to an application. */
  readonly isTypo: boolean;
  /** For a warning or an error. */
  readonly text: string;
}

/**
 * Returns the variables with this program's prefix that have no effect.
 * @param known variables of all settings
 */
export function unknownVariables(
  env: Readonly<Record<string, string | undefined>>,
  known: readonly string[],
): UnknownVariable[] {
  const all = [...known, ...OTHER_VARIABLES];
  return Object.entries(env).flatMap(([name, value]) => {
    const ours = name.toUpperCase().startsWith(PREFIX) && !name.startsWith(TEST_PREFIX);
    if (!ours || value === undefined || all.includes(name) || isServiceVariable(name, value)) return [];

    const nearest = nearestName(
      name.slice(PREFIX.length),
      all.map((one) => one.slice(PREFIX.length)),
    );
    const meant = nearest === null ? null : PREFIX + nearest;
    const guess = meant === null ? '' : `; did you mean ${meant}? Otherwise unset it`;
    const advice = rocketmqAdvice(name.slice(PREFIX.length)) ?? guess;
    const isTypo = meant !== null && typosBetween(name.toUpperCase(), meant) <= MAX_TYPOS;
    return [{ meant, isTypo, text: `the variable ${name} has no effect, because there is no such setting${advice}` }];
  });
}
