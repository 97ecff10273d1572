import { counted } from '../../base/counted.ts';
import type { HandlerError, Refused } from '../../protocol/operations/diagnosis.ts';

const sentence = (text: string): string => (/[.!?]$/.test(text) ? text : `${text}.`);

function ago(ms: number): string {
  if (ms < 1_000) return 'just now';
  if (ms < 120_000) return `${Math.floor(ms / 1_000)} s ago`;
  return `${Math.floor(ms / 60_000)} min ago`;
}

function askerText(user: string, client: string): string {
  if (user === '') return client === '' ? '' : ` of ${client}`;
  return ` of user ${user}${client === '' ? '' : ` from ${client}`}`;
}

export function refusedText({ code, count, operation, user, client, agoMs, detail }: Refused): string {
  const what = operation === 'hello' ? 'connection' : `${operation} request`;
  const last = `${/^[aeiou]/.test(what) ? 'An' : 'A'} ${what}${askerText(user, client)} was refused ${ago(agoMs)}`;
  return sentence(`${last} (${code}${count === 1 ? '' : `, ${counted(count, 'time')}`}): ${detail}`);
}

export function handlerErrorText(
  { client, topic, reason, agoMs }: HandlerError,
  noun: 'message' | 'job' = 'message',
): string {
  return sentence(
    `The handler of ${client} failed on a ${noun} of ${topic} ${ago(agoMs)}${reason === '' ? '' : `: ${reason}`}`,
  );
}
