import { DLQ_TOPIC_PREFIX, RETRY_TOPIC_PREFIX } from '../../protocol/names.ts';

/**
 * The name of a topic or group: RocketMQ's clients send a namespace apart, the cluster has it in front of the name. In
 * the topics of a group it belongs to the group: `%DLQ%billing` in the namespace `shop` is `%DLQ%shop%billing`.
 */
interface Resource {
  readonly resourceNamespace: string;
  readonly name: string;
}

const SEPARATOR = '%';

export function nameOf(resource: Resource | undefined): string {
  if (resource === undefined) return '';
  const { resourceNamespace, name } = resource;
  if (resourceNamespace === '') return name;
  const prefix = prefixOf(name);
  const front = `${prefix}${resourceNamespace}${SEPARATOR}`;
  // The command line and the dashboard show the topics of a group with its namespace, and users copy them from there.
  return prefix !== '' && name.startsWith(front) ? name : front + name.slice(prefix.length);
}

/** Splits a name of the cluster again, for a client that uses this namespace. */
export function resourceOf(name: string, resourceNamespace: string): Resource {
  const prefix = prefixOf(name);
  const front = `${prefix}${resourceNamespace}${SEPARATOR}`;
  return resourceNamespace !== '' && name.startsWith(front)
    ? { resourceNamespace, name: prefix + name.slice(front.length) }
    : { resourceNamespace: '', name };
}

/** Empty unless the name is that of a group's topic for retries or dead letters. */
function prefixOf(name: string): string {
  return [DLQ_TOPIC_PREFIX, RETRY_TOPIC_PREFIX].find((prefix) => name.startsWith(prefix)) ?? '';
}
