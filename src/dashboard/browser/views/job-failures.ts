import { h, type JSX } from 'preact';
import type { Frequent, JobsPage } from '../../api/jobs.ts';
import { formatCount } from '../../texts/format.ts';
import type { PageAddress } from '../address.ts';
import { Failed } from '../dialog.ts';
import { Name } from '../elements.ts';
import { useFeed } from '../feed.ts';
import { changeQuery } from '../navigation.ts';

/** The server reads thousands of jobs for it. */
const REFRESH_MS = 60_000;

interface FailuresProps {
  readonly group: string;
  readonly jobs: JobsPage;
  readonly total: number;
  readonly place: PageAddress;
}

/** The most frequent errors and workers of a list that is too long to read. A click narrows the list to one. */
export function Failures({ group, jobs: { topic, state }, total, place }: FailuresProps): JSX.Element | null {
  const subject = `${topic} ${state}`;
  // Dead letters have one filter for all their fields.
  const isDead = state === 'deadLetter';
  // It is read again when the list has grown or shrunk by about a fifth.
  const size = Math.round(4 * Math.log2(total));
  const { answer, error } = useFeed(
    { page: 'failures', subject, query: { group, topic, state }, everyMs: REFRESH_MS },
    `${subject} ${size}`,
  );
  if (answer === null)
    return h(
      'div',
      { class: 'failures' },
      error === null ? h('p', { class: 'secondary' }, 'Counting the errors …') : h(Failed, { error }),
    );
  const { errors, workers, searched, isComplete } = answer;
  if (errors.length + workers.length === 0) return null;
  const among = isComplete ? '' : ` among the first ${formatCount(searched)}`;
  return h(
    'div',
    { class: 'failures' },
    h(Ranking, {
      title: `Most frequent errors${among}`,
      name: isDead ? 'filter' : 'error',
      rows: errors,
      searched,
      place,
    }),
    h(Ranking, {
      title: 'Workers of the last attempt',
      name: isDead ? 'filter' : 'worker',
      rows: workers,
      searched,
      place,
    }),
  );
}

interface RankingProps {
  readonly title: string;
  /** The setting of the address that narrows the list. */
  readonly name: 'error' | 'worker' | 'filter';
  readonly rows: readonly Frequent[];
  readonly searched: number;
  readonly place: PageAddress;
}

function Ranking({ title, name, rows, searched, place }: RankingProps): JSX.Element | null {
  if (rows.length === 0) return null;
  const item = ({ text, count }: Frequent): JSX.Element => {
    const isChosen = place.query[name] === text;
    return h(
      'li',
      { key: text },
      h(
        'button',
        {
          type: 'button',
          'aria-pressed': isChosen,
          onClick: () => changeQuery({ [name]: isChosen ? null : text, cursor: null }),
        },
        h('i', { style: { width: `${(100 * count) / searched}%` } }),
        h('strong', null, formatCount(count)),
        h(Name, { text }),
      ),
    );
  };
  return h('div', null, h('h3', null, title), h('ul', null, rows.map(item)));
}
