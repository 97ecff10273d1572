import { LedgerError } from './errors.ts';
import { checkUserGroupName } from './names.ts';
import { MAX_SCHEDULED_MESSAGE_BYTES, type MessageTemplate } from './operations/schedules.ts';
import { checkKey, checkTag, checkUserProperties, PROPERTY_HEADER_BYTES } from './properties.ts';

/**
 * Checks the message of a schedule. The broker does so too, because it is the one that encodes the batches.
 * @throws LedgerError
 */
export function checkTemplate({
  bodyBase64,
  tag,
  keys,
  orderingKey,
  properties,
  keepResultIn,
  stateOnly,
}: MessageTemplate): void {
  if (keepResultIn !== undefined) checkUserGroupName(keepResultIn);
  else if (stateOnly === true)
    throw new LedgerError('BAD_REQUEST', 'stateOnly needs keepResultIn, with the name of a group');
  if (tag !== undefined) checkTag(tag);
  for (const key of keys) checkKey(key);
  checkUserProperties(properties.map(({ name, value }) => [name, value]));
  const texts = [
    tag ?? '',
    keys.join(' '),
    orderingKey ?? '',
    ...properties.flatMap(({ name, value }) => [name, value]),
  ];
  const sizeBytes =
    Buffer.byteLength(bodyBase64, 'base64') +
    Buffer.byteLength(texts.join('')) +
    properties.length * PROPERTY_HEADER_BYTES;
  if (sizeBytes <= MAX_SCHEDULED_MESSAGE_BYTES) return;
  throw new LedgerError(
    'MESSAGE_TOO_LARGE',
    `the message of the schedule has ${sizeBytes} bytes; the limit is ${MAX_SCHEDULED_MESSAGE_BYTES}: store the data elsewhere and send a reference`,
  );
}
