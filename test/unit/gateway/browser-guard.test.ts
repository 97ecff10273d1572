import { expect, test } from 'vitest';
import { BrowserGuard } from '../../../src/gateway/browser-guard.ts';

const BROWSER = { 'user-agent': 'Mozilla/5.0 (X11; Linux x86_64) Chrome/143' };
const guard = new BrowserGuard(['mq.shop.example', '']);

test.each([
  ['Prometheus by any name', { host: 'mq.elsewhere.example:7462', 'user-agent': 'Prometheus/3.1.0' }],
  [
    "Node's fetch by any name",
    { host: 'mq.elsewhere.example:7462', 'user-agent': 'node', 'accept-language': '*', 'sec-fetch-mode': 'cors' },
  ],
  ['a probe without a name', { 'user-agent': 'kube-probe/1.33' }],
  ['a browser by address', { ...BROWSER, host: '10.0.0.7:7462' }],
  ['a browser by IPv6 address', { ...BROWSER, host: '[fd00::7]:7462' }],
  ['a browser on this machine', { ...BROWSER, host: 'localhost:7462' }],
  ['a browser by a private name', { ...BROWSER, host: 'Broker-1:7462' }],
  ['a browser by a name of the cluster', { ...BROWSER, host: 'a-0.ledgermq.prod.svc:7462' }],
  ['a browser by the name that the settings have', { ...BROWSER, host: 'MQ.shop.example:7462' }],
  [
    'the page of this port',
    { ...BROWSER, host: 'localhost:7462', origin: 'http://localhost:7462', 'sec-fetch-site': 'same-origin' },
  ],
  [
    'a link on another page',
    {
      ...BROWSER,
      host: '10.0.0.7:7462',
      'sec-fetch-site': 'cross-site',
      'sec-fetch-mode': 'navigate',
      'sec-fetch-dest': 'document',
    },
  ],
])('%s is answered', (_, headers) => {
  expect(guard.refusal(headers)).toBeNull();
});

test.each([
  ['a script of another site', { ...BROWSER, host: 'localhost:7462', origin: 'https://shop.example' }],
  ['a script without an origin of its own', { ...BROWSER, host: 'localhost:7462', origin: 'null' }],
  [
    'a picture on another site',
    { ...BROWSER, host: 'localhost:7462', 'sec-fetch-site': 'cross-site', 'sec-fetch-mode': 'no-cors' },
  ],
  [
    'a frame on another site',
    {
      ...BROWSER,
      host: 'localhost:7462',
      'sec-fetch-site': 'cross-site',
      'sec-fetch-mode': 'navigate',
      'sec-fetch-dest': 'iframe',
    },
  ],
  ['a foreign name that leads here', { ...BROWSER, host: 'rebound.example:7462' }],
  [
    'a foreign name, by a page that sets the user agent',
    { host: 'rebound.example:7462', 'user-agent': 'x', 'accept-language': 'en' },
  ],
  ['the same, also with another language', { host: 'rebound.example:7462', 'user-agent': 'x', 'accept-language': '' }],
  ['a browser without a name', BROWSER],
])('%s is refused', (_, headers) => {
  expect(guard.refusal(headers)).toEqual(expect.any(String));
});

test('* allows every name, and no other site', () => {
  const open = new BrowserGuard(['*']);
  expect(open.refusal({ ...BROWSER, host: 'mq.elsewhere.example' })).toBeNull();
  expect(open.refusal({ ...BROWSER, host: 'mq.elsewhere.example', origin: 'https://shop.example' })).not.toBeNull();
});
