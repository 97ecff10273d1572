import { createSocket, type Socket } from 'node:dgram';
import { lookup as lookupAddress } from 'node:dns/promises';
import { isIP } from 'node:net';
import type { DatagramHandler, DatagramSocket } from '../net.ts';
import { MAX_DATAGRAM_BYTES } from '../net.ts';
import { bindTo, plainAddress } from './any-address.ts';
import { lastAddressOf } from './names.ts';

/** Maximum number of names for which a datagram waits. Datagrams to further unknown names are dropped. */
const MAX_WAITING = 1_024;
const WILDCARDS: Readonly<Record<string, string>> = { '0.0.0.0': '127.0.0.1', '::': '::1' };

/**
 * Whether an address is invalid, so that Node would throw instead of dropping the datagram. Such addresses come from
 * outside: a replayed datagram may have the source port 0, and a seed at port 65535 would have its gossip port one
 * higher.
 */
function isNone(host: string, port: number): boolean {
  return port < 1 || port > 65_535 || host.includes('\0');
}

/** Opens a UDP socket. If `host` is a name, its first address is bound. */
export async function listenDatagrams(
  host: string,
  port: number,
  onDatagram: DatagramHandler,
): Promise<DatagramSocket> {
  const address = isIP(host) === 0 ? (await lookupAddress(host)).address : host;
  return bindTo(address, (own) => listen(own, port, onDatagram));
}

function bound(address: string, port: number): Promise<Socket> {
  const socket = createSocket({ type: isIP(address) === 6 ? 'udp6' : 'udp4' });
  return new Promise((done, fail) => {
    socket.once('error', (error) => {
      socket.close();
      fail(error);
    });
    socket.bind({ address, port }, () => {
      socket.removeAllListeners('error');
      // Later errors concern single datagrams, and the socket stays usable.
      socket.on('error', () => {});
      done(socket);
    });
  });
}

async function listen(own: string, port: number, onDatagram: DatagramHandler): Promise<DatagramSocket> {
  const socket = await bound(own, port);
  // A socket on `::` can send to both families. One on a single IPv6 address cannot send to IPv4 addresses.
  const family = own === '::' ? 0 : isIP(own);
  /** For each name without an address, the newest datagram. Older ones are dropped. */
  const waiting = new Map<string, { readonly bytes: Buffer; readonly port: number }>();
  let closed = false;

  const transmit = (bytes: Uint8Array, address: string, toPort: number): void => {
    const mapped = family === 0 && isIP(address) === 4 ? `::ffff:${address}` : address;
    // An unreachable host or a full socket buffer is a lost datagram.
    socket.send(bytes, toPort, mapped, () => {});
  };
  const sendToName = (bytes: Buffer, name: string, toPort: number): void => {
    const resolved = (address: string | null): void => {
      const newest = waiting.get(name);
      waiting.delete(name);
      if (!closed && newest !== undefined && address !== null) transmit(newest.bytes, address, newest.port);
    };
    const address = waiting.has(name) ? null : lastAddressOf(name, family, resolved);
    if (address !== null) transmit(bytes, address, toPort);
    else if (waiting.has(name) || waiting.size < MAX_WAITING) waiting.set(name, { bytes, port: toPort });
  };

  socket.on('message', (bytes, from) => onDatagram(bytes, plainAddress(from.address), from.port));
  return {
    port: socket.address().port,
    send: (bytes, toHost, toPort) => {
      if (closed || bytes.length > MAX_DATAGRAM_BYTES || isNone(toHost, toPort)) return;
      const target = WILDCARDS[toHost] ?? toHost;
      // Copies the bytes, because Node may pass them to the system after this call.
      if (isIP(target) !== 0) transmit(Buffer.from(bytes), target, toPort);
      else sendToName(Buffer.from(bytes), target, toPort);
    },
    close: () =>
      new Promise((over) => {
        if (closed) over();
        else {
          closed = true;
          socket.close(() => over());
        }
      }),
  };
}
