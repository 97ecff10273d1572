/* Clients that are refused or slowed down, and ports that do not protect them. */

import { CREDENTIALS } from '../../../../sim/logins.ts';
import { WALL_EPOCH_MS } from '../../../../sim/process.ts';
import { authority } from '../../../../tools/support/certificates.ts';
import { HOUR } from '../incident.ts';
import type { Stage } from '../stage.ts';
import { type Fault, keepSending } from './fault.ts';

const SHOP = { clientId: 'shop-1', credentials: { ...CREDENTIALS, user: 'shop' } };
const addShop = (stage: Stage): Promise<void> =>
  stage.addUser('shop', { resource: 'Topic:invoices', actions: ['Pub'] });

export const OF_REQUESTS: Readonly<Record<string, Fault>> = {
  'a service sends to a topic that does not exist': {
    minutes: 7,
    alerts: ['RequestsRefused'],
    shows: { RequestsRefused: { 'ledgermq cluster check': /invoices.*shop-1.*TOPIC_NOT_FOUND/ } },
    prepare: addShop,
    happen: async (stage) => keepSending(stage, { topic: 'invoices', client: stage.connect(SHOP) }),
  },
  'a service lacks the permission to send': {
    minutes: 7,
    alerts: ['RequestsRefused'],
    shows: { RequestsRefused: { 'ledgermq cluster check': /orders.*shop-1.*NO_PERMISSION/ } },
    prepare: addShop,
    happen: async (stage) => keepSending(stage, { client: stage.connect(SHOP) }),
  },
  'a consumer lacks the permission for its group': {
    minutes: 7,
    alerts: ['RequestsRefused'],
    shows: { RequestsRefused: { 'ledgermq cluster check': /shop-1.*NO_PERMISSION/ } },
    prepare: (stage) => stage.addUser('shop', { resource: 'Topic:orders', actions: ['Sub'] }),
    async happen(stage) {
      // Its start fails, and a supervisor repeats it.
      const consumer = stage.connect(SHOP).consumer({ group: 'billing', topic: 'orders', handler: () => {} });
      stage.every(10_000, () => consumer.start().catch(() => {}));
    },
  },
  'a service has an old password': {
    minutes: 7,
    alerts: ['ConnectionsRefused'],
    shows: { ConnectionsRefused: { 'login failed': /shop.*application.*password/ } },
    prepare: addShop,
    async happen(stage) {
      keepSending(stage, { client: stage.connect({ credentials: { user: 'shop', password: 'the former password' } }) });
    },
  },
  'a service leaks clients': {
    minutes: 7,
    config: { maxConnections: 4 },
    alerts: ['ConnectionsRefused'],
    shows: { ConnectionsRefused: { 'client refused': /TOO_MANY.*application.*maxConnections/ } },
    async happen(stage) {
      for (let count = 0; count < 5; count++) keepSending(stage, { client: stage.connect(), everyMs: 30_000 });
    },
  },
  'the disk is too slow for the sends': {
    minutes: 12,
    alerts: ['FsyncSlow', 'SendSlow'],
    shows: { SendSlow: { 'ledgermq cluster check': /Slow disk/ } },
    async happen(stage) {
      stage.leader.disk.faults.latencyMs = 1_000;
      keepSending(stage);
    },
  },
  'a service exceeds its quota': {
    minutes: 17,
    alerts: ['QuotaThrottling'],
    shows: { QuotaThrottling: { 'ledgermq quota list': /client +shop-1 .* [1-9]\d+\n/ } },
    prepare: ({ client }) => client.admin().setQuota({ client: 'shop-1' }, { messagesPerSecond: 1 }),
    happen: async (stage) => keepSending(stage, { client: stage.connect({ clientId: 'shop-1' }), everyMs: 500 }),
  },
  'the client port has neither logins nor TLS': {
    minutes: 10,
    isSecure: false,
    alerts: ['Unprotected'],
    shows: { Unprotected: { 'ledgermq cluster status': /without a login: a\/1.*without encryption: a\/1/s } },
    happen: async () => {},
  },
  'a certificate expires, and its successor has the wrong key': {
    minutes: 11,
    alerts: ['CertificateExpires'],
    shows: {
      CertificateExpires: {
        'certificate expires': /tls\.pem/,
        'certificate refused': /issued for another private key/,
      },
    },
    async happen({ leader, until }) {
      const validity = { from: new Date(WALL_EPOCH_MS - HOUR), to: new Date(WALL_EPOCH_MS + 240 * HOUR) };
      const { cert, key } = authority().issue(validity);
      await leader.stop();
      await leader.write(new Map([['/etc/tls.pem', Buffer.from(key + cert)]]));
      leader.config = { ...leader.config, tlsCertFile: '/etc/tls.pem' };
      leader.start();

      await until(() => leader.isReady);
      leader.disk.damage('/etc/tls.pem', 0, (bytes) => bytes.set(Buffer.from(authority().key)));
    },
  },
};
