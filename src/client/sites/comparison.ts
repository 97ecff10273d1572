import { Op, type RequestBody, type ResponseBody } from '../../protocol/operations.ts';
import type { Link } from '../connections/link.ts';

type Standing = ResponseBody<'siteStanding'>;

/**
 * Asks the leaders that two sites have for one broker group which of them is replaced. If that one still serves, it
 * gets the other one's proof, and stops.
 * @returns `replaced` null: neither is. null: one of them did not answer
 */
export async function compareSites(
  a: Link,
  b: Link,
  timeoutMs: number,
): Promise<{ readonly replaced: Link | null } | null> {
  const ask = (link: Link, body: RequestBody<'siteStanding'>): Promise<Standing | null> =>
    new Promise((resolve) => link.request(Op.siteStanding, body, timeoutMs, (_error, answer) => resolve(answer)));
  const stop = async (
    replaced: Link,
    { isStopped, challenge }: Standing,
    serving: Link,
  ): Promise<{ readonly replaced: Link } | null> => {
    if (isStopped) return { replaced };
    const signed = await ask(serving, { challenge });
    const told = signed?.proof === undefined ? signed : await ask(replaced, { proof: signed.proof });
    return told && { replaced };
  };

  const [ofA, ofB] = await Promise.all([ask(a, {}), ask(b, {})]);
  if (ofA === null || ofB === null) return null;
  if (ofA.generation === ofB.generation) return { replaced: null };
  return ofA.generation < ofB.generation ? stop(a, ofA, b) : stop(b, ofB, a);
}
