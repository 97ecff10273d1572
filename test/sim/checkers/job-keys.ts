import type { DedupUntil } from '../../../src/protocol/dedup.ts';

/** A job from its add() to its end, or from its retry to its next end. */
interface Life {
  readonly job: Job;
  readonly name: string;
  /** When it was first known to be stored. */
  readonly from: number;
  /** When a handler first finished it or gave it up. Until then, no broker can have ended it. */
  to: number;
  place?: string;
}

interface Job {
  readonly key: string;
  readonly until: DedupUntil;
  readonly calledAt: number;
  isDuplicate?: boolean;
  removedAt: number;
  /** By the dead letter that was retried; the first life has none. */
  readonly lives: Map<string | undefined, Life>;
}

const NEVER = Number.POSITIVE_INFINITY;

/**
 * Judges keys that follow their job, and retried dead letters, from the events of the clients in their real order. A
 * worker that has lost its job may go on running it, so attempts may overlap; the times in which jobs are certainly
 * unfinished must not.
 *
 * - `finished`: no two jobs of a key are unfinished at the same time, also if one is a retried dead letter.
 * - `started`: after each confirmed add(), stored or not, an attempt with its key begins. So no change is lost.
 * - A duplicate never runs, a stored job ends, and a dead letter is retried at most once.
 */
export class JobKeyReferee {
  readonly #jobs = new Map<string, Job>();
  /** By key. */
  readonly #lastBegin = new Map<string, number>();
  readonly #faults: string[] = [];
  #now = 0;

  get summary(): string {
    const jobs = [...this.#jobs.values()];
    const retried = jobs.flatMap(({ lives }) => [...lives.keys()].filter((letter) => letter !== undefined));
    return `${jobs.length} jobs with a key, ${jobs.filter(({ isDuplicate }) => isDuplicate).length} duplicates, ${retried.length} retried`;
  }

  adding(id: string, key: string, until: DedupUntil): void {
    this.#jobs.set(id, { key, until, calledAt: ++this.#now, removedAt: NEVER, lives: new Map() });
  }

  added(id: string, isDuplicate: boolean): void {
    this.#job(id).isDuplicate = isDuplicate;
    if (!isDuplicate) this.#life(id, undefined);
  }

  /** Only for jobs with `finished`. A removal may take effect long after its call has failed. */
  removing(id: string): void {
    const job = this.#job(id);
    job.removedAt = Math.min(job.removedAt, ++this.#now);
  }

  /** @param letter names the dead letter of which the message is the retry */
  began(id: string, letter: string | undefined, place: string): void {
    const life = this.#life(id, letter);
    if ((life.place ?? place) !== place) this.#faults.push(`${life.name} is stored at ${life.place} and at ${place}`);
    life.place = place;
    this.#lastBegin.set(life.job.key, ++this.#now);
  }

  ended(id: string, letter: string | undefined): void {
    const life = this.#life(id, letter);
    life.to = Math.min(life.to, ++this.#now);
  }

  /** What must never happen. */
  violations(): string[] {
    const found = [...this.#faults];
    for (const [id, { isDuplicate, lives }] of this.#jobs)
      if (isDuplicate && lives.size > 0) found.push(`job ${id} is a duplicate, and ran`);
    const lives = [...this.#jobs.values()].flatMap((job) => (job.until === 'finished' ? [...job.lives.values()] : []));
    const endOf = ({ to, job }: Life): number => Math.min(to, job.removedAt);
    for (const [key, own] of Map.groupBy(lives, ({ job }) => job.key)) {
      const certain = own.filter((life) => life.from < endOf(life)).sort((a, b) => a.from - b.from);
      for (const [at, life] of certain.entries()) {
        const before = certain[at - 1];
        if (before !== undefined && life.from < endOf(before))
          found.push(`${life.name} overlaps ${before.name}, with key ${key}`);
      }
    }
    return found;
  }

  /** What must still happen. */
  owed(): string[] {
    return [...this.#jobs].flatMap(([id, { key, until, calledAt, isDuplicate, removedAt, lives }]) => {
      if (until === 'started' && isDuplicate !== undefined && (this.#lastBegin.get(key) ?? 0) < calledAt)
        return `no attempt with key ${key} began after job ${id} was added`;
      return [...lives.values()].flatMap(({ name, to }) =>
        Math.min(to, removedAt) === NEVER ? `${name} has not ended` : [],
      );
    });
  }

  #job(id: string): Job {
    const job = this.#jobs.get(id);
    if (job === undefined) throw new Error(`job ${id} was never added`);
    return job;
  }

  #life(id: string, letter: string | undefined): Life {
    const job = this.#job(id);
    const name = letter === undefined ? `job ${id}` : `the retry of job ${id} from letter ${letter}`;
    const life = job.lives.get(letter) ?? { job, name, from: ++this.#now, to: NEVER };
    job.lives.set(letter, life);
    return life;
  }
}
