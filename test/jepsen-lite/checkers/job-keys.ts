import type { DedupUntil } from '../../../src/protocol/dedup.ts';
import { JobKeyReferee } from '../../sim/checkers/job-keys.ts';
import type { HistoryLine } from '../history.ts';
import { type Anomaly, Findings, type GuaranteeChecker, type Operation } from './operation.ts';

interface Value {
  readonly id: string;
  readonly key: string;
  readonly until: DedupUntil;
  readonly duplicate: boolean;
  readonly letter?: string;
  readonly place: string;
}

/**
 * No two jobs of a key overlap, no change is lost, and no dead letter is retried twice. The simulator's referee judges
 * that.
 */
export class JobKeysChecker implements GuaranteeChecker {
  readonly name = 'job keys';
  readonly guarantee = 'Jobs with one key never overlap, and no change is lost.';
  readonly #referee = new JobKeyReferee();
  #added = 0;

  invoked({ f, value }: HistoryLine): void {
    if (!f.startsWith('job-')) return;
    const { id, key, until, letter, place } = value as Value;
    if (f === 'job-add') this.#referee.adding(id, key, until);
    else if (f === 'job-begin') this.#referee.began(id, letter, place);
    else if (f === 'job-end') this.#referee.ended(id, letter);
  }

  operation({ f, type, completed }: Operation): void {
    if (f !== 'job-add' || type !== 'ok' || completed === null) return;
    const { id, duplicate } = completed.value as Value;
    this.#referee.added(id, duplicate);
    this.#added++;
  }

  end(): readonly Anomaly[] {
    const findings = new Findings(this.name);
    for (const text of [...this.#referee.violations(), ...this.#referee.owed()]) findings.add(text);
    return findings.all;
  }

  seen(): number {
    return this.#added;
  }

  looked(): string {
    return this.#referee.summary;
  }
}
