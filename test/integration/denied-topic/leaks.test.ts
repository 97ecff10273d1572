/**
 * A user who is denied a topic neither sees nor changes its data, under whichever name it asks.
 *
 * payroll.ts puts markers into each place where data can rest. targets.ts finds all topics that the brokers then have.
 * Each file in `channels` has a probe for each request of one protocol, and sweep.ts sends them and searches the
 * answers.
 */
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import type { ClientCore } from '../../../src/client/client-core.ts';
import { Op } from '../../../src/protocol/operations.ts';
import { commands } from './channels/commands.ts';
import { dashboard } from './channels/dashboard.ts';
import { grpc } from './channels/grpc.ts';
import { http } from './channels/http.ts';
import { native } from './channels/native.ts';
import { remoting } from './channels/remoting.ts';
import { BROKER_NAMES, Company, SALES, type UserName } from './company.ts';
import { canBeLookedUp, Payroll } from './payroll.ts';
import { groupState, readers, topicState } from './payroll-state.ts';
import { type Channel, type Findings, type Kind, namesOf, sweep } from './sweep.ts';
import { findSpots, missingInternalTopics, rewind, type Spot, Targets } from './targets.ts';

const CHANNELS = Object.entries({ native, http, grpc, remoting, dashboard, commands });

const company = new Company();
let admin: ClientCore;
let payroll: Payroll;
let spots: Spot[];

beforeAll(async () => {
  await company.start();
  payroll = new Payroll(company);
  await payroll.fill();
  admin = company.core('admin');
  spots = await findSpots(admin);
}, 300_000);
afterAll(() => {
  payroll?.stop();
  return company.stop();
});

async function sweepAs(user: UserName, name: string, channel: Channel, kinds: readonly Kind[]): Promise<Findings> {
  const isOwner = user === 'payroll';
  const secrets = isOwner ? payroll.secrets.filter(canBeLookedUp) : payroll.secrets;
  const targets = new Targets(spots, secrets, `${isOwner ? user : SALES}-${user}-${name}`, isOwner);

  const core = company.core(user);
  for (const request of namesOf(channel, 'consumes')) await rewind(core, targets.groupFor(request), spots);
  core.close();

  return sweep(channel, await channel.connect(company, user), targets, kinds);
}

const markersOf = ({ shown }: Findings): string[] => [...shown.keys()].filter((found) => payroll.markers.has(found));

test('the brokers have each kind of internal topic', () => {
  expect(missingInternalTopics(spots)).toEqual([]);
});

describe.each(CHANNELS)('%s', (name, channel) => {
  test('each request has a probe', () => {
    expect(new Set(Object.keys(channel.probes))).toEqual(new Set(channel.requestNames));
  });

  // It comes first, so that whatever brokers and gateways cache has the data.
  test('the owner finds its data', async () => {
    const shown = new Set<string>();
    const silent = new Set(channel.revealing);
    await payroll.reportError();

    // Checks of transactions are periodic, and a consumer's wait can end before its messages are read.
    const sweepOnce = async (): Promise<string[]> => {
      const findings = await sweepAs('payroll', name, channel, ['reads', 'consumes']);
      for (const found of markersOf(findings)) shown.add(found);
      for (const request of findings.revealing) silent.delete(request);
      return [...silent];
    };
    await expect.poll(sweepOnce, { timeout: 100_000 }).toEqual([]);

    if (channel.isExhaustive) expect(shown).toEqual(payroll.markers);
  });

  test.each([
    ["another team's prefix", 'sales'],
    ['wildcards and a denial', 'analyst'],
    ['all consumer groups, too,', 'operator'],
  ] as const)('a user with %s sees nothing of it, and changes nothing', async (_rights, user) => {
    const state = async () => ({
      ...(await topicState(admin)),
      ...(await groupState(admin, payroll.secrets)),
      readers: await readers(admin),
    });
    const before = await state();

    // Changes come first, because they could prepare a read.
    const { shown, refused } = await sweepAs(user, name, channel, ['changes', 'consumes', 'reads']);

    expect(Object.fromEntries(shown)).toEqual({});
    expect(await state()).toEqual(before);
    // A malformed probe would change nothing, too, and a slow broker would deliver nothing.
    const guarded = [...namesOf(channel, 'changes'), ...namesOf(channel, 'consumes')];
    expect(guarded.filter((request) => !refused.has(request))).toEqual([]);
  });
});

test('a search by id does not name the topic, and its refusal no id', async () => {
  const analyst = company.core('analyst');
  const answers = new Set<string>();
  for (const brokerName of BROKER_NAMES) {
    for (const { id } of payroll.secrets) {
      const asked = analyst.askLeader(brokerName, Op.messageGet, { id, topic: '', queueId: 0, offset: 0 });
      answers.add(await asked.then(JSON.stringify, String));
    }
  }

  expect([...answers].filter((answer) => answer.includes('payroll'))).toEqual([]);
  const refusals = [...answers].filter((answer) => answer.includes('no permission'));
  expect(refusals).not.toEqual([]);
  expect(payroll.secrets.filter(({ id }) => refusals.join().includes(id))).toEqual([]);
});
