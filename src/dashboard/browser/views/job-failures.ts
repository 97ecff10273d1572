import { h, type JSX } from 'preact';
import type { Frequent, JobsPage } from '../../api/jobs.ts';
import { frequentErrorsTitle } from '../../texts/failure-texts.ts';
import { formatCount } from '../../texts/format.ts';
import type { PageAddress } from '../address.ts';
import { Failed } from '../dialog.ts';
import { Name } from '../elements.ts';
import { useFeed } from '../feed.ts';
import { changeQuery } from '../navigation.ts';

/** The server reads thousands of jobs for it. */
const REFRESH_MS = 60_000;
/** For a short list, and after an action: a replayed job that fails again changes the errors, but not their number. */
const QUICK_REFRESH_MS = 5_000;
/** So many jobs cost the server one request. */
const SHORT_LIST = 200;

interface FailuresProps {
  readonly group: string;
  readonly jobs: JobsPage;
  readonly total: number;
  /** Time of the browser's monotonic clock at which the user has last acted on the list. */
  readonly actedAt: number;
  readonly place: PageAddress;
}

/** The most frequent errors and workers of a list that is too long to read. A click narrows the list to one. */
export function Failures({ group, jobs, total, actedAt, place }: FailuresProps): JSX.Element | null {
  const { topic, state, nowMs } = jobs;
  const subject = `${topic} ${state}`;
  // A short list is read again after each change, a long one when it has grown or shrunk by about a fifth.
  const size = total <= SHORT_LIST ? total : `about ${Math.round(4 * Math.log2(total))}`;
  const everyMs = total <= SHORT_LIST || performance.now() - actedAt < REFRESH_MS ? QUICK_REFRESH_MS : REFRESH_MS;
  const { answer, error } = useFeed(
    { page: 'failures', subject, query: { group, topic, state }, everyMs },
    `${subject} ${size} ${everyMs}`,
  );
  if (answer === null)
    return h(
      'div',
      { class: 'failures' },
      error === null ? h('p', { class: 'secondary' }, 'Counting the errors …') : h(Failed, { error }),
    );
  const { errors, workers, searched } = answer;
  if (errors.length + workers.length === 0) return null;
  return h(
    'div',
    { class: 'failures' },
    h(Ranking, {
      title: frequentErrorsTitle(answer, total, nowMs),
      name: 'errorKind',
      rows: errors,
      searched,
      place,
    }),
    h(Ranking, {
      title: 'Workers of the last attempt',
      name: 'worker',
      rows: workers,
      searched,
      place,
    }),
  );
}

interface RankingProps {
  readonly title: string;
  /** The setting of the address that narrows the list. */
  readonly name: 'errorKind' | 'worker';
  readonly rows: readonly Frequent[];
  readonly searched: number;
  readonly place: PageAddress;
}

function Ranking({ title, name, rows, searched, place }: RankingProps): JSX.Element | null {
  if (rows.length === 0) return null;
  const item = ({ text, count, value }: Frequent): JSX.Element => {
    const isChosen = place.query[name] === value;
    return h(
      'li',
      { key: text },
      h(
        'button',
        {
          type: 'button',
          'aria-pressed': isChosen,
          // The entries do not count replayed letters.
          onClick: () => changeQuery({ [name]: isChosen ? null : value, replayed: null, cursor: null }),
        },
        h('i', { style: { width: `${(100 * count) / searched}%` } }),
        h('strong', null, formatCount(count)),
        h(Name, { text }),
      ),
    );
  };
  const rest = searched - rows.reduce((sum, { count }) => sum + count, 0);
  const others = h('li', { class: 'others' }, h('strong', null, formatCount(rest)), 'other or not known');
  return h('div', null, h('h3', null, title), h('ul', null, rows.map(item), rest > 0 ? others : null));
}
