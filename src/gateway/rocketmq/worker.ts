/**
 * The thread of the gateway: clients of other systems never delay the broker's heartbeats. An error that is not caught
 * here ends the thread. The broker starts it again with the next client.
 */
import { getCACertificates } from 'node:tls';
import { type MessagePort, parentPort, workerData } from 'node:worker_threads';
import type { PortTls } from '../../io/net.ts';
import { DialTls } from '../../io/node/dial-tls.ts';
import { nodeIo } from '../../io/node/io.ts';
import { RocketMqGateway } from './gateway.ts';
import type { SigningUser, SigningUsers } from './logins.ts';
import { ReportingNet } from './reporting-net.ts';
import type { FromGateway, GatewayThreadData, ToGateway } from './thread-messages.ts';

const { keys: firstKeys, tls: mode, trusted, ...settings } = workerData as GatewayThreadData;
const broker = parentPort as MessagePort;
const notify = (message: FromGateway): void => broker.postMessage(message);
const failed = (error: unknown): void =>
  notify({ kind: 'failed', error: error instanceof Error ? (error.stack ?? String(error)) : String(error) });

let keys = firstKeys;
const tls: PortTls = {
  mode,
  keys: () => keys,
  acceptedPlain: () => () => undefined,
  refused: (address, reason) => notify({ kind: 'refused', address, reason }),
};
const dialTls =
  trusted && new DialTls({ ca: [...getCACertificates('default'), ...trusted], isPartialChainTrusted: true });
const io = {
  ...nodeIo(),
  net: new ReportingNet(dialTls, (endpoint, reason) => notify({ kind: 'unverified', endpoint, reason })),
};
/** Questions about users that the broker has not answered yet. One answer serves all questions about a name. */
const asked = new Map<string, PromiseWithResolvers<SigningUser>>();
const users: SigningUsers = {
  find: (name) => {
    const question = asked.get(name) ?? Promise.withResolvers<SigningUser>();
    if (!asked.has(name)) notify({ kind: 'user', name });
    asked.set(name, question);
    return question.promise;
  },
  failed: (user, address, reason) => notify({ kind: 'loginFailed', user, address, reason }),
};
const gateway = new RocketMqGateway(settings, io, failed, tls, users);

async function obey(message: ToGateway): Promise<void> {
  switch (message.kind) {
    case 'accept':
      gateway.accept(message.protocol, message.socket);
      notify({ kind: 'accepted' });
      return;
    case 'keys':
      keys = message.keys;
      return;
    case 'user':
      asked.get(message.name)?.resolve(message.user);
      asked.delete(message.name);
      return;
    case 'count':
      notify({ kind: 'counted', counts: gateway.counts() });
      return;
    case 'drain':
      await gateway.drain([message.protocol]);
      notify({ kind: `${message.protocol}Drained` });
      return;
    case 'linger':
      await gateway.untilUnneeded();
      notify({ kind: 'unneeded' });
      return;
    case 'close':
      await gateway.close();
      // Ends the thread, not the process.
      process.exit();
  }
}

broker.on('message', (message: ToGateway) => void obey(message));
notify({ kind: 'loaded' });
