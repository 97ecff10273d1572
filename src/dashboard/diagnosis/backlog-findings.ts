import { counted } from '../../base/counted.ts';
import { backlogText, dropText, unreadRemedy } from '../../protocol/backlog-texts.ts';
import { dlqTopicOf } from '../../protocol/names.ts';
import {
  ALL_TOPICS,
  type BacklogPolicy,
  type BacklogStatus,
  EXTENDED_RETENTION,
  type OldBacklog,
  UNREAD,
} from '../../protocol/operations/backlogs.ts';
import type { ClusterDiagnosis } from './diagnosis.ts';
import type { Finding } from './finding.ts';

type Diagnosed = Pick<ClusterDiagnosis, 'retention'>;

const HOUR_MS = 3_600_000;
const DAY_MS = 24 * HOUR_MS;
const MAX_NAMED_TOPICS = 10;

const statusesOf = ({ retention }: Diagnosed): (BacklogStatus & { readonly brokerName: string })[] =>
  [...retention].flatMap(([brokerName, { backlog }]) => (backlog === undefined ? [] : [{ ...backlog, brokerName }]));

export const policyOf = (status: BacklogStatus | undefined, topic: string): BacklogPolicy =>
  status?.policies.find((each) => each.topic === topic)?.policy ?? status?.general ?? 'drop';

const areOldLetters = ({ group, topic, pinsDisk }: OldBacklog): boolean => topic === dlqTopicOf(group) && !pinsDisk;

/**
 * Recent drops, backlogs that are old or fill the disks, and old dead letters. A consumer group has at most one finding
 * of each sort.
 */
export function backlogFindings(diagnosis: Diagnosed): Finding[] {
  const statuses = statusesOf(diagnosis);
  const about = (group: string): Pick<Finding, 'object' | 'link'> => ({
    object: group,
    link: { page: 'group', name: group },
  });
  const drops = statuses.flatMap((status) => status.drops).filter(({ group }) => group !== UNREAD);
  const dropped = [...Map.groupBy(drops, ({ group }) => group)].map(([group, own]): Finding => {
    const last = own.reduce((a, b) => (b.logTimeMs > a.logTimeMs ? b : a));
    const messages = own.reduce((sum, drop) => sum + (drop.topic === last.topic ? drop.messages : 0), 0);
    const others = own.some(({ topic }) => topic !== last.topic)
      ? ' It also lost messages of other topics: see `ledgermq retention drops`.'
      : '';
    const remedy = `The brokers' ${dropText({ ...last, messages })}.${others} \`ledgermq retention drops --clear ${group}\` ends this report.`;
    const subject =
      group === EXTENDED_RETENTION
        ? { object: last.topic, link: { page: 'topic', name: last.topic } as const }
        : about(group);
    const seenAtMs = Math.min(...own.map(({ logTimeMs }) => logTimeMs));
    return { ...subject, severity: 'bad', kind: 'messagesDropped', title: 'Messages lost', remedy, seenAtMs };
  });
  const backlogs = statuses.flatMap(({ old, brokerName }) => old.map((backlog) => ({ ...backlog, brokerName })));
  const unfinished = backlogs.filter((backlog) => !areOldLetters(backlog));
  const old = [...Map.groupBy(unfinished, ({ group }) => group)].map(([group, own]): Finding => {
    const worst = own.find(({ pinsDisk }) => pinsDisk) ?? own.reduce((a, b) => (b.ageMs > a.ageMs ? b : a));
    const { brokerName, pinsDisk, ageMs } = worst;
    if (pinsDisk) {
      const remedy = `Broker group ${brokerName} cannot free its disks, and refuses sends when they are full: ${backlogText(worst)}.`;
      return { ...about(group), severity: 'bad', kind: 'backlogPinsDisk', title: 'Backlog fills the disks', remedy };
    }
    const others =
      worst.pinsLog === true
        ? ' Until then, old finished and removed messages of all topics stay on its disks, too.'
        : '';
    const remedy = `Broker group ${brokerName} has kept a backlog for ${Math.floor(ageMs / HOUR_MS)} h, longer than its retention: ${backlogText(worst)}.${others}`;
    return { ...about(group), severity: 'warning', kind: 'backlogOld', title: 'Old backlog', remedy, forMs: ageMs };
  });
  return [
    ...old.filter(({ severity }) => severity === 'bad'),
    ...dropped,
    ...old.filter(({ severity }) => severity !== 'bad'),
    ...oldLetterFindings(backlogs.filter(areOldLetters)),
  ];
}

function oldLetterFindings(letters: readonly OldBacklog[]): Finding[] {
  return [...Map.groupBy(letters, ({ group }) => group)].map(([group, own]): Finding => {
    const oldest = own.reduce((a, b) => (b.ageMs > a.ageMs ? b : a));
    const messages = own.reduce((sum, each) => sum + each.messages, 0);
    return {
      kind: 'deadLettersOld',
      severity: 'warning',
      title: 'Old dead letters',
      object: group,
      link: { page: 'deadLetters', name: group },
      remedy: `The oldest has waited for ${counted(Math.floor(oldest.ageMs / DAY_MS), 'day')}: ${backlogText({ ...oldest, messages })}.`,
      forMs: oldest.ageMs,
    };
  });
}

/** Broker groups whose retention cannot free the disks. A backlog that is known by name has its own finding. */
export function trimFindings({ retention }: Diagnosed): Finding[] {
  return [...retention].flatMap(([object, { retentionWait, backlog }]): Finding[] => {
    if (
      retentionWait === undefined ||
      (retentionWait.reason === 'backlog' && backlog?.old.some(({ pinsDisk }) => pinsDisk))
    )
      return [];
    const remedy = `Broker group ${object} cannot free its disks, and refuses sends when they are full: ${retentionWait.cause}. Larger disks help, too.`;
    return [
      {
        kind: 'retentionWaits',
        severity: 'bad',
        title: 'Retention frees no space',
        object,
        link: { page: 'brokers', name: object },
        remedy,
      },
    ];
  });
}

/** No finding, because the old segments may have only messages that are still needed. */
export function erasureAdvice({ retention }: Diagnosed): string[] {
  return [...retention].flatMap(([brokerName, { erasureWait }]) =>
    erasureWait === undefined
      ? []
      : `Erasure is overdue at broker group ${brokerName}, so old finished and removed messages may still be on its disks: ${erasureWait.cause}.`,
  );
}

/** A finding if some broker groups keep backlogs and others drop them. */
export function policyFindings(diagnosis: Diagnosed): Finding[] {
  const { keep, drop } = Object.groupBy(statusesOf(diagnosis), (status) => policyOf(status, ALL_TOPICS));
  if (keep === undefined || drop === undefined) return [];
  const keeping = keep.map(({ brokerName }) => brokerName).sort();
  const dropping = drop.map(({ brokerName }) => brokerName).sort();
  const remedy = `Backlogs are kept at ${keeping.join(', ')}, but dropped at ${dropping.join(', ')}. Choose one policy for all: \`ledgermq retention backlog keep\` or \`drop\`.`;
  const object = dropping[0] as string;
  return [
    {
      kind: 'backlogPolicyMixed',
      severity: 'warning',
      title: 'Mixed backlog policies',
      object,
      link: { page: 'brokers', name: object },
      remedy,
    },
  ];
}

/** Recent drops of unread topics. Many services publish events that nobody wants yet, so these are only warnings. */
export function unreadFindings(diagnosis: Diagnosed): Finding[] {
  const drops = statusesOf(diagnosis).flatMap((status) => status.drops.filter(({ group }) => group === UNREAD));
  return [...Map.groupBy(drops, ({ topic }) => topic)].map(([topic, own]): Finding => {
    const last = own.reduce((a, b) => (b.logTimeMs > a.logTimeMs ? b : a));
    const messages = own.reduce((sum, drop) => sum + drop.messages, 0);
    return {
      kind: 'topicUnread',
      severity: 'warning',
      title: 'Unread messages deleted',
      object: topic,
      link: { page: 'topic', name: topic },
      remedy: `The brokers' ${dropText({ ...last, messages })}. \`ledgermq retention drops --clear ${UNREAD}\` ends this report.`,
      seenAtMs: Math.min(...own.map(({ logTimeMs }) => logTimeMs)),
    };
  });
}

/** The first consumer of these topics may be about to start, so they are no problem. */
export function unreadAdvice(topics: readonly string[]): string[] {
  if (topics.length === 0) return [];
  const shown = `${topics.slice(0, MAX_NAMED_TOPICS).join(', ')}${topics.length > MAX_NAMED_TOPICS ? ', …' : ''}`;
  return [
    `No consumer has read ${shown}, so the messages there stay beyond the usual retention, within a quota. ${unreadRemedy(topics.length === 1 ? shown : 'NAME')}.`,
  ];
}
