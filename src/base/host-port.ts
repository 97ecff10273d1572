/** Formats `host:port` as in URLs and settings, with an IPv6 address in brackets. */
export function hostPort(host: string, port: number): string {
  return host.includes(':') ? `[${host}]:${port}` : `${host}:${port}`;
}

/**
 * Returns the host of `host:port`, an IPv6 address without brackets. Events use it because the port of a client is
 * arbitrary.
 */
export function hostOf(address: string): string {
  const colon = address.lastIndexOf(':');
  return colon < 0 ? address : address.slice(0, colon).replace(/^\[(.*)\]$/, '$1');
}

/**
 * Whether only this machine reaches the host: `localhost`, 127.0.0.0/8 or `::1`, in any spelling that a URL allows.
 * Other names are not resolved, because their addresses can change.
 */
export function isLoopback(host: string): boolean {
  const normalized = URL.parse(`http://${hostPort(host, 80)}`)?.hostname ?? '';
  return /^(localhost|\[::1\]|127(\.\d+){3})$/.test(normalized);
}
