import { describe, expect, test } from 'vitest';
import { PeerFrameError } from '../../../src/protocol/peer-frame.ts';
import { PeerChannel, type PeerChannelOptions } from '../../../src/protocol/peer-frame-handshake.ts';

/** The settings peerSecret and peerSecretAlso of one replica. */
type Secrets = readonly [secret: string, also?: string];

const BINDING = Uint8Array.of(1, 2, 3);

/** @returns why the dialer or the acceptor ended the handshake; null: both are ready */
function refusal(dialer: Partial<PeerChannelOptions>, acceptor: Partial<PeerChannelOptions>) {
  const ready: string[] = [];
  const queue: (() => void)[] = [];
  const side = (role: 'dialer' | 'acceptor', options: Partial<PeerChannelOptions>): PeerChannel =>
    new PeerChannel({
      role,
      own: {
        clusterId: 'x',
        brokerName: 'a',
        replicaId: role === 'dialer' ? 1 : 2,
        incarnation: role,
        formedWith: null,
      },
      secret: '',
      random: { u32: () => 1, unit: () => 0.5, fill: (bytes) => void bytes.fill(role === 'dialer' ? 1 : 2) },
      send: (bytes) => queue.push(() => (role === 'dialer' ? accepts : dials).receive(bytes)),
      ready: () => ready.push(role),
      allocate: (_type, _head, sizeBytes) => new Uint8Array(sizeBytes),
      frame: () => undefined,
      ...options,
    });
  const dials = side('dialer', dialer);
  const accepts = side('acceptor', acceptor);
  dials.open();
  try {
    for (let next = queue.shift(); next !== undefined; next = queue.shift()) next();
  } catch (error) {
    if (!(error instanceof Error) || error.name !== PeerFrameError.name) throw error;
    return error.message;
  }
  expect(new Set(ready)).toEqual(new Set(['acceptor', 'dialer']));
  return null;
}

const settings = ([secret, also]: Secrets): Partial<PeerChannelOptions> => ({
  secret,
  ...(also === undefined ? {} : { secretAlso: also }),
});

describe('a change of the peer secret in three rolling restarts', () => {
  const STEPS: readonly Secrets[] = [['old'], ['old', 'new'], ['new', 'old'], ['new']];
  // Without a secret at first: the second one of the third step is the empty one.
  const FIRST_SECRET: readonly Secrets[] = [[''], ['', 'new'], ['new', ''], ['new']];

  for (const steps of [STEPS, FIRST_SECRET]) {
    const pairs = steps.flatMap((from, at) => steps.map((to, toAt) => ({ from, to, apart: Math.abs(at - toAt) })));
    test.each(pairs)('$from dials $to', ({ from, to, apart }) => {
      const isFine = refusal(settings(from), settings(to)) === null;
      // Steps that follow each other run side by side. Of other steps, those pairs connect in which the dialer has the
      // acceptor's secret.
      expect(isFine).toBe(from.includes(to[0]));
      if (apart <= 1) expect(isFine).toBe(true);
    });
  }

  test('a third secret is refused', () => {
    expect(refusal(settings(['old', 'new']), settings(['third']))).toContain('different secret');
    expect(refusal(settings(['third']), settings(['old', 'new']))).toContain('different secret');
  });
});

test('a link whose ends have different connections is refused: a relay is between them', () => {
  const own = { secret: 's', binding: () => BINDING };
  expect(refusal(own, own)).toBeNull();
  expect(refusal(own, { secret: 's', binding: () => Uint8Array.of(1, 2, 4) })).toContain('different');
  expect(refusal(own, { secret: 's' })).toContain('different');
  expect(refusal({ secret: 's' }, own)).toContain('different');
  expect(refusal({ ...own, secret: 'old', secretAlso: 's' }, own)).toBeNull();
});
