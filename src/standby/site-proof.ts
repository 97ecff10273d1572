import { createHmac, hkdfSync, timingSafeEqual } from 'node:crypto';
import { type ArchiveKey, NO_KEY } from '../archive/keys.ts';
import type { BrokerConfig } from '../config.ts';
import type { Random } from '../io/random.ts';
import { MAX_SIGNATURES, type SiteProof } from '../protocol/operations/archive.ts';

type Names = Pick<BrokerConfig, 'clusterId' | 'standbyOf' | 'brokerName'>;

/**
 * A leader's proof that it serves a generation, which a client carries to the other site. The client is not trusted. A
 * proof needs a key of the archive, as a change of the register does. It answers the challenge of one process, so it is
 * of no use after a restore.
 */
export class SiteProofs {
  readonly challenge: string;
  readonly #names: Names;
  readonly #keys: readonly ArchiveKey[];

  constructor(names: Names, keys: readonly ArchiveKey[], random: Random) {
    this.#names = names;
    this.#keys = keys.filter(({ secret }) => secret !== NO_KEY).slice(0, MAX_SIGNATURES);
    const bytes = Buffer.alloc(16);
    random.fill(bytes);
    this.challenge = bytes.toString('hex');
  }

  /** Signs with each key, because the other site may have missed a change of keys. */
  prove(generation: number, challenge: string): SiteProof {
    const { clusterId, standbyOf } = this.#names;
    return { generation, signatures: this.#sign(clusterId, standbyOf, generation, challenge) };
  }

  isOfOtherSite({ generation, signatures }: SiteProof): boolean {
    const { clusterId, standbyOf } = this.#names;
    const expected = this.#sign(standbyOf, clusterId, generation, this.challenge).map((each) => Buffer.from(each));
    const given = signatures.map((each) => Buffer.from(each));
    return given.some((one) => expected.some((other) => one.length === other.length && timingSafeEqual(one, other)));
  }

  #sign(from: string, to: string, generation: number, challenge: string): string[] {
    const statement = JSON.stringify([from, to, this.#names.brokerName, generation, challenge]);
    return this.#keys.map(({ secret }) => {
      const key = Buffer.from(hkdfSync('sha256', secret, '', 'ledgermq site proof', 32));
      return createHmac('sha256', key).update(statement).digest('base64');
    });
  }
}
