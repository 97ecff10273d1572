/**
 * The floor: the smallest job queue in Node that replicates. It shows what Node and the machine allow, and is no broker.
 * `node replica.ts LOG_FILE PORT [FOLLOWER_PORT FOLLOWER_PORT]`
 *
 * Like LedgerMQ, it has clients on WebSockets, checksums at each hop, three synced logs, and a worker whose
 * acknowledgements are logged. It has no terms, elections, recovery, topics, indexes, retries, timeouts or limits.
 *
 * The leader joins the jobs of one turn into a group, sends that to both followers, and writes it to its own log. Each
 * follower answers with the number of its newest durable group. When two replicas have a group, the leader confirms its
 * jobs and sends them to the worker.
 */
import { once } from 'node:events';
import { connect, createServer, type Socket } from 'node:net';
import { type WebSocket, WebSocketServer } from 'ws';
import { HEADER_BYTES, readFrames, seal, verify } from './frame.ts';
import { Log } from './log.ts';

interface Add {
  readonly client: WebSocket;
  readonly job: Buffer;
}

const HOST = '127.0.0.1';
/** As in LedgerMQ. Further jobs wait for a commit, and so share a larger group. */
const MAX_GROUPS_IN_FLIGHT = 3;
const EMPTY_HEADER = Buffer.alloc(HEADER_BYTES);

class Leader {
  readonly #log: Log;
  readonly #followers: readonly Socket[];
  /** The newest durable group of each replica. The leader is the first. */
  readonly #durable = [0, 0, 0];
  /** The adds of each group that is closed and not committed, oldest first. */
  readonly #inFlight: Add[][] = [];
  #closedGroups = 0;
  #open = { entries: [EMPTY_HEADER] as Buffer[], adds: [] as Add[] };
  #willClose = false;
  readonly #ready: Buffer[] = [];
  #worker: WebSocket | null = null;

  constructor(path: string, followerPorts: readonly number[]) {
    this.#log = new Log(path, (group) => this.#onDurable(0, group));
    this.#followers = followerPorts.map((port, at) =>
      connect({ port, host: HOST, noDelay: true }).on('data', (numbers: Buffer) =>
        this.#onDurable(at + 1, numbers.readUInt32LE(numbers.length - 4)),
      ),
    );
  }

  serveAdder(client: WebSocket): void {
    client.on('message', (job: Buffer) => {
      verify(job);
      this.#open.entries.push(job);
      this.#open.adds.push({ client, job });
      this.#closeSoon();
    });
  }

  /** No answer waits for acknowledgements, so they close no group, and are logged with the next jobs. */
  serveWorker(worker: WebSocket): void {
    this.#worker = worker.on('message', (acknowledgements: Buffer) => this.#open.entries.push(acknowledgements));
  }

  #closeSoon(): void {
    if (this.#willClose || this.#open.adds.length === 0) return;
    this.#willClose = true;
    setImmediate(() => this.#closeGroup());
  }

  #closeGroup(): void {
    this.#willClose = false;
    if (this.#inFlight.length >= MAX_GROUPS_IN_FLIGHT) return;
    const group = seal(Buffer.concat(this.#open.entries), ++this.#closedGroups);
    this.#inFlight.push(this.#open.adds);
    this.#open = { entries: [EMPTY_HEADER], adds: [] };

    for (const follower of this.#followers) follower.write(group);
    this.#log.append(group);
  }

  #onDurable(replica: number, group: number): void {
    this.#durable[replica] = group;
    const committed = this.#durable.toSorted((left, right) => left - right)[1] as number;
    while (this.#closedGroups - this.#inFlight.length < committed) {
      for (const { client, job } of this.#inFlight.shift() as Add[]) {
        // The answer is the job's number.
        client.send(job.subarray(4, 8));
        this.#ready.push(job);
      }
    }

    if (this.#ready.length > 0) this.#worker?.send(Buffer.concat(this.#ready.splice(0)));
    this.#closeSoon();
  }
}

function lead(path: string, port: number, followerPorts: readonly number[]): WebSocketServer {
  const leader = new Leader(path, followerPorts);
  return new WebSocketServer({ host: HOST, port }).on('connection', (socket, { url }) => {
    // The application ends without closing its connections.
    socket.on('error', () => {});
    if (url === '/work') leader.serveWorker(socket);
    else leader.serveAdder(socket);
  });
}

function follow(path: string, port: number): ReturnType<typeof createServer> {
  let leader: Socket;
  const log = new Log(path, (group) => leader.write(new Uint8Array(Uint32Array.of(group).buffer)));
  const append = (group: Buffer): void => log.append(group);

  return createServer({ noDelay: true }, (socket) => {
    let rest: Buffer = Buffer.alloc(0);
    leader = socket.on('data', (chunk: Buffer) => {
      rest = readFrames(rest.length === 0 ? chunk : Buffer.concat([rest, chunk]), append);
    });
  }).listen(port, HOST);
}

const [path = '', ...ports] = process.argv.slice(2);
const [port = 0, ...followerPorts] = ports.map(Number);
await once(followerPorts.length > 0 ? lead(path, port, followerPorts) : follow(path, port), 'listening');
console.log('listening');
