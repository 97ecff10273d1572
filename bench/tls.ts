/**
 * CPU time of sending 1 GiB over one connection, with and without TLS, both ends together:
 * `node bench/tls.ts [rounds]`. Prints the medians of rounds that alternate between the two.
 */
import { resolveConfig } from '../src/config.ts';
import type { PortTls } from '../src/io/net.ts';
import { DialTls } from '../src/io/node/dial-tls.ts';
import { nodeIo } from '../src/io/node/io.ts';
import { NodeNet } from '../src/io/node/net.ts';
import { BrokerTls } from '../src/server/security/broker-tls.ts';

const HOST = '127.0.0.1';
const TOTAL_BYTES = 1024 ** 3;
const CHUNK = new Uint8Array(256 * 1024).fill(7);
/** Chunks that are queued at the sender, as in a busy link between replicas. */
const QUEUED = 8;

interface Sender {
  write(bytes: Uint8Array, onFlushed: () => void): void;
}

function sendAll(sender: Sender): void {
  let left = TOTAL_BYTES / CHUNK.length;
  const next = (): void => {
    if (left-- > 0) sender.write(CHUNK, next);
  };
  for (let each = 0; each < QUEUED; each++) next();
}

/** Counts received bytes, and ends the connection when all have arrived. */
function counter(done: () => void): (connection: { destroy(): void }, bytes: Uint8Array) => void {
  let received = 0;
  return (connection, bytes) => {
    received += bytes.length;
    if (received < TOTAL_BYTES) return;
    connection.destroy();
    done();
  };
}

/** The leader sends to a follower, which has dialled it. */
async function replication(tls: PortTls | undefined): Promise<void> {
  const net = new NodeNet({ peers: tls });
  const accept = () => ({ onOpen: sendAll, onData: () => undefined, onClose: () => undefined });
  const listener = await net.listenStream(HOST, 0, accept);
  await new Promise<void>((done) => {
    net.dialStream(HOST, listener.port, { onData: counter(done), onClose: () => undefined });
  });
  await listener.close();
}

/** A client sends to a broker. */
async function client(tls: PortTls | undefined): Promise<void> {
  const { promise, resolve } = Promise.withResolvers<void>();
  const accept = () => ({ onFrame: counter(resolve), onClose: () => undefined });
  const listener = await new NodeNet({ clients: tls }).listenFrames(HOST, 0, CHUNK.length, accept);
  const trust = tls === undefined ? new DialTls() : new DialTls({ ca: tls.keys().cert, servername: 'ledgermq' });
  new NodeNet({}, trust).dialFrames(`${tls === undefined ? 'ws' : 'wss'}://${HOST}:${listener.port}`, CHUNK.length, {
    onOpen: (connection) => sendAll({ write: (bytes, onFlushed) => connection.send(bytes, onFlushed) }),
    onFrame: () => undefined,
    onClose: () => undefined,
  });
  await promise;
  await listener.close();
}

async function cpuSeconds(run: () => Promise<void>): Promise<number> {
  const before = process.cpuUsage();
  await run();
  const { user, system } = process.cpuUsage(before);
  return (user + system) / 1e6;
}

const median = (values: readonly number[]): number =>
  [...values].sort((a, b) => a - b)[Math.floor(values.length / 2)] as number;

const rounds = Number(process.argv[2] ?? 5);
const config = resolveConfig({ flags: { peerTls: 'optional' } });
const tls = (await BrokerTls.open(config, nodeIo(), () => undefined)).port('peer');
for (const [name, run] of Object.entries({ replication, client })) {
  const [plain, encrypted]: [number[], number[]] = [[], []];
  for (let round = 0; round < rounds; round++) {
    plain.push(await cpuSeconds(() => run(undefined)));
    encrypted.push(await cpuSeconds(() => run(tls)));
  }
  console.log(JSON.stringify({ connection: name, plainCpuSeconds: median(plain), tlsCpuSeconds: median(encrypted) }));
}
