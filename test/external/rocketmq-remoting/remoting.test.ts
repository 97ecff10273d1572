import { afterAll, beforeAll, describe, test, vi } from 'vitest';
import { describeHealthy, describeOutage } from './account.ts';
import { type Language, programOf, type RemotingDriver, startDriver } from './commands.ts';
import { describeCpp } from './cpp.ts';
import { Load, OrderlyPair } from './failover.ts';
import { describeLogins } from './logins.ts';
import { describeMqadmin } from './mqadmin.ts';
import { type Client, describeConsumers, describeOtherProtocols, describeSends } from './scenarios.ts';
import { describeSpring, startSpring } from './spring.ts';
import { consume, Stage, untilAll } from './stage.ts';

const LANGUAGES = ['java4', 'java5', 'go'] as const;
const ALL_LANGUAGES = [...LANGUAGES, 'cpp'] as const;
const TEST_MS = 400_000;
/** The scenarios run at the same time, since most of them wait. */
vi.setConfig({ maxConcurrency: 16, testTimeout: TEST_MS, hookTimeout: TEST_MS });

const programs = {
  java4: programOf('java4'),
  java5: programOf('java5'),
  go: programOf('go'),
  cpp: programOf('cpp'),
  spring: programOf('spring'),
};
const drivers = new Map<Language | 'spring' | 'stopped', RemotingDriver>();
const driverOf = (name: Language | 'spring' | 'stopped'): RemotingDriver => drivers.get(name) as RemotingDriver;
let stage: Stage;

beforeAll(async () => {
  stage = await Stage.start();
  for (const language of ALL_LANGUAGES) drivers.set(language, startDriver(programs[language]));
  drivers.set('spring', await startSpring(programs.spring, stage));
  await Promise.all(
    ALL_LANGUAGES.map((language) => driverOf(language).ask({ do: 'produce', client: language, ...stage.here.access })),
  );
});

afterAll(async () => {
  await Promise.all([...drivers.values()].map((driver) => driver.end()));
  await stage?.stop();
});

const clientsOf = (languages: readonly Language[]) => (): Client[] =>
  languages.map((language) => ({ language, stage, driver: driverOf(language) }));

describeHealthy(() => stage, clientsOf(ALL_LANGUAGES));
describe.concurrent.each(LANGUAGES)('%s', (language) => {
  const clientOf = (): Client => ({ language, stage, driver: driverOf(language) });
  describeSends(clientOf);
  describeConsumers(language, clientOf);
  describeOtherProtocols(clientOf);
});
describe.concurrent('cpp', () => describeCpp(() => ({ language: 'cpp', stage, driver: driverOf('cpp') })));
describe.concurrent('Spring Boot', () => describeSpring(() => driverOf('spring')));
describe.concurrent('with logins', () => describeLogins(ALL_LANGUAGES, driverOf));
// Not beside the others: mqadmin waits only 5 s for a response.
describe('java5', () => describeMqadmin(() => ({ language: 'java5', stage, driver: driverOf('java5') })));
describeOutage(() => stage, clientsOf(LANGUAGES));

describe('while the leaders are killed', () => {
  const loads = new Map<string, Load[]>();
  let pair: OrderlyPair;

  /** In each language, one producer and one consumer lose their brokers. The other two lose only the leaders. */
  async function startLoads(language: Language): Promise<void> {
    const driver = driverOf(language);
    const topic = await stage.topic(`${language}-kill`);
    await driver.ask({ do: 'produce', client: `${language}-there`, ...stage.there.access });
    await consume(driver, topic, { ...stage.here.access, topic });
    await consume(driver, `${topic}-there`, { ...stage.there.access, topic });
    loads.set(language, [new Load(driver, language, topic), new Load(driver, `${language}-there`, topic)]);
  }

  beforeAll(async () => {
    drivers.set('stopped', startDriver(programs.java4));
    pair = await OrderlyPair.start(stage, driverOf('stopped'), driverOf('java5'), 'java5');
    await Promise.all(LANGUAGES.map(startLoads));
    loads.set('spring', [new Load(driverOf('spring'), 'spring', 'spring-kill')]);
    const allSend = (): Promise<unknown> => Promise.all([...loads.values()].flat().map((load) => load.untilMore(20)));
    await allSend();
    pair.stop();
    await stage.killLeaders();
    await allSend();
    await stage.restartKilled();
    await Promise.all([...loads.values()].flat().map((load) => load.stop()));
  });

  test.concurrent.each([...LANGUAGES, 'spring'] as const)(
    '%s goes on, and loses no acknowledged message',
    async (name) => {
      const acknowledged = (loads.get(name) as Load[]).flatMap((load) => load.acknowledged);
      for (const client of name === 'spring' ? ['spring-kill'] : [`${name}-kill`, `${name}-kill-there`])
        await untilAll(driverOf(name).received(client), acknowledged);
    },
  );

  test.concurrent('two orderly consumers never handle one queue at once, although one is stopped until its locks have expired', () =>
    pair.resumeAndCheck());
});
