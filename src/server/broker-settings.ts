import { parseDelayLevels } from '../base/delay-table.ts';
import { SETTINGS } from '../broker/admin/settings/state/settings.ts';
import type { BrokerOptions } from '../broker/broker.ts';
import { POLICY_SETTINGS } from '../broker/storage/retention/backlog/state/policies.ts';
import type { DiskWatermark } from '../broker/storage/retention/disk-guard.ts';
import type { BrokerConfig } from '../config.ts';

export const MS_PER_HOUR = 3_600_000;

/**
 * The broker's options from the configuration: the group's settings, which a new leader writes to the log if they
 * differ, and those for this replica's own disk.
 * @param disks further inputs of retention: the disks of all replicas, and the log's start
 */
export function brokerSettings(
  config: BrokerConfig,
  disks: Required<Omit<DiskWatermark, 'percent'>>,
): Pick<BrokerOptions, 'settings' | 'delayLevelsMs' | 'diskWatermark'> {
  return {
    diskWatermark: {
      percent: config.retentionDiskPercent === -1 ? null : config.retentionDiskPercent,
      ...disks,
    },
    delayLevelsMs: parseDelayLevels(config.messageDelayLevel) as readonly number[],
    settings: {
      retentionMs: config.retentionHours * MS_PER_HOUR,
      retentionBytes: config.retentionBytes,
      backlogPolicy: POLICY_SETTINGS.indexOf(config.backlogPolicy),
      deadLetterMs: config.deadLetterHours === 0 ? SETTINGS.deadLetterMs.initial : config.deadLetterHours * MS_PER_HOUR,
      deadLetterIsSet: Number(config.deadLetterHours !== 0),
      groupIdleMs: config.groupIdleHours === -1 ? SETTINGS.groupIdleMs.initial : config.groupIdleHours * MS_PER_HOUR,
      groupIdleIsSet: Number(config.groupIdleHours !== -1),
      transactionTimeoutMs: config.transactionTimeoutMs,
      transactionCheckIntervalMs: config.transactionCheckIntervalMs,
      transactionCheckMax: config.transactionCheckMax,
    },
  };
}
