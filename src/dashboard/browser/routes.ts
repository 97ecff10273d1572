import type { FunctionComponent } from 'preact';
import type { PageName } from '../api/pages.ts';
import { addressOf, type PageAddress, type Query } from './address.ts';
import type { Source } from './feed.ts';
import { listQuery } from './list.ts';
import type { ViewProps } from './view.ts';
import { BrokersView } from './views/brokers.ts';
import { DeadLetterView } from './views/dead-letter.ts';
import { DeadLettersView, lettersQuery } from './views/dead-letters.ts';
import { GroupView } from './views/group.ts';
import { GroupsView } from './views/groups.ts';
import { MessageView } from './views/message.ts';
import { MessagesView } from './views/messages.ts';
import { OverviewView } from './views/overview.ts';
import { QueuesView } from './views/queues.ts';
import { SchedulesView } from './views/schedules.ts';
import { SearchView } from './views/search.ts';
import { TopicView } from './views/topic.ts';
import { TopicsView } from './views/topics.ts';

const REFRESH_MS = 5_000;
/** A search asks every broker group for messages. */
const SEARCH_REFRESH_MS = 30_000;

const SEARCHES: ReadonlySet<PageName> = new Set(['messages', 'message', 'search']);

/** What an address shows. */
export interface Route extends Source<PageName> {
  readonly title: string;
  // biome-ignore lint/suspicious/noExplicitAny: `route` pairs each page with its own view
  readonly view: FunctionComponent<ViewProps<any>>;
}

/** Links in the header. */
export const NAVIGATION = [
  ['Overview', []],
  ['Jobs', ['jobs']],
  ['Groups', ['groups']],
  ['Topics', ['topics']],
  ['Schedules', ['schedules']],
  ['Messages', ['messages']],
  ['Dead letters', ['dead-letters']],
  ['Brokers', ['brokers']],
] as const;

/** The first part of the path of the link in the header under which a page belongs. */
export function sectionOf({ path: [first] }: PageAddress): string | undefined {
  if (first === 'message') return 'messages';
  if (first === 'job') return 'jobs';
  return first;
}

/** The route of an address; null if there is no such page. */
export function routeOf(place: PageAddress): Route | null {
  const found = pageOf(place);
  // The settings of a list only choose rows. On other pages they name the object.
  const isSearch = found !== null && SEARCHES.has(found.page);
  return found === null ? null : { ...found, subject: addressOf(place.path, isSearch ? place.query : {}) };
}

function pageOf(place: PageAddress): Omit<Route, 'subject'> | null {
  const [first, name, brokerName, offset] = place.path;
  const { query } = place;
  switch (first) {
    case undefined:
      return route('overview', 'Overview', {}, OverviewView);
    case 'jobs':
      return name === undefined
        ? route('queues', 'Jobs', listQuery(place), QueuesView)
        : route('group', name, { ...listQuery(place), group: name }, GroupView);
    case 'job':
      return route('message', 'Job', query, MessageView);
    case 'groups':
      return name === undefined
        ? route('groups', 'Groups', listQuery(place), GroupsView)
        : route('group', name, { ...listQuery(place), group: name }, GroupView);
    case 'topics':
      return name === undefined
        ? route('topics', 'Topics', { ...listQuery(place), system: query['system'] }, TopicsView)
        : route('topic', name, { ...listQuery(place), topic: name }, TopicView);
    case 'schedules':
      return route('schedules', 'Schedules', listQuery(place), SchedulesView);
    case 'messages':
      return route('messages', 'Messages', { ...query, delayedCursor: null }, MessagesView, SEARCH_REFRESH_MS);
    case 'message':
      return route('message', 'Message', query, MessageView, SEARCH_REFRESH_MS);
    case 'dead-letters':
      return brokerName === undefined || name === undefined
        ? route('deadLetters', 'Dead letters', { group: name, ...lettersQuery(place) }, DeadLettersView)
        : route('deadLetter', 'Dead letter', { group: name, brokerName, offset }, DeadLetterView, SEARCH_REFRESH_MS);
    case 'brokers':
      return route('brokers', 'Brokers', listQuery(place), BrokersView);
    case 'search':
      return route('search', 'Search', { text: query['text'] }, SearchView, SEARCH_REFRESH_MS);
    default:
      return null;
  }
}

function route<N extends PageName>(
  page: N,
  title: string,
  query: Query,
  view: FunctionComponent<ViewProps<N>>,
  everyMs: number = REFRESH_MS,
): Omit<Route, 'subject'> {
  return { page, title, query, view, everyMs };
}
