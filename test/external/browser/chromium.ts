import { readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { type Browser, chromium, type Page } from 'playwright-core';

/** Debian's Chromium, so that Playwright need not download its own build. */
const CHROMIUM = process.env['CHROMIUM'] ?? '/usr/bin/chromium';

export function launchChromium(): Promise<Browser> {
  return chromium.launch({ executablePath: CHROMIUM, args: ['--no-sandbox', '--disable-gpu'] });
}

/** Errors and warnings of a page, its requests to other hosts included: the policy of the host refuses them. */
export function troubleOf(page: Page): string[] {
  const trouble: string[] = [];
  page.on('pageerror', (error) => trouble.push(error.message));
  page.on('console', (message) => trouble.push(message.text()));
  return trouble;
}

/** Looks for what people cannot read, or cannot use with a keyboard or a screen reader. */
const AXE = readFileSync(createRequire(import.meta.url).resolve('axe-core/axe.min.js'), 'utf8');
const VIOLATIONS =
  'axe.run().then(({ violations }) => violations.map(({ id, nodes }) => [id, ...nodes.map(({ html }) => html)]))';

export async function violations(page: Page): Promise<unknown> {
  await page.evaluate(AXE);
  return page.evaluate(VIOLATIONS);
}

/** Saves a dark and a light picture, and leaves the page light. */
export async function takePictures(page: Page, name: string, fullPage = true): Promise<void> {
  for (const colorScheme of ['dark', 'light'] as const) {
    await page.emulateMedia({ colorScheme });
    await takePicture(page, `${name}-${colorScheme}`, fullPage);
  }
}

/** Saves a picture to be looked at, if LEDGERMQ_PICTURES names a folder. */
export async function takePicture(page: Page, name: string, fullPage = true): Promise<void> {
  const folder = process.env['LEDGERMQ_PICTURES'];
  if (folder !== undefined)
    await page.screenshot({ path: join(folder, `${name}.png`), fullPage, animations: 'disabled' });
}
