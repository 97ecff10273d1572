import type { SearchPage } from '../api/pages.ts';
import type { Query } from '../rows.ts';
import { isAnyId } from '../search/find-message.ts';
import { answerOf, type Sources } from '../sources.ts';

const MAX_HITS = 20;

export async function searchPage(sources: Sources, query: Query): Promise<SearchPage> {
  const text = query.needed('text').trim();
  const [topics, groups] = await Promise.all([sources.lists.topics.get(), sources.lists.groups.get()]);
  const wanted = text.toLowerCase();
  const named = [
    ...[...groups.value.groups.keys()].map((name) => ({ kind: 'group' as const, name })),
    ...[...topics.value.topics.values()]
      .filter(({ system }) => !system)
      .map(({ topic }) => ({ kind: 'topic' as const, name: topic })),
  ];
  const hits = named
    .map((hit) => ({ hit, at: hit.name.toLowerCase().indexOf(wanted) }))
    .filter(({ at }) => at >= 0)
    // Names that begin with the text come first, shorter ones before longer ones.
    .sort((a, b) => Number(a.at > 0) - Number(b.at > 0) || a.hit.name.length - b.hit.name.length)
    .map(({ hit }) => hit);
  const messageId = isAnyId(text) ? text.toUpperCase() : null;
  return {
    ...answerOf(sources, [topics, groups], topics.value.failed, groups.value.failed),
    hits: hits.slice(0, MAX_HITS),
    ...(hits.length > MAX_HITS && { hasMore: true }),
    messageId,
  };
}
