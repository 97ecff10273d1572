import type { MessageInitShape } from '@bufbuild/protobuf';
import type { TopicRoute } from '../../../protocol/operations/routes.ts';
import { Perm } from '../../../protocol/perm.ts';
import { nameOf } from '../names.ts';
import { routeOf } from '../routes.ts';
import type { ClientCall } from './client-call.ts';
import {
  AddressScheme,
  type EndpointsSchema,
  type MessageQueueSchema,
  MessageType,
  Permission,
} from './definition/rocketmq-v2_pb.ts';
import type { Request, Response } from './methods.ts';
import { OK, statusOf } from './status.ts';

type Endpoints = MessageInitShape<typeof EndpointsSchema>;
type MessageQueue = MessageInitShape<typeof MessageQueueSchema>;

/** Any queue of a broker group. */
const ANY_QUEUE = -1;

const ACCEPTED: Readonly<Record<TopicRoute['messageType'] | 'priority', MessageType[]>> = {
  fifo: [MessageType.FIFO],
  // The client for Node.js sends priority 0 as a normal message.
  priority: [MessageType.PRIORITY, MessageType.NORMAL, MessageType.DELAY, MessageType.TRANSACTION],
  normal: [MessageType.NORMAL, MessageType.FIFO, MessageType.DELAY, MessageType.TRANSACTION],
};

function schemeOf(host: string): AddressScheme {
  if (/^[\d.]+$/.test(host)) return AddressScheme.IPv4;
  return host.includes(':') ? AddressScheme.IPv6 : AddressScheme.DOMAIN_NAME;
}

/**
 * Tells clients where the queues of a topic are. For each queue they get the addresses that they use already, since any
 * broker passes requests on. So they work through port mappings, services and load balancers, and need one connection.
 */
export class Routes {
  readonly #own: Endpoints;

  /** @param host address for clients that do not say which one they use */
  constructor(host: string, port: number) {
    this.#own = { scheme: schemeOf(host), addresses: [{ host, port }] };
  }

  async queryRoute(request: Request<'queryRoute'>, { cluster }: ClientCall): Promise<Response<'queryRoute'>> {
    try {
      const route = await routeOf(cluster, nameOf(request.topic));
      const queues = route.placement.flatMap(({ brokerName, queues: count, perm = route.perm }) =>
        Array.from({ length: count }, (_, id) => this.#queue(request, brokerName, id, perm, route)),
      );
      return { status: OK, messageQueues: queues };
    } catch (error) {
      return { status: statusOf(error) };
    }
  }

  async queryAssignment(
    request: Request<'queryAssignment'>,
    { cluster }: ClientCall,
  ): Promise<Response<'queryAssignment'>> {
    try {
      const route = await routeOf(cluster, nameOf(request.topic));
      // Every member gets every queue: pops need no owner. Ordered messages are popped queue by queue.
      const queues = route.placement.flatMap(({ brokerName, queues: count, perm = route.perm }) => {
        const ids = route.messageType === 'fifo' ? Array.from({ length: count }, (_, id) => id) : [ANY_QUEUE];
        return (perm & Perm.read) === 0 ? [] : ids.map((id) => this.#queue(request, brokerName, id, perm, route));
      });
      return { status: OK, assignments: queues.map((messageQueue) => ({ messageQueue })) };
    } catch (error) {
      return { status: statusOf(error) };
    }
  }

  #queue(
    { topic, endpoints }: Request<'queryRoute'> | Request<'queryAssignment'>,
    brokerName: string,
    id: number,
    perm: number,
    { messageType, priorities }: Pick<TopicRoute, 'messageType' | 'priorities'>,
  ): MessageQueue {
    const given = endpoints !== undefined && endpoints.addresses.length > 0 ? endpoints : this.#own;
    return {
      ...(topic === undefined ? {} : { topic }),
      id,
      permission: permissionOf(perm),
      // Clients send and receive only where this id is 0.
      broker: { name: brokerName, id: 0, endpoints: given },
      acceptMessageTypes: ACCEPTED[priorities === undefined ? messageType : 'priority'],
    };
  }
}

function permissionOf(perm: number): Permission {
  const reads = (perm & Perm.read) !== 0;
  const writes = (perm & Perm.write) !== 0;
  if (reads) return writes ? Permission.READ_WRITE : Permission.READ;
  return writes ? Permission.WRITE : Permission.NONE;
}
