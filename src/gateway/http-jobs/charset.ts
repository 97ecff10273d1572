import { isUtf8 } from 'node:buffer';
import { decoderOf, markedCharsetOf } from '../../client/body-text.ts';
import { JOB_PROPERTIES, type JobMessage } from '../../client/producing/dedup.ts';
import { Property } from '../../protocol/properties.ts';
import { HttpRefusal } from './answers.ts';
import type { JobHead } from './request.ts';
import { isStrict } from './request-options.ts';

const CHARSET = /;\s*charset\s*=\s*"?([^\s";]+)/i;
const JSON_TYPE = /^[^;]*[/+]json\s*(;|$)/i;
/** Some libraries add a charset to every type, also to that of an image. */
const TEXT_TYPE = /^text\/|^[^;]*(json|xml|yaml|csv|script|sql|graphql|urlencoded)\s*(;|$)/i;
const ESCAPE = 0x1b;
const UNREADABLE =
  'the JSON is not UTF-8, so workers may read it wrongly: send UTF-8, or name its charset in Content-Type';

export interface BodyCharset {
  /** For add(). */
  readonly options?: Pick<JobMessage, typeof JOB_PROPERTIES>;
  readonly warning?: string;
}

/** Finds what a worker must know to read the body as text. The bytes stay as they are. @throws HttpRefusal 415 */
export function charsetOf(headers: JobHead['headers'], body: Uint8Array): BodyCharset {
  const type = headers['content-type'] ?? '';
  const label = CHARSET.exec(type)?.[1];
  const isText = (label === undefined ? JSON_TYPE : TEXT_TYPE).test(type);
  if (!isText) return {};

  const declared = markedCharsetOf(body) ?? (label === undefined ? null : decoderOf(label))?.encoding ?? 'utf-8';
  if (declared !== 'utf-8' && !isMislabelledUtf8(body, declared))
    return { options: { [JOB_PROPERTIES]: [[Property.charset, declared]] } };
  if (!JSON_TYPE.test(type) || isUtf8(body)) return {};

  // A worker may decode such bytes itself, so only the sender can ask for a refusal.
  if (isStrict(headers)) throw new HttpRefusal(415, 'BAD_REQUEST', UNREADABLE);
  return { warning: UNREADABLE };
}

/**
 * Some libraries declare Latin-1 whatever they send. Only in two kinds of charset is a text also valid UTF-8 with
 * another meaning.
 */
function isMislabelledUtf8(body: Uint8Array, declared: string): boolean {
  if (declared.startsWith('utf-16') && body.includes(0)) return false;
  return !(declared === 'iso-2022-jp' && body.includes(ESCAPE)) && isUtf8(body);
}
