import { Fragment, h, type JSX } from 'preact';
import type { GroupPage, GroupPops } from '../../api/groups.ts';
import { formatAtLeast, formatCount, formatDuration, UNKNOWN } from '../../texts/format.ts';
import { hasStoppedKeys } from '../../texts/key-texts.ts';
import { endLabel, rateTexts, truePace } from '../../texts/pace-texts.ts';
import { Link, type Tile, Tiles } from '../elements.ts';
import { TrendText } from './groups.ts';

/** Brokers do not see how long the handlers of a stream take. */
export function StreamTiles({ page }: { readonly page: GroupPage }): JSX.Element {
  const { pace, memberCount, isPartial } = page;
  const counts: Tile[] = [
    lagTile(page, 'Lag', 'message'),
    oldestTile(page, 'Oldest message'),
    ['Members', formatAtLeast(memberCount, isPartial)],
    retriesTile(page),
    ...occasionalTiles(page),
    deadTile(page, 'Dead letters'),
  ];
  const rates = [...rateTiles(page), timeTile('New messages wait', pace?.waitMs, 'at this rate'), goneTile(page)];
  return h(Fragment, null, h(Tiles, { tiles: counts }), h(Tiles, { tiles: rates }));
}

/**
 * The figures that the tabs of the jobs do not have. Those count one topic, and get no rate from brokers of an earlier
 * release.
 */
export function QueueTiles({ page, pop }: { readonly page: GroupPage; readonly pop: GroupPops }): JSX.Element {
  const { pace, queue, topics } = page;
  const tiles: Tile[] = [
    ...(queue === undefined ? rateTiles(page) : [arrivalTile(page)]),
    oldestTile(page, 'Oldest job'),
    timeTile('A job waits', pace?.waitMs, 'on average'),
    timeTile('A job takes', pace?.handlingMs, 'on average'),
    goneTile(page),
    ...occasionalTiles(page),
  ];

  if (pop.postponed !== undefined) tiles.push(['Postponed', formatCount(pop.postponed), 'of the waiting jobs']);
  if (topics.length !== 1) tiles.push(lagTile(page, 'All unfinished', 'job'), deadTile(page, 'All dead letters'));
  return h(Tiles, { tiles });
}

function lagTile({ lag, trend, isPartial, strategy }: GroupPage, title: string, noun: string): Tile {
  if (strategy === 'broadcasting' && lag === 0) return [title, UNKNOWN, 'each member has its own'];

  const unit = lag === 1 ? noun : `${noun}s`;
  return [title, formatAtLeast(lag, isPartial), lag === 0 || trend === null ? unit : h(TrendText, { trend })];
}

const oldestTile = ({ lag, oldestMs }: GroupPage, title: string): Tile => [
  title,
  lag === 0 ? UNKNOWN : formatDuration(oldestMs),
];

function timeTile(title: string, ms: number | null | undefined, note: string): Tile {
  return typeof ms === 'number' ? [title, formatDuration(ms), note] : [title, UNKNOWN];
}

function deadTile({ group, deadLetters, isPartial }: GroupPage, title: string): Tile {
  const count = formatAtLeast(deadLetters, isPartial);
  return [title, deadLetters ? h(Link, { path: ['dead-letters', group] }, count) : count];
}

/** Leads to the messages that fail. */
function retriesTile({ group, retries, recentRetries, isPartial }: GroupPage): Tile {
  const count = formatAtLeast(recentRetries, isPartial);
  const link = h(Link, { path: ['messages'], query: { topic: `%RETRY%${group}` } }, count);
  return [
    'Retries in 10 min',
    recentRetries === 0 ? count : link,
    retries ? `${formatCount(retries)} due now` : undefined,
  ];
}

function occasionalTiles({ retrying, expired, filtered, isPartial }: GroupPage): Tile[] {
  const tiles: Tile[] = [];
  if (retrying !== undefined) tiles.push(['Retrying', formatAtLeast(retrying, isPartial)]);
  if (expired !== undefined) tiles.push(['Expired', formatCount(expired), 'skipped']);
  if (filtered !== undefined) tiles.push(['Filtered out', formatCount(filtered), 'skipped']);
  return tiles;
}

function rateTiles(page: GroupPage): Tile[] {
  const pace = truePace(page);
  const [arrived, finished] = pace === null ? [UNKNOWN, UNKNOWN] : rateTexts(pace);
  const over = pace === null ? 'not measured yet' : `last ${formatDuration(pace.overMs)}`;
  return [
    ['Arrived', arrived, over],
    [endLabel(page) === 'ended' ? 'Ended' : 'Finished', finished, over],
  ];
}

/** Per minute, to be compared with the tab of finished jobs. */
function arrivalTile({ pace }: GroupPage): Tile {
  return pace === null
    ? ['Arrived', UNKNOWN, 'not measured yet']
    : ['Arrived', formatCount(Math.round(pace.arrivedPerS * 60)), 'per minute'];
}

function goneTile(page: GroupPage): Tile {
  const { pace } = page;
  const title = 'Backlog gone';
  if (hasStoppedKeys(page)) return [title, UNKNOWN, 'keys are paused or rest'];
  if (pace === null) return [title, UNKNOWN];
  if (pace.goneInMs === 0) return [title, UNKNOWN, 'no backlog'];
  return [
    title,
    pace.goneInMs === null ? 'never' : `in ${formatDuration(Math.max(pace.goneInMs, 1_000))}`,
    'at this rate',
  ];
}
