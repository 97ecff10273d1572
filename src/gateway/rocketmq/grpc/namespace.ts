import type { GrpcCall } from '../../../io/grpc.ts';
import type { Resource, TelemetryCommand } from './definition/rocketmq-v2_pb.ts';

/** The fields in which requests name topics and groups. */
interface Naming {
  readonly topic?: Resource;
  readonly group?: Resource;
  readonly messageQueue?: { readonly topic?: Resource };
  readonly messages?: readonly { readonly topic?: Resource }[];
  readonly command?: TelemetryCommand['command'];
}

/**
 * Gives the namespace of the call to each topic and group of a request that has none. The client for Node.js has it in
 * the metadata of all calls, but in few requests: it would send to one topic and read another.
 */
export function fillNamespace(request: Naming, call: Pick<GrpcCall, 'metadata'>): void {
  const namespace = call.metadata('x-mq-namespace') ?? '';
  if (namespace === '') return;
  for (const resource of resourcesOf(request)) if (resource !== undefined) resource.resourceNamespace ||= namespace;
}

function resourcesOf({ topic, group, messageQueue, messages = [], command }: Naming): (Resource | undefined)[] {
  const pubSub = command?.case === 'settings' ? command.value.pubSub : undefined;
  if (pubSub?.case === 'publishing') return pubSub.value.topics;
  if (pubSub?.case === 'subscription')
    return [pubSub.value.group, ...pubSub.value.subscriptions.map((entry) => entry.topic)];
  return [topic, group, messageQueue?.topic, ...messages.map((message) => message.topic)];
}
