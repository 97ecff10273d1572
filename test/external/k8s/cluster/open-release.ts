import { join } from 'node:path';
import { expect } from 'vitest';
import { VERSION } from '../../../../src/base/version.ts';
import { Load } from './load.ts';
import { runbook } from './runbook.ts';
import { adminPasswordOf, expectLoginRequired, makeUser } from './security.ts';
import type { Site } from './site.ts';

/** The output of `helm package k8s` in the checkout of 0.8.0. */
const RELEASED_CHART = join(import.meta.dirname, '../released-chart.tar.gz');
const UPGRADE = 'helm upgrade ledgermq ./k8s -n ledgermq';
const BOTH_CHOICES = /nothing was changed.*clientAccess=observe.*clientAccess=open/s;
const secure = runbook('kubernetes-operating.md', 'Secure a running cluster');

/** An open release of 0.8.0, and a client without a login. */
export function openRelease(site: Site): void {
  let anonymous: Load;

  site.scenario("an open release of 0.8.0 is not upgraded with values that lack its owner's choice", async () => {
    await site.run(
      `helm install ledgermq '${RELEASED_CHART}' -n ledgermq --create-namespace --wait --set image.tag=released,settings.clientAccess=open`,
    );
    await site.settled(3);
    expect(await site.ledgermq('--version')).toContain('0.8.0');
    anonymous = await Load.startReleased(site, 'plain');
    const pods = await site.podIds();

    const flags = ['--reset-values', '--set security.enabled=true,security.optional=true'];
    for (const each of flags) expect(await site.refusal(`${UPGRADE} ${each}`), each).toMatch(BOTH_CHOICES);
    const keptOpen = await site.run(`${UPGRADE} --dry-run=server --set settings.clientAccess=open`);
    expect(keptOpen).toContain('{ name: LEDGERMQ_CLIENT_ACCESS, value: "open" }');

    expect(await site.podIds()).toEqual(pods);
    return anonymous.check();
  });

  site.scenario('the open release is secured without a failed send', async () => {
    await site.run(`${secure(0)} --set image.tag=${VERSION}`);
    await site.settled(3);
    const password = await adminPasswordOf(site);
    // An upgrade that forgets the choice would skip the step for the clients.
    expect(await site.refusal(`${UPGRADE} --reset-values`)).toMatch(BOTH_CHOICES);

    const shop = await Load.startAsShop(site, await makeUser(site));
    const before = await anonymous.check();
    await anonymous.stop();

    await site.run(secure(1));
    await site.settled(3);
    await expectLoginRequired(site);
    expect(await adminPasswordOf(site)).toBe(password);
    // A release with logins needs no choice.
    await site.run(`${UPGRADE} --reset-values --dry-run=server`);
    return `without a login: ${before}; with one: ${await shop.check()}`;
  });
}
