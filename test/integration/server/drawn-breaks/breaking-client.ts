import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import { Duplex } from 'node:stream';
import { setTimeout as sleep } from 'node:timers/promises';
import { connect as connectTls } from 'node:tls';
import type { Prng } from '../../../sim/prng.ts';

const HOST = '127.0.0.1';
/** A client's writes in a handshake of TLS 1.3. */
const HANDSHAKE_WRITES = 2;
/** It has the header of a TLS record, but cannot be decrypted. */
const DAMAGED_RECORD = Buffer.concat([Buffer.from([0x17, 3, 3, 0, 32]), Buffer.alloc(32)]);

/** Each way sends the last bytes together with the break, so that the server can meet both in one turn. */
const WAYS: readonly ((socket: Socket, last: Buffer) => void)[] = [
  (socket, last) => socket.write(last, () => socket.resetAndDestroy()),
  (socket, last) => socket.write(last, () => socket.destroy()),
  (socket, last) => socket.end(last),
  (socket, last) => socket.end(Buffer.concat([last, DAMAGED_RECORD])),
];

/**
 * Sends a script to a port, and breaks the connection in or after a drawn write, which may belong to the TLS handshake.
 * @returns the socket. It is still open if only its sending side has ended, because closing it is the server's duty
 */
export async function breakConnection(prng: Prng, port: number, script: Buffer[], usesTls: boolean): Promise<Socket> {
  // The first piece most often has the head of a request, after which the socket passes to other code.
  const firstPiece = (usesTls ? HANDSHAKE_WRITES : 0) + 1;
  let writesLeft = prng.chance(0.4) ? firstPiece : prng.between(1, firstPiece + script.length - 1);
  const sentShare = prng.chance(0.7) ? 1 : prng.unit();
  const way = prng.pick(WAYS);
  // With a pause, the server usually answers one write before it gets the next.
  const pauseMs = prng.pick([0, 5]);

  const socket = connect({ host: HOST, port, allowHalfOpen: true, noDelay: true });
  const ended = Promise.withResolvers<void>();
  for (const event of ['error', 'end', 'finish', 'close']) socket.on(event, () => ended.resolve());
  await once(socket, 'connect');

  const write = (bytes: Buffer, _: unknown, done: () => void): void => {
    if (--writesLeft > 0) socket.write(bytes, () => void sleep(pauseMs).then(done));
    else way(socket, bytes.subarray(0, Math.floor(bytes.length * sentShare)));
  };
  const line = new Duplex({ read: () => {}, write });
  socket.on('data', (bytes) => line.push(bytes));

  const secure = { socket: line, rejectUnauthorized: false, ALPNProtocols: ['h2', 'http/1.1'] };
  const stream = usesTls ? connectTls(secure) : line;
  stream.on('error', () => {}).resume();
  const sendAll = async (): Promise<void> => {
    if (usesTls) await once(stream, 'secureConnect');
    for (const piece of script) await new Promise((resolve) => stream.write(piece, resolve));
  };

  await Promise.race([ended.promise, sendAll().catch(() => {})]);
  stream.destroy();
  if (socket.writable) socket.end();
  return socket;
}
