/**
 * The attributes of a topic in RocketMQ. A name with `+` sets one, and a name with `-` resets it. An export has the
 * bare names.
 */
import { invalid } from './common.ts';

export type Attributes = readonly (readonly [name: string, value: string])[];

/** A normal topic takes messages of every type. */
const NORMAL_TYPES: readonly string[] = ['NORMAL', 'DELAY', 'TRANSACTION', 'MIXED', 'UNSPECIFIED'];
const MAX_QUOTED = 64;

/** Parses the form of headers: `+a=1,-b`. */
export function parseAttributes(text: string): Attributes {
  return text
    .split(',')
    .filter((pair) => pair !== '')
    .map((pair) => {
      const [name = '', ...value] = pair.split('=');
      return [name, value.join('=')];
    });
}

/**
 * @returns undefined if the attributes leave the type as it is
 * @throws RemotingError for an attribute that asks for behaviour which the topic would not have
 */
export function messageTypeOf(attributes: Attributes): 'normal' | 'fifo' | undefined {
  let type: 'normal' | 'fifo' | undefined;
  for (const [signed, value] of attributes) {
    const name = signed.replace(/^[+-]/, '');
    const isReset = signed.startsWith('-');
    const refuse = (remedy: string): Error =>
      invalid(`the attribute ${JSON.stringify(`${name}=${value}`.slice(0, MAX_QUOTED))} is not supported: ${remedy}`);
    switch (name) {
      case 'message.type':
        if (!isReset && value !== 'FIFO' && !NORMAL_TYPES.includes(value))
          throw refuse(`the types are FIFO, ${NORMAL_TYPES.join(', ')}`);
        type = !isReset && value === 'FIFO' ? 'fifo' : 'normal';
        break;
      case 'queue.type':
        // It chooses only how RocketMQ indexes a queue.
        break;
      case 'cleanup.policy':
        if (!isReset && value !== 'DELETE') throw refuse('topics are not compacted, so leave it out');
        break;
      case 'reserve.time':
        if (!isReset && value !== '-1') throw refuse('leave it out, and use `ledgermq retention set`');
        break;
      default:
        throw refuse('the attributes of a topic are message.type, queue.type, cleanup.policy and reserve.time');
    }
  }
  return type;
}
