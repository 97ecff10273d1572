import type { HistoryLine } from '../history.ts';
import { AccountChecker } from './account.ts';
import { DedupChecker } from './dedup.ts';
import { Deliveries } from './deliveries.ts';
import { DuplicatedChecker } from './duplicated.ts';
import { EarlyChecker } from './early.ts';
import { FabricatedChecker } from './fabricated.ts';
import { HalfMessageChecker } from './half-message.ts';
import { JobKeysChecker } from './job-keys.ts';
import { LockHoldersChecker } from './lock-holders.ts';
import { LostChecker } from './lost.ts';
import { OffsetBackChecker } from './offset-back.ts';
import { OffsetReusedChecker } from './offset-reused.ts';
import { type Anomaly, feed, type GuaranteeChecker, type OperationCounts } from './operation.ts';
import { PriorityChecker } from './priority.ts';
import { ReceivedChecker } from './received.ts';
import { ReorderedChecker } from './reordered.ts';
import { ReservationsChecker } from './reservations.ts';
import { SchedulesChecker } from './schedules.ts';
import { SeenLog } from './seen-log.ts';
import { SkippedChecker } from './skipped.ts';
import { StalledChecker } from './stalled.ts';
import { TenantsChecker } from './tenants.ts';
import { TopicMetadataChecker } from './topic-metadata.ts';
import { Windows } from './windows.ts';

/** How often one kind of fault was planned and took effect. */
export interface FaultTally {
  readonly planned: number;
  /** Faults that provably took effect. */
  readonly fired: number;
  /** Proof of the effects: counts of failed disk calls, dropped packets, exits … */
  readonly evidence: readonly string[];
}

/** What was tested, and how it was set up. */
export interface RunSetup {
  readonly version: string;
  readonly workloads: readonly string[];
  /** The brokers admitted every client, without TLS. */
  readonly open: boolean;
  /** The brokers' settings that differ from the defaults, by flag. */
  readonly settings: Readonly<Record<string, string | number>>;
}

/** Facts about the run that the history does not contain. */
export interface CheckContext {
  readonly seed: number;
  readonly minutes: number;
  readonly faults: Readonly<Record<string, FaultTally>>;
  /** Throughput of the bench on the same machine; null: not measured. */
  readonly benchMsgsPerS: number | null;
  /** Comparison of the replicas at the end, one result per broker group; null: the comparison failed. */
  readonly verify: readonly { readonly brokerName: string; readonly identical: boolean }[] | null;
  /** Shell command that repeats this run. */
  readonly replay?: string;
  /** Missing in the kept results of releases before 0.7.0. */
  readonly setup?: RunSetup;
}

export interface CheckerResult {
  readonly name: string;
  readonly guarantee: string;
  readonly anomalies: readonly Anomaly[];
  /** The number of cases that it has checked. */
  readonly seen: number;
  /** Readable summary of how much data the checker had. */
  readonly looked: string;
}

export interface CheckResult {
  readonly verdict: 'valid' | 'invalid' | 'unknown';
  /** Reasons for any verdict but `valid`. */
  readonly reasons: readonly string[];
  readonly checkers: readonly CheckerResult[];
  readonly operations: OperationCounts;
  readonly acknowledgedMessages: number;
  readonly deliveredMessages: number;
  readonly redelivered: number;
  readonly faultFreeMsgsPerS: number | null;
  readonly windows: Windows;
}

const LEAST_OK = 1 / 2;
/**
 * A client needs up to this long to give up a silent connection. StalledChecker cannot see that all clients stall
 * together.
 */
const MAX_STANDSTILL_S = 15;

/**
 * Checks a whole history. Any anomaly makes it invalid; otherwise any open question makes it unknown.
 * @param lines ordered by time
 */
export function checkHistory(lines: Iterable<HistoryLine>, context: CheckContext): CheckResult {
  const log = new SeenLog();
  const deliveries = new Deliveries();
  const windows = new Windows();
  const metadata = new TopicMetadataChecker();
  const lost = new LostChecker(log);
  const checkers: readonly GuaranteeChecker[] = [
    lost,
    new FabricatedChecker(log),
    new DuplicatedChecker(log),
    new ReorderedChecker(log),
    new OffsetBackChecker(),
    new OffsetReusedChecker(log),
    new SkippedChecker(log, deliveries),
    new AccountChecker(log, deliveries),
    new ReceivedChecker(),
    new LockHoldersChecker(),
    new HalfMessageChecker(),
    new EarlyChecker(),
    new DedupChecker(),
    new JobKeysChecker(),
    new SchedulesChecker(),
    new PriorityChecker(windows),
    new TenantsChecker(),
    new ReservationsChecker(),
    new StalledChecker(),
    metadata,
  ];
  const operations = feed(lines, [log, deliveries, windows, ...checkers], (line) => windows.nemesis(line));
  const found = checkers.map(resultOf);
  const wrong = [
    ...found
      .filter(({ anomalies }) => anomalies.length > 0)
      .map(({ name, anomalies }) => `${name}: ${anomalies[0]?.text}`),
    ...(context.verify ?? [])
      .filter(({ identical }) => !identical)
      .map(({ brokerName }) => `the replicas of ${brokerName} differ`),
  ];
  const open = openQuestions(context, lost, log, deliveries, windows, metadata, operations);
  const delivered = [...deliveries.counts.values()];
  return {
    verdict: wrong.length > 0 ? 'invalid' : open.length > 0 ? 'unknown' : 'valid',
    reasons: [...wrong, ...open],
    checkers: found,
    operations,
    acknowledgedMessages: log.acknowledgedMessages,
    deliveredMessages: delivered.reduce((sum, { messages }) => sum + messages, 0),
    redelivered: delivered.reduce((sum, { redelivered }) => sum + redelivered, 0),
    faultFreeMsgsPerS: windows.faultFreeMsgsPerS(),
    windows,
  };
}

function resultOf(checker: GuaranteeChecker): CheckerResult {
  const anomalies = checker.end();
  return {
    name: checker.name,
    guarantee: checker.guarantee,
    anomalies,
    seen: checker.seen(),
    looked: checker.looked(),
  };
}

/** @returns reasons why a history without anomalies still proves nothing */
function openQuestions(
  { faults, verify }: CheckContext,
  lost: LostChecker,
  log: SeenLog,
  deliveries: Deliveries,
  windows: Windows,
  metadata: TopicMetadataChecker,
  operations: OperationCounts,
): string[] {
  const reasons: string[] = [];
  if (operations.ok < operations.all * LEAST_OK || operations.all === 0)
    reasons.push(`only ${operations.ok} of ${operations.all} operations succeeded`);
  for (const [name, { planned, fired }] of Object.entries(faults))
    if (fired < planned) reasons.push(`${name} fired ${fired} of ${planned} times`);
  const msgsPerS = windows.faultFreeMsgsPerS();
  const standstillS = windows.longestStandstillS();
  if (msgsPerS === null) reasons.push('there was no time without a fault');
  else if (msgsPerS === 0) reasons.push('no message was acknowledged in the time without faults');
  else if (standstillS > MAX_STANDSTILL_S)
    reasons.push(`no message was acknowledged for ${standstillS} s without a fault`);
  if (verify === null) reasons.push('the replicas were not compared');
  const unread = log.queueList.filter(
    ({ acknowledged, final }) => acknowledged.length > 0 && (final === null || final.next < final.max),
  );
  if (unread.length > 0)
    reasons.push(`${unread.length} queues were not read to their end, ${unread[0]?.name} among them`);
  for (const [queue, count] of lost.unjudged)
    reasons.push(`${count} acknowledged messages were cut by retention before anybody had read them, from ${queue}`);
  for (const [group, error] of deliveries.undrained) reasons.push(`group ${group}: ${error}`);
  for (const name of metadata.unknown) reasons.push(`whether ${name} is linearizable: the search reached its bound`);
  return reasons;
}
