import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { parse } from 'yaml';
import { readConfig, resolveConfig } from '../../../src/config.ts';
import { InnerNet } from '../../../src/gateway/inner-net.ts';
import { LedgerClient } from '../../../src/index.ts';
import { nodeIo } from '../../../src/io/node/io.ts';
import { innerAddressesOf } from '../../../src/server/endpoints/own-cluster.ts';
import { refuseUnchosenAccess } from '../../../src/server/process/exposure.ts';
import { startTestBroker } from '../../../src/testing.ts';
import { DOCKERFILE, parseDockerfile } from '../../external/k8s/dockerfile.ts';
import { ROOT } from '../../external/k8s/tools.ts';

interface Service {
  readonly build: { readonly context: string; readonly dockerfile: string };
  readonly image: string;
  readonly command: readonly string[];
  readonly environment: Readonly<Record<string, string | number>>;
  readonly ports: readonly string[];
  readonly volumes: readonly string[];
}
interface ComposeFile {
  readonly services: Readonly<Record<string, Service>>;
  readonly volumes: Readonly<Record<string, null>>;
}

/** Tests run without a Docker engine, so they compare the file with the Dockerfile and the broker's settings. */
describe('compose.yaml', () => {
  const file = parse(readFileSync(join(ROOT, 'compose.yaml'), 'utf8'), { merge: true }) as ComposeFile;
  const services = Object.entries(file.services);
  const last = parseDockerfile().at(-1);

  /** `${NAME-default}` as Compose reads it when NAME is not set. */
  const environmentOf = ({ environment }: Service): Record<string, string> =>
    Object.fromEntries(
      Object.entries(environment).map(([name, value]) => [name, String(value).replace(/^\$\{\w+:?-(.*)\}$/, '$1')]),
    );

  test('starts a group of three replicas that find each other', () => {
    const configs = services.map(([name, service]) => ({
      name,
      config: resolveConfig({ env: environmentOf(service) }),
    }));
    expect(configs).toHaveLength(3);
    expect(new Set(configs.map(({ config }) => `${config.clusterId} ${config.brokerName}`)).size).toBe(1);
    const own = configs.map(({ name, config }) => ({ replicaId: config.replicaId, host: name, port: config.port }));
    for (const { config } of configs) expect(config.replicas).toEqual(own);
  });

  test.each(services)('%s starts without logins, and so publishes its ports on loopback only', (_, service) => {
    const configuration = readConfig({ env: environmentOf(service) });
    expect(() => refuseUnchosenAccess(configuration)).not.toThrow();
    expect(configuration.config.clientAccess).toBe('open');
    expect(service.ports.filter((port) => !port.startsWith('127.0.0.1:'))).toEqual([]);
  });

  test('builds no tag twice, and creates the topic of a first job', () => {
    expect(new Set(services.map(([, { image }]) => image)).size).toBe(services.length);
    for (const [, service] of services)
      expect(resolveConfig({ env: environmentOf(service) }).autoCreateTopics).toBe('on');
  });

  test("a container's gateway for RocketMQ clients reaches the others, although brokers tell clients to use localhost", async () => {
    const [first] = services;
    const config = resolveConfig({ env: environmentOf((first as (typeof services)[number])[1]) });
    const inside = services.map(([name], at) => [
      `ws://localhost:${config.port + 10 * at}`,
      `ws://${name}:${config.port + 10 * at}`,
    ]);
    expect(innerAddressesOf(config)).toEqual({ innerAddresses: Object.fromEntries(inside) });
    await using broker = await startTestBroker();
    const io = { ...nodeIo(), net: new InnerNet({ 'ws://localhost:1': broker.endpoint }) };
    await using client = new LedgerClient({ endpoints: 'ws://localhost:1', io });
    await client.connect();
  });

  test.each(services)('%s runs the image of the Dockerfile, and what clients are told leads to it', (name, service) => {
    const config = resolveConfig({ env: environmentOf(service) });
    expect(join(ROOT, service.build.context, service.build.dockerfile)).toBe(DOCKERFILE);
    expect(readFileSync(DOCKERFILE, 'utf8')).toContain(`-t ${service.image.replace(`-${name}`, '')} `);
    expect(service.command).toEqual(['ledgermq', 'broker']);
    // Clients on the host connect to the advertised port, so the container must publish the same number.
    for (const port of [config.port, config.port + 2, config.port + 4])
      expect(service.ports).toContain(`127.0.0.1:${port}:${port}`);
    expect(service.volumes).toEqual([`${name}:${config.dataDir}`]);
    expect(Object.keys(file.volumes)).toContain(name);
    // A new volume gets the owner of the image's directory at its mount point.
    const [user] = last?.instructions.filter((each) => each.name === 'USER') ?? [];
    const [uid, gid] = (user?.text ?? '').split(':');
    expect(last?.instructions.map(({ text }) => text)).toContainEqual(
      expect.stringContaining(`install -d -m 770 -o ${uid} -g ${gid} ${config.dataDir}`),
    );
  });
});
