import { afterEach, expect, test } from 'vitest';
import type { Listener, PortTls, StreamConnection, StreamHandlers } from '../../../../src/io/net.ts';
import { nodeIo } from '../../../../src/io/node/io.ts';
import { NodeNet } from '../../../../src/io/node/net.ts';
import { PeerLink } from '../../../../src/replica/peers/peer-link.ts';
import { authority } from '../../../tools/support/certificates.ts';
import { NotedPortTls } from '../../../tools/support/port-tls.ts';

const HOST = '127.0.0.1';
const { clock, random } = nodeIo();
const open: { close(): unknown }[] = [];
afterEach(async () => {
  for (const each of open.splice(0)) await each.close();
});

function netWith(mode: PortTls['mode'] | 'off'): { net: NodeNet; tls: NotedPortTls | undefined } {
  // Each replica has a certificate of its own CA, which the others do not know.
  const tls = mode === 'off' ? undefined : new NotedPortTls(mode, authority().issue());
  return { net: new NodeNet({ peers: tls }), tls };
}

class End {
  readonly link: PeerLink;
  /** 'ready', or why the link was refused or closed. */
  readonly outcome: Promise<string>;
  connection: StreamConnection | null = null;

  constructor(role: 'dialer' | 'acceptor') {
    const { promise, resolve } = Promise.withResolvers<string>();
    this.outcome = promise;
    this.link = new PeerLink({
      role,
      own: {
        clusterId: 'test',
        brokerName: 'a',
        replicaId: role === 'dialer' ? 1 : 2,
        incarnation: role,
        formedWith: null,
      },
      secret: 'the same',
      random,
      clock,
      events: {
        ready: () => resolve('ready'),
        refused: resolve,
        closed: () => resolve('closed'),
        message: () => undefined,
        append: () => true,
        clock: () => undefined,
        snapshotSlice: () => undefined,
        repair: () => undefined,
      },
    });
    open.push({ close: () => this.link.destroy() });
  }

  attach(connection: StreamConnection): StreamHandlers {
    this.connection = connection;
    this.link.attach(connection);
    return this.link.streamHandlers;
  }
}

async function listen(net: NodeNet, accept: (connection: StreamConnection) => StreamHandlers): Promise<number> {
  const listener: Listener = await net.listenStream(HOST, 0, accept);
  open.push(listener);
  return listener.port;
}

function dial(net: NodeNet, port: number): End {
  const end = new End('dialer');
  end.attach(net.dialStream(HOST, port, end.link.streamHandlers));
  return end;
}

test.each([
  ['optional', 'optional', 'ready', true],
  ['required', 'optional', 'ready', true],
  ['optional', 'required', 'ready', true],
  ['optional', 'off', 'ready', false],
  ['off', 'optional', 'ready', false],
  ['off', 'required', 'closed', false],
  ['required', 'off', 'closed', false],
] as const)('a replica with peerTls %s dials one with %s: %s', async (dialler, acceptor, outcome, isEncrypted) => {
  const accepted: End[] = [];
  const other = netWith(acceptor);
  const port = await listen(other.net, (connection) => {
    accepted.push(new End('acceptor'));
    return (accepted.at(-1) as End).attach(connection);
  });
  const dialling = dial(netWith(dialler).net, port);
  expect(await dialling.outcome).toBe(outcome);
  expect(dialling.connection?.binding !== undefined).toBe(isEncrypted);
  if (outcome === 'ready') {
    // A replica without TLS first gets a connection that it cannot read.
    expect(await accepted.at(-1)?.outcome).toBe('ready');
    expect(accepted.at(-1)?.connection?.binding).toEqual(dialling.connection?.binding);
  }
  if (other.tls !== undefined) expect(other.tls.plain.accepted).toBe(outcome === 'ready' && !isEncrypted ? 1 : 0);
});

test.each([
  ['passes encrypted bytes on', 'off', 'ready'],
  [
    'decrypts the traffic between two replicas',
    'required',
    'refused: the peer has a different secret .* or another process decrypts',
  ],
] as const)('a relay that %s', async (_what, relayTls, outcome) => {
  const accepting = new End('acceptor');
  const port = await listen(netWith('required').net, (connection) => accepting.attach(connection));
  const relay = netWith(relayTls).net;
  const relayPort = await listen(relay, (incoming) => {
    const early: Uint8Array[] = [];
    let onward: StreamConnection | null = null;
    relay.dialStream(HOST, port, {
      onOpen: (connection) => {
        onward = connection;
        for (const bytes of early) connection.write(bytes);
      },
      onData: (_, bytes) => incoming.write(Uint8Array.from(bytes)),
      onClose: () => incoming.destroy(),
    });
    return {
      onData: (_, bytes) => {
        const copy = Uint8Array.from(bytes);
        if (onward === null) early.push(copy);
        else onward.write(copy);
      },
      onClose: () => onward?.destroy(),
    };
  });
  expect(await dial(netWith('required').net, relayPort).outcome).toMatch(new RegExp(outcome));
});

test('silent connections to the peer port are bounded', async () => {
  const { net, tls } = netWith('required');
  const port = await listen(net, () => ({ onData: () => undefined, onClose: () => undefined }));
  const closed = Promise.withResolvers<void>();
  for (let each = 0; each < 65; each++) {
    const connection = new NodeNet().dialStream(HOST, port, {
      onData: () => undefined,
      onClose: () => closed.resolve(),
    });
    open.push({ close: () => connection.destroy() });
  }
  await closed.promise;
  expect(new Set(tls?.refusals)).toEqual(new Set([`${HOST}: too many connections have not finished their handshake`]));
});
