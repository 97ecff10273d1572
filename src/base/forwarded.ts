/**
 * A broker on loopback needs no `clientAccess`, because only its own machine reaches it. A proxy or a tunnel ends that,
 * so such a broker refuses what they forward. One that adds no header cannot be recognised.
 */

const PROXY_HEADERS = ['forwarded', 'x-forwarded-for', 'x-forwarded-host', 'x-forwarded-proto', 'x-real-ip', 'via'];

export const FORWARDED_REFUSAL =
  "the request came through a proxy, but the broker's setting clientAccess is not set. Set it to enforce, so that clients log in, or to open, so that every client of the proxy may read, send and delete";

/** @param header gets a name in lower case */
export function isForwarded(header: (name: string) => unknown): boolean {
  return PROXY_HEADERS.some((name) => header(name) !== undefined);
}
