/** Chooses the one cause that a consumer group's page shows, from those that its neighbours in this folder offer. */
import type { FailedGroup } from '../../client/admin/every-group.ts';
import type { GroupControls } from '../../client/admin/group-controls-types.ts';
import type { GroupDetails } from '../../client/admin/partial-lists.ts';
import type { GroupBlockedKeys, GroupQueueRow, TopicKeys } from '../api/groups.ts';
import type { QueueRow } from '../api/queues.ts';
import type { Sources } from '../sources.ts';
import { controlsCause } from '../texts/control-texts.ts';
import { troubleCause } from '../texts/health-texts.ts';
import { hasStoppedKeys } from '../texts/key-texts.ts';
import { blockedKeysCause } from './blocked-keys.ts';
import { busyKeyCause, heldKeysCause } from './busiest-keys.ts';
import { blockingQueue, hotQueue, type KeyObstacle, known, likelyCause, type Symptoms } from './cause.ts';
import { withCrashes } from './crash-cause.ts';
import type { Cause } from './findings.ts';
import { withHandover } from './handover-cause.ts';
import { sampleKeys } from './hot-key.ts';
import { deathsCause, heldCause, queueCause, streamCause } from './queue-cause.ts';

/** Everything that was read about a consumer group. */
interface GroupFacts {
  readonly symptoms: Omit<Symptoms, 'idleMs' | 'blocked' | 'suspects' | 'keys' | 'isStalled' | 'keyHold'>;
  readonly details: GroupDetails;
  readonly controls: GroupControls | null;
  /** The group's health, if it is a job queue. */
  readonly queue: QueueRow | undefined;
  /** The group's health, if it is a stream. */
  readonly stream: QueueRow | undefined;
  /** Queues whose owner has not advanced for a long time. */
  readonly blocked: readonly GroupQueueRow[];
  readonly suspects: readonly GroupQueueRow[];
  readonly blockedKeys: GroupBlockedKeys | null;
  readonly busiestKeys: readonly TopicKeys[];
  readonly failed: readonly FailedGroup[];
}

interface Explanation {
  readonly cause: Cause | null;
  /** The queue whose next message blocks the group. */
  readonly blocking: GroupQueueRow | null;
}

/** The causes that take further requests, or that depend on each other. */
interface Candidates {
  readonly ofJobQueue: Cause | null;
  /** A pause, a limit or a key keeps messages from the consumers. */
  readonly heldBack: Cause | null;
  readonly keys: Symptoms['keys'];
}

const UNUSED =
  'The group has controls, but no consumer has used it yet, or it has expired. If consumers are running, check its name.';

export const lagOfTopic = (queues: readonly GroupQueueRow[], topic: string): number =>
  queues.reduce((sum, queue) => sum + (queue.topic === topic ? queue.lag : 0), 0);

export async function explainGroup(sources: Sources, facts: GroupFacts): Promise<Explanation> {
  const { symptoms, controls, queue, blocked, suspects } = facts;
  const { queues, members, lag, pop } = symptoms;

  const ofControls = controls && controlsCause(controls, (topic) => lagOfTopic(queues, topic), pop !== null);
  const heldBack: Cause | null = ofControls ? { ...ofControls, kind: 'known' } : keyCause(facts);
  const isPaused = ofControls?.remedy.act === 'resume';
  const ofJobQueue = queue === undefined || isPaused ? null : await queueCause(sources, queue, controls);
  const stuck = blocked.length > 0 ? blocked : suspects;
  const blocking = heldBack === null ? blockingQueue({ queues, blocked: stuck }) : null;

  // Keys may contain personal data, so read-only viewers get none.
  const wantsKeys = !sources.viewer.isReadOnly && members.length > 0 && blocking === null;
  const hot = wantsKeys ? hotQueue(lag, queues) : null;
  const keys = hot === null ? null : await sampleKeys(sources.cluster, hot);

  const first = firstCause(sources, facts, { ofJobQueue, heldBack, keys });
  const cause = await withCrashes(sources, queue, first);
  return { cause: withHandover(cause, facts.details.parts), blocking };
}

/** Tries the causes in order: those that the brokers know come before those that the figures suggest. */
function firstCause(
  { backlogs }: Sources,
  facts: GroupFacts,
  { ofJobQueue, heldBack, keys }: Candidates,
): Cause | null {
  const { symptoms, queue, stream, blocked, suspects, blockedKeys } = facts;

  // It is harmless that jobs wait for other jobs, unless they block a key.
  const isFlowBlocking =
    ofJobQueue?.kind === 'unrelated' && heldBack !== null && blockedKeys?.longest[0]?.isDependent === true;
  if (ofJobQueue !== null && !isFlowBlocking) return ofJobQueue;

  const ofStream = streamCause(stream);
  if (ofStream !== null) return ofStream;
  if (heldBack !== null) return heldCause(heldBack, queue);

  const absence = absenceText(facts);
  if (absence !== null) return known(absence);

  // The figures would show only a retry, which looks harmless.
  if (queue?.trouble?.kind === 'blocked') return { text: troubleCause(queue.trouble), kind: 'measured' };

  const ofDeadLetters = deathsCause(queue ?? stream, symptoms.oldestMs);
  if (ofDeadLetters !== null) return ofDeadLetters;

  const isStalled = (queue ?? stream)?.trouble?.kind === 'stalled';
  // A skip or a removal lowers the lag of a stalled group, which is no progress.
  const figures = isStalled ? { ...symptoms, trend: null, pace: null } : { ...symptoms, pace: paceOfCause(facts) };
  const idleMs = backlogs.idleMs(symptoms.group);
  const likely = likelyCause({
    ...figures,
    isStalled,
    keyObstacle: keyObstacleOf(facts),
    blocked,
    suspects,
    keys,
    idleMs,
  });
  if (likely !== null) return likely;

  const trouble = queue?.trouble;
  return trouble ? { text: troubleCause(trouble), kind: 'known', isDeserted: trouble.kind === 'noWorker' } : null;
}

/** A cause must not promise the end of a backlog that includes the jobs of paused or resting keys. */
function paceOfCause({ symptoms: { pace, lag }, busiestKeys }: GroupFacts): Symptoms['pace'] {
  return pace !== null && hasStoppedKeys({ busiestKeys, lag }) ? { ...pace, goneInMs: null } : pace;
}

/** A blocked or busy key explains a lag only while workers are there. */
function keyCause({ symptoms, blockedKeys, busiestKeys }: GroupFacts): Cause | null {
  if (!symptoms.pop?.consumers.length) return null;
  const { lag } = symptoms;
  return known(
    heldKeysCause(busiestKeys, lag) ?? blockedKeysCause(blockedKeys, lag) ?? busyKeyCause(busiestKeys, symptoms),
  );
}

/** Why nothing is known about the group: it has never been used, or its broker group is silent. */
function absenceText({ symptoms, details, controls, failed }: GroupFacts): string | null {
  const isUnused = controls !== null && details.parts.length + details.failed.length === 0;
  if (isUnused) return UNUSED;

  // The lag and the consumers may all be at the silent broker group.
  const [silent] = failed;
  const consumerCount = symptoms.members.length + (symptoms.pop?.consumers.length ?? 0);
  if (silent === undefined || (symptoms.lag > 0 && consumerCount > 0)) return null;
  if (silent.error.code === 'NO_PERMISSION') return `Not known: ${silent.error.detail}.`;
  return `Not known: broker group ${silent.brokerName} did not answer in time.`;
}

function keyObstacleOf({ symptoms, controls, busiestKeys }: GroupFacts): KeyObstacle | null {
  const reasons = new Set(busiestKeys.flatMap(({ keys }) => keys.map(({ heldBy }) => heldBy)));
  if (reasons.has('rate') || reasons.has('concurrency') || reasons.has('backOff') || reasons.has('pause'))
    return 'limits';

  const hasOrderedWorker = symptoms.pop?.consumers.some(({ isOrdered }) => isOrdered) === true;
  return controls?.settings.order !== undefined || hasOrderedWorker ? 'order' : null;
}
