import { type GroupRecord, type LogPoint, PROMOTION_TERMS, recordOf, type Takeover } from '../handover.ts';
import type { Site } from './survey.ts';

/**
 * The log of a broker group has continued at both sites, and one branch was given up: by a forced promotion, or by a
 * take-back.
 */
export interface Fork {
  readonly brokerName: string;
  /** The generation that began with it. */
  readonly generation: number;
  /** The site that has the lost branch. */
  readonly clusterId: string;
  /** null: unknown, because a standby was recovered without the register, or that has lost its earlier values. */
  readonly branch: Branch | null;
}

export interface Branch {
  /** The last entry that both sites have. */
  readonly point: LogPoint;
  /** The histories that may have the branch: from this name on, if they began in these terms. */
  readonly firstHistory: string;
  readonly fromTerm: number;
  readonly beforeTerm: number;
}

/**
 * The newest fork of a broker group, also if planned promotions have followed it. Rejects with a StoreError.
 * @param fromGeneration older forks do not count
 */
export async function lastFork(site: Site, brokerName: string, fromGeneration = 1): Promise<Fork | null> {
  const forkOf = ({ generation, site: serving }: GroupRecord, branch: Branch | null): Fork => {
    const clusterId = serving === site.clusterId ? site.standbyOf : site.clusterId;
    return { brokerName, generation, clusterId, branch };
  };

  // Only the record before a claim tells what that has overruled.
  let claim: GroupRecord | null = null;
  for await (const value of site.register.backwards()) {
    const record = recordOf(value, brokerName);
    if (record === undefined) break;
    const { takeover, generation, rejoin } = record;
    if (claim !== null && claim.site !== record.site)
      return forkOf(claim, takeover && rejoin < generation ? promotedBy(takeover) : null);
    if (generation < fromGeneration) return null;
    if (takeover?.isComplete === false) return forkOf(record, replacedBy(takeover));
    claim = takeover === null ? record : null;
  }
  return claim && forkOf(claim, null);
}

const replacedBy = ({ point, history, term }: Takeover): Branch => ({
  point,
  firstHistory: history,
  fromTerm: 0,
  beforeTerm: term,
});

const promotedBy = ({ point, term }: Takeover): Branch => ({
  point,
  firstHistory: '',
  fromTerm: term,
  beforeTerm: term + PROMOTION_TERMS,
});
