import { jsonLine } from '../../base/printable.ts';
import type { DeadLetter } from '../../client/admin/dead-letter.ts';
import type { DeadLetterFilter } from '../api/actions.ts';
import type { DeadLetterPage, DeadLetterRow, DeadLettersPage, ExportedDeadLetter } from '../api/dead-letters.ts';
import { throwDenial } from '../refusal.ts';
import type { Query } from '../rows.ts';
import { bodyStartOf, contentOf, labelsOf, textOf } from '../search/content.ts';
import { letterTest, newestLetters } from '../search/find-dead-letters.ts';
import { ReadableTopics } from '../search/readable-topics.ts';
import { answerOf, type Sources } from '../sources.ts';
import { narrowingOf } from '../texts/narrowing.ts';
import { historyFor } from './job-history.ts';

const MAX_GROUPS = 500;
const MAX_REASON = 500;
/** For a viewer who may not read the topic of a dead letter. */
const HIDDEN = { tag: null, keys: [], dedupKey: null, orderingKey: null, reason: null } as const;

export async function deadLettersPage(sources: Sources, query: Query): Promise<DeadLettersPage> {
  const { lists } = sources;
  const group = query.text('group');
  const filter = filterIn(query);
  const list = await lists.groups.get();
  const all = [...list.value.groups.values()]
    .filter(({ deadLetters }) => deadLetters > 0)
    .sort((a, b) => b.deadLetters - a.deadLetters)
    .map((each) => ({ group: each.group, deadLetters: each.deadLetters }));
  const groups = { groups: all.slice(0, MAX_GROUPS), ...(all.length > MAX_GROUPS && { hasMoreGroups: true }) };
  if (group === null)
    return {
      ...answerOf(sources, [list], list.value.failed),
      group,
      ...groups,
      filter,
      rows: [],
      total: 0,
      next: null,
    };
  const found = await newestLetters(sources, { group, filter, cursor: query.text('cursor') });
  if (found.letters.length === 0) throwDenial(found.failed);

  const readable = new ReadableTopics(sources);
  const rows: DeadLetterRow[] = [];
  for (const letter of found.letters)
    rows.push(
      (await readable.has(letter.origin.topic)) ? rowOf(letter) : { ...factsOf(letter), ...HIDDEN, bodyStart: null },
    );
  return {
    ...answerOf(sources, [], found.failed),
    group,
    ...groups,
    filter,
    rows,
    total: found.total,
    next: found.next,
  };
}

export async function deadLetterPage(sources: Sources, query: Query): Promise<DeadLetterPage> {
  const group = query.needed('group');
  const place = { brokerName: query.needed('brokerName'), offset: query.neededWhole('offset') };
  const letter = await sources.cluster.admin.deadLetters(group).get(place);
  const { reason, origin, message } = letter;
  await new ReadableTopics(sources).check(origin.topic);
  return {
    ...answerOf(sources, []),
    group,
    letter: rowOf(letter),
    reason,
    ...(await historyFor(sources, group, origin.topic, letter.msgId)),
    origin,
    content: contentOf(message),
  };
}

function filterIn(query: Query): DeadLetterFilter {
  const topic = query.text('topic');
  return {
    ...narrowingOf((name) => query.text(name)),
    notReplayed: query.text('notReplayed') === 'true',
    ...(topic !== null && { topic }),
  };
}

/** The dead letters of a list as JSON lines. */
export async function* exportedDeadLetters(sources: Sources, query: Query): AsyncGenerator<string> {
  const readable = new ReadableTopics(sources);
  const isListed = letterTest(filterIn(query), readable);
  for await (const letter of sources.cluster.admin.deadLetters(query.needed('group'))) {
    if (!(await isListed(letter))) continue;
    const line = (await readable.has(letter.origin.topic))
      ? exported(letter)
      : { ...factsOf(letter), ...HIDDEN, properties: {} };
    yield jsonLine(line);
  }
}

function exported(letter: DeadLetter): ExportedDeadLetter {
  const { message, reason } = letter;
  const row = { ...factsOf(letter), reason, properties: message.hasSoundProperties ? message.properties : {} };
  if (!message.hasBody) return row;
  const body = textOf(message.bodyView);
  return body === null ? { ...row, bodyBase64: Buffer.from(message.bodyView).toString('base64') } : { ...row, body };
}

const rowOf = (letter: DeadLetter): DeadLetterRow => ({ ...factsOf(letter), bodyStart: bodyStartOf(letter.message) });

function factsOf({
  brokerName,
  offset,
  msgId,
  message,
  origin,
  attempts,
  replays,
  lastReplayMs,
  reason,
  member,
  deadTimeMs,
}: DeadLetter): Omit<DeadLetterRow, 'bodyStart'> {
  const cut = reason !== null && reason.length > MAX_REASON ? `${reason.slice(0, MAX_REASON)}…` : reason;
  const past = { attempts, replays, lastReplayMs, reason: cut, member };
  const { dedupKey = null, orderingKey = null } = message.hasSoundProperties ? message : {};
  const labels = { ...labelsOf(message), dedupKey, orderingKey };
  return { brokerName, offset, msgId, diedMs: deadTimeMs, topic: origin.topic || null, ...labels, ...past };
}
