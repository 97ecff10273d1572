import { parseValue } from '../../config/parse-value.ts';
import { type ConfigKey, environmentOf, settingOf } from '../../config.ts';

/** Settings that this process gives to replicas as options. */
export type GivenSettings = Partial<Readonly<Record<ConfigKey, string | number>>>;

/**
 * Reads a setting as the replicas of a local cluster do, which inherit the environment of this process. For a value
 * that is not allowed it returns the default: the replicas report the mistake.
 * @param given takes precedence over the environment
 */
export function inheritedSetting(key: ConfigKey, given: GivenSettings = {}): string {
  const setting = settingOf(key);
  const value = given[key] ?? process.env[environmentOf(key)] ?? '';
  try {
    return String(value === '' ? setting.default : parseValue(setting, value));
  } catch {
    return String(setting.default);
  }
}
